//! What tells of denials: `network denied`, its suggestions, the metrics and the doctor.

use std::collections::BTreeSet;

use anyhow::ensure;
use rcon_lab::{Daemon, HostOptions, network::OUTSIDE_IPV4};
use rcon_tests::{Cluster, IMAGE, eventually};
use serde_json::Value;

use super::{
    probe::{Transport, probes},
    setup::Setup,
};

fn denied(setup: &Setup) -> anyhow::Result<BTreeSet<String>> {
    let rows = setup.h1().run(&["network", "denied", "--format", "{{.Source}} {{.Destination}} {{.Port}} {{.Mode}}", "db"])?;
    Ok(rows.lines().map(str::to_owned).collect())
}

#[test]
fn an_audit_names_the_flows_through_a_restart_and_its_suggestions_allow_exactly_those() {
    let with_metrics = HostOptions {
        daemon: Daemon::Rcond { arguments: vec!["--metrics-address".into(), "127.0.0.1:9324".into()] },
        ..HostOptions::default()
    };
    let Some(setup) = Setup::start(|| Cluster::one_manager_with(vec![HostOptions::default(), with_metrics])) else { return };
    setup.servers.add(&setup.namespace("fabric"), "outside", &[OUTSIDE_IPV4.into()]);
    let web = setup.service("web", "h1", "--network sealed");
    let db = setup.service("db", "h2", "--network sealed --allow-from none --allow-to none --policy-mode audit");
    setup.wait_until_reached(&web, &db.addresses("sealed"));
    setup.wait_until_reached(&db, &[OUTSIDE_IPV4.into()]);
    let flows = ["web db".to_owned(), format!("db {OUTSIDE_IPV4}")];
    let expected: BTreeSet<String> =
        flows.iter().flat_map(|ends| ["7000/tcp", "7000/udp"].map(|port| format!("{ends} {port} audit"))).collect();
    assert_eq!(denied(&setup).unwrap(), expected);
    let page = setup.cluster.lab.run("h2", &["busybox", "wget", "-qO-", "http://127.0.0.1:9324/metrics"]).unwrap().success().unwrap();
    assert!(page.contains(r#"rcon_policy_denied_packets_total{service="db",list="allow_from",mode="audit"}"#), "{page}");

    setup.cluster.lab.kill("h2", None).unwrap();
    setup.cluster.lab.start("h2").unwrap();
    assert_eq!(eventually("h2 answers again", || denied(&setup)), expected);

    let script = setup.h1().line("network denied --suggest --reset db").unwrap();
    setup.cluster.lab.run("h1", &["sh", "-ec", &script]).unwrap().success().unwrap();
    setup.update("db", "--policy-mode enforce");
    setup.servers.assert(&script, &web.namespace, &probes(&db.addresses("sealed"), |_, port| port == 7000));
    setup.servers.assert(&script, &db.namespace, &probes(&[OUTSIDE_IPV4.into()], |_, port| port == 7000));
    let expected: BTreeSet<String> = expected.iter().map(|row| row.replace("7000", "7001").replace("audit", "enforce")).collect();
    assert_eq!(denied(&setup).unwrap(), expected);
}

#[test]
fn the_doctor_names_the_list_and_an_entry_that_works_and_its_own_probes_are_no_denials() {
    let Some(setup) = Setup::start(|| Cluster::one_manager(2)) else { return };
    let web = setup.service("web", "h1", "--network plain --allow-from none");
    let db = setup.service("db", "h2", "--network plain --allow-from none");
    let examine = |parties: &[&str]| -> Vec<Value> {
        let finished = setup.h1().finish(&[&["network", "doctor", "--format", "json"], parties].concat()).unwrap();
        serde_json::from_str(&finished.stdout).unwrap_or_else(|_| panic!("{}", finished.stderr))
    };
    let is_well = |parties: &[&str]| {
        eventually("the doctor finds no fault", || {
            let pairs = examine(parties);
            ensure!(!pairs.is_empty() && pairs.iter().all(|pair| pair["Code"] == "ok"), "{pairs:#?}");
            Ok(())
        });
    };
    is_well(&["plain"]);
    assert_eq!(denied(&setup).unwrap(), BTreeSet::new());

    setup.h1().line(&format!("service exec web.1 nc {} 7000", db.addresses("plain")[0])).unwrap_err();
    let pairs = examine(&["web", "db"]);
    let pair = pairs.iter().find(|pair| pair["Code"] == "denied").unwrap_or_else(|| panic!("{pairs:#?}"));
    assert!(pair["Verdict"].as_str().unwrap().contains("allow_from of service `db`"), "{pair:#}");
    let command = pair["Hint"].as_str().unwrap().split('`').nth(1).unwrap();
    setup.h1().line(command.strip_prefix("rconctl ").unwrap()).unwrap();
    is_well(&["web", "db"]);
    let table = probes(&db.addresses("plain"), |transport, port| (transport, port) == (Transport::Tcp, 7000));
    setup.servers.assert(command, &web.namespace, &table);
}

#[test]
fn the_denials_of_a_short_job_outlast_the_only_list_of_its_node() {
    let Some(setup) = Setup::start(|| Cluster::one_manager(1)) else { return };
    let flags = "--mode replicated-job --restart-condition none --network plain --allow-to none";
    let command = format!("sh -c '! nc {OUTSIDE_IPV4} 7000'");
    setup.h1().line(&format!("service create --quiet --no-resolve-image --name db {flags} {IMAGE} {command}")).unwrap();
    assert_eq!(denied(&setup).unwrap(), [format!("db {OUTSIDE_IPV4} 7000/tcp enforce")].into());
}
