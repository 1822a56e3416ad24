//! A manager (h1) and a worker (h2) with objects that have their optional fields set, for the lists of JSON fields and metrics.

use anyhow::ensure;
use rcon_lab::{Daemon, HostOptions};
use rcon_tests::{Cluster, eventually};

/// Where h1 serves metrics and health.
pub const METRICS_ADDRESS: &str = "127.0.0.1:9324";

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
    let h1 = cluster.rconctl("h1");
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
