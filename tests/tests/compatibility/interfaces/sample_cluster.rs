//! A manager (h1) and a worker (h2) with objects that have their optional fields set, for the lists of JSON fields, metrics and Docker routes.

use anyhow::ensure;
use rcon_lab::{Daemon, HostOptions};
use rcon_tests::{Cluster, eventually};

/// Where h1 serves metrics and health.
pub const METRICS_ADDRESS: &str = "127.0.0.1:9324";

/// The environment variable that gives `rconctl` the sample contexts. A lab host has its own /run.
pub const CLIENT_CONFIG: &str = "RCON_CONFIG=/run/client";

const ON_MANAGER: &str = r#"
    rconctl node update --label-add key=value h1
    rconctl network create --driver overlay --attachable --opt encrypted --ipv6 --label key=value overlay
    rconctl network create --subnet 172.30.0.0/16 --ip-range 172.30.1.0/24 --aux-address router=172.30.1.1 --opt mtu=1400 \
        --label key=value local
    rconctl volume create --label key=value --opt type=tmpfs --opt device=tmpfs data
    rconctl run --name plain --network none busybox true
    rconctl commit --author author --message message --change 'ENV KEY=value' --change 'LABEL key=value' --change 'EXPOSE 81' \
        --change 'USER root' --change 'WORKDIR /www' --change 'VOLUME /cache' --change 'ENTRYPOINT ["env"]' --change 'CMD ["sh"]' plain rich:1
    rconctl run --detach --name peer --network local busybox sleep 1000
    rconctl run --detach --name rich --network local --network-alias alias --link peer:other --publish 8080:80 --interactive --init \
        --volume data:/data --volume /bin/busybox:/bound:ro --tmpfs /scratch --restart on-failure:3 --stop-signal SIGINT --stop-timeout 1 \
        --dns 127.0.0.1 --dns-search example.test --dns-option ndots:1 --add-host db:192.0.2.1 --memory 64m --pids-limit 50 \
        --cap-add NET_ADMIN --cap-drop MKNOD --security-opt no-new-privileges --group-add 2000 --ulimit nofile=512:1024 \
        --sysctl net.ipv4.ip_default_ttl=42 --device /dev/null:/dev/sink --device-cgroup-rule 'c 1:3 r' \
        --log-opt max-size=1m --log-opt mode=non-blocking --log-opt tag=tag --health-cmd true --health-interval 1s rich:1 sleep 1000
    rconctl network connect --alias alias overlay rich
"#;

/// `app` has been updated, so it has a previous specification and a finished task.
const SERVICES: &str = r#"
    rconctl context create prod --host ssh://admin@192.0.2.11 --description description
    echo data | rconctl secret create --label key=value password -
    echo data | rconctl config create --label key=value --template-driver golang settings -
    create='rconctl service create --quiet --no-resolve-image --init'
    $create --detach --name pending --constraint node.hostname==missing busybox true
    $create --detach --name nightly --mode replicated-job --schedule '0 0 29 2 *' busybox true
    $create --name job --mode replicated-job --constraint node.hostname==h1 --max-concurrent 1 busybox true
    $create --name app --constraint node.hostname==h1 --placement-pref spread=node.labels.key --replicas-max-per-node 2 \
        --label key=value --container-label key=value --env KEY=value --hostname app --workdir /www --user root --group 2000 \
        --network name=overlay,alias=service --publish 8081:80 --publish mode=host,published=8082,target=81 \
        --secret password --config settings --mount src=files,dst=/files,volume-label=key=value --mount type=tmpfs,dst=/scratch,tmpfs-size=1m \
        --mount type=volume,dst=/memory,volume-driver=local,volume-opt=type=tmpfs,volume-opt=device=tmpfs \
        --mount type=bind,src=/bin/busybox,dst=/bound,readonly,bind-propagation=rprivate --device /dev/null:/dev/sink --shm-size 8m \
        --dns 127.0.0.1 --dns-search example.test --dns-option ndots:1 --host db:192.0.2.1 --cap-add NET_ADMIN --cap-drop MKNOD \
        --security-opt no-new-privileges --sysctl net.ipv4.ip_default_ttl=42 --ulimit nofile=512:1024 --log-driver json-file --log-opt max-size=1m \
        --limit-cpu 1 --limit-memory 64m --limit-pids 50 --reserve-cpu 0.01 --reserve-memory 8m --stop-signal SIGTERM --stop-grace-period 1s \
        --stop-drain 100ms --health-cmd true --health-interval 200ms --health-timeout 30s --health-retries 9 --health-start-period 1s \
        --restart-delay 100ms --restart-max-attempts 3 --restart-window 1m --reschedule-after 1m --update-monitor 100ms --update-delay 1ms \
        --update-deadline 5m --rollback-monitor 100ms --entrypoint env busybox sleep 1000
    rconctl service update --quiet --force app
    echo '{services: {agent: {image: busybox, command: sleep 1000, init: true, depends_on: [first], deploy: {mode: global}},
        first: {image: busybox, command: sleep 1000, init: true}}}' | rconctl stack deploy --resolve-image never --compose-file - shop
"#;

/// The rule is an MTU black hole between the hosts, which the metric of the path MTU needs.
const ON_WORKER: &str = r#"
    nft 'add table ip narrow; add chain ip narrow input { type filter hook input priority 0; }'
    nft 'add rule ip narrow input udp dport 51820 meta length > 1300 drop'
    rconctl run --detach --name remote --network overlay busybox sleep 1000
"#;

/// Starts it, and waits until the health check has run and the hosts have exchanged encrypted packets.
pub fn start() -> Cluster {
    let daemon = Daemon::Rcond { arguments: vec!["--metrics-address".into(), METRICS_ADDRESS.into()] };
    let cluster = Cluster::hosts_with(vec![HostOptions { daemon, ..HostOptions::default() }, HostOptions::default()]);
    cluster.init();
    cluster.join("h2", "worker");
    for (host, script) in [("h1", ON_MANAGER), ("h2", ON_WORKER)] {
        cluster.import_image(host);
        cluster.lab.run(host, &["sh", "-ec", script]).unwrap().success().unwrap();
    }
    cluster.lab.run("h1", &["env", CLIENT_CONFIG, "sh", "-ec", SERVICES]).unwrap().success().unwrap();
    let h1 = cluster.rconctl("h1");
    h1.wait_for_tasks("shop_agent", 2);
    eventually("the containers reach each other", || h1.run(&["exec", "rich", "ping", "-c", "1", "-W", "1", "remote."]));
    eventually("the health check has run", || {
        let status = h1.run(&["inspect", "--format", "{{.State.Health.Status}}", "rich"])?;
        ensure!(status == "healthy", "{status}");
        Ok(())
    });
    cluster
}

/// Whether `rcond tunnel` encrypts on h1, and not the kernel.
pub fn has_userspace_tunnel(cluster: &Cluster) -> bool {
    cluster.lab.run("h1", &["test", "-S", "/var/run/wireguard/rcw0.sock"]).unwrap().status.success()
}
