//! Debian's nginx, Redis and PostgreSQL, used as their official images are.

use anyhow::ensure;
use rcon_lab::Workload;
use rcon_tests::{eventually, eventually_within};

use super::Host;

fn host_with(workload: Workload) -> Option<Host> {
    let image = workload.find_or_skip()?;
    let host = Host::new()?;
    image.import(&host.0.lab, "h1").unwrap();
    Some(host)
}

#[test]
fn nginx_serves_and_logs_as_root_and_as_a_user_with_a_terminal() {
    let Some(host) = host_with(Workload::Nginx) else { return };
    let h1 = host.0.rconctl("h1");
    host.shell("echo 'server { listen 8080; root /usr/share/nginx/html; }' > site.conf");
    for (name, flags) in [("root", ""), ("user", "-t -u 1000")] {
        host.shell(&format!("start {name} {flags} -v $PWD/site.conf:/etc/nginx/conf.d/default.conf:ro nginx"));
        let page = eventually("nginx answers", || h1.run(&["exec", name, "wget", "-qO-", "http://127.0.0.1:8080/"]));
        assert_eq!(page, "Welcome to nginx!");
        assert_eq!(host.shell(&format!("rconctl stop -t 100 {name} >/dev/null; rconctl wait {name}")), "0");
        let log = h1.run(&["logs", name]).unwrap();
        assert!(log.contains("\"GET / HTTP/1.1\" 200"), "{log}");
    }
}

#[test]
fn redis_saves_its_data_when_it_is_stopped() {
    let Some(host) = host_with(Workload::Redis) else { return };
    let ask = |command: &[&str]| {
        eventually("Redis answers", || {
            let answer = host.0.rconctl("h1").run(&[&["exec", "cache", "redis-cli"], command].concat())?;
            ensure!(!answer.contains("LOADING"));
            Ok(answer)
        })
    };
    host.shell("start cache -v data:/data redis");
    assert_eq!(ask(&["set", "key", "value"]), "OK");
    host.shell("rconctl stop -t 100 cache; rconctl rm cache; start cache -v data:/data --read-only redis");
    assert_eq!(ask(&["get", "key"]), "value");
}

#[test]
fn postgresql_keeps_a_committed_row_through_kill_and_start() {
    let Some(host) = host_with(Workload::Postgres) else { return };
    let query = |sql: &str| {
        let psql = ["exec", "-e", "PGPASSWORD=secret", "db", "psql", "-h", "127.0.0.1", "-U", "postgres", "-Atqc", sql, "app"];
        eventually_within(std::time::Duration::from_secs(120), "PostgreSQL answers", || host.0.rconctl("h1").run(&psql))
    };
    host.shell("start db -e POSTGRES_PASSWORD=secret -e POSTGRES_DB=app postgres");
    query("create table t as select 42 as n");
    host.shell("rconctl kill db; rconctl start db");
    assert_eq!(query("select n from t"), "42");
    assert_eq!(host.shell("rconctl stop -t 100 db >/dev/null; rconctl wait db"), "0");
}
