# Points the name RECORD at a healthy ingress node, by a dynamic DNS update (RFC 2136) whenever that node changes.
# tsig.key is the output of `tsig-keygen`, and the server must allow that key to update RECORD.
#
#   RECORD=www.example.org DNS_SERVER=192.0.2.53 rconctl stack deploy -c compose.yaml dns
#   rconctl swarm update --floating-address-job dns_update

services:
  update:
    image: localhost/dns-failover
    build: .
    entrypoint: sh /update
    user: "65534:65534"
    cap_drop: [ALL]
    read_only: true
    init: true
    environment:
      RECORD: ${RECORD:?}
      DNS_SERVER: ${DNS_SERVER:?}
      DNS_PORT: ${DNS_PORT:-53}
      # Clients keep the address of a lost node for this many seconds.
      TTL: ${TTL:-30}
    configs: [update]
    secrets: [tsig]
    deploy:
      mode: replicated-job
      restart_policy: {condition: on-failure}

secrets:
  tsig: {file: ./tsig.key}

configs:
  update: {file: ./update.sh}
