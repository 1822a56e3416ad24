# shellcheck shell=bash
# What level_6.rs runs on its manager. A lab host has its own /run.

# Without an ACME contact, nothing is ordered for `unordered.example.org`.
create() {
    mkdir /run/cdi /run/context
    echo '{"cdiVersion": "0.7.0", "kind": "vendor.com/gpu", "devices": [{"name": "0", "containerEdits": {"env": ["GPU=0"]}},
        {"name": "1", "containerEdits": {"env": ["GPU=1"]}}]}' >/run/cdi/gpu.json
    openssl req -x509 -config /dev/null -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 -subj /CN=site \
        -addext subjectAltName=DNS:site.example.org -keyout /run/key.pem -out /run/chain.pem
    rconctl certificate create --cert /run/chain.pem --key /run/key.pem uploaded
    rconctl swarm update --ingress-constraint node.role==manager --trusted-proxy 203.0.113.0/24
    rconctl node update --relay h1
    local common=(--network backend --allow-from site:80 --allow-to 192.0.2.0/24:443 --gpus 1 --device vendor.com/gpu=0
        --log-driver syslog --log-opt syslog-address=tcp://127.0.0.1:5140 busybox sh -c 'echo started; exec httpd -f -h /www')
    rconctl service create --detach --no-resolve-image --name site --secret uploaded.pem --mount src=data,dst=/data \
        --route site.example.org:80 --route unordered.example.org/api:80 "${common[@]}"
    rconctl run --detach --name guarded --policy-mode audit "${common[@]}"
    printf '%s\n' 'FROM scratch' 'COPY Dockerfile /' >/run/context/Dockerfile
    tar -cf /run/context.tar -C /run/context .
    rconctl build --quiet --network none --tag built /run/context
}

send_traffic() {
    curl -fsS --noproxy '*' --max-time 3 --insecure --connect-to ::10.99.0.11: https://site.example.org/
    rconctl exec guarded ping -c 1 -W 1 on-h2.
    rconctl exec guarded timeout 3 wget -qO- http://site./ 2>&1 | grep refused
    rconctl network denied | grep site
}

# scrape ADDRESS: prints the metrics, and fails unless those that appear last are among them.
scrape() {
    local name
    # A counter by reason appears with its first event: a request without a route, a truncated path probe, and a malformed datagram.
    curl -sS --noproxy '*' --max-time 3 --output /dev/null http://10.99.0.11/
    printf '\xf7truncated' >/dev/udp/10.99.0.11/51820
    echo malformed >/dev/udp/10.99.0.11/51821
    busybox wget -qO- "http://$1/metrics" | tee /run/metrics
    for name in ingress_requests_total log_collector_errors_total peer_relayed_receive_bytes_total policy_denied_packets_total \
        relay_sessions route_certificate_expiry_timestamp_seconds ingress_refused_total path_dropped_packets_total relay_dropped_packets_total; do
        grep -q "^rcon_$name" /run/metrics || { echo "there is no rcon_$name" >&2; return 1; }
    done
}
