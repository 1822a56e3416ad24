//! The proxy's process on a real host: a port that is taken, its privileges, its metrics and its access log.

use anyhow::ensure;
use rcon_lab::{Daemon, HostOptions};
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

#[test]
fn the_proxy_reports_a_taken_port_and_then_serves_unprivileged_with_metrics_and_an_access_log() {
    if !machine_can() {
        return;
    }
    let arguments = ["--metrics-address=127.0.0.1:9324", "--access-log=true"].map(Into::into).into();
    let cluster = Cluster::one_manager_with(vec![HostOptions { daemon: Daemon::Rcond { arguments }, ..HostOptions::default() }]);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    let shell = |script: &str| -> anyhow::Result<String> { Ok(cluster.lab.run("h1", &["sh", "-c", script])?.success()?) };
    let problem = || h1.run(&["route", "ls", "--format", "{{.Error}}"]);
    h1.line(&format!("run -d --pull never --name squatter --network host {IMAGE} httpd -f -h /tmp")).unwrap();
    eventually("the container has port 80", || shell("curl -sS --noproxy '*' 127.0.0.1"));

    h1.line(&format!("service create -d --no-resolve-image --name web --route host=a.test,port=80,tls=none {IMAGE} httpd -f -h /www"))
        .unwrap();
    eventually("the route shows the port and who has it", || {
        let shown = problem()?;
        ensure!(shown.contains("node h1: the proxy cannot listen on port 80: it is in use by") && shown.contains("httpd"), "{shown}");
        Ok(())
    });
    h1.line("rm -f squatter").unwrap();
    eventually("the route works", || {
        ensure!(problem()?.is_empty(), "it has a problem");
        shell("curl -fsS --noproxy '*' -H 'Host: a.test' 127.0.0.1")
    });

    let threads = shell("cat /proc/$(pgrep -x rcond-ingress)/task/*/status | grep -E '^(Uid|CapPrm|NoNewPrivs):' | sort -u").unwrap();
    assert_eq!(threads, "CapPrm:\t0000000000000000\nNoNewPrivs:\t1\nUid:\t65534\t65534\t65534\t65534");
    let metrics = shell("curl -fsS --noproxy '*' 127.0.0.1:9324/metrics").unwrap();
    for line in
        [r#"rcon_ingress_requests_total{host="a.test",path="/",service="web",code="2xx"} 1"#, r#"rcon_ingress_listening{port="443"} 0"#]
    {
        assert!(metrics.lines().any(|own| own == line), "{line}\n{metrics}");
    }
    let log = cluster.lab.status().unwrap().hosts.remove(0).data_dir.join("ingress/access.log");
    let grep = format!(r#"grep '"host":"a.test","path":"/","status":200' {}"#, log.display());
    eventually("the request is in the access log", || shell(&grep));
}
