//! The page with 200 simulated nodes (`crates/node/rcon-agent/examples/agents.rs`) and 5,000 tasks.

use std::time::Duration;

use anyhow::ensure;
use rcon_tests::{Cluster, Laptop, eventually_within, machine_can};

use super::{Browser, Dashboard};

#[test]
#[ignore = "200 nodes take minutes in a debug build"]
fn two_hundred_nodes_and_five_thousand_tasks_stay_usable_by_search_and_grouping() {
    if !machine_can() || !Browser::is_installed() {
        return;
    }
    let cluster = Cluster::hosts(2);
    cluster.init();
    let Some(laptop) = Laptop::with_access_to(&cluster.lab, "h1") else { return };
    let h1 = cluster.rconctl("h1");
    let Some(mut simulation) = cluster.simulate_nodes(200, &[]) else { return };
    let wait_for = |line: &str, word: &str, count: usize| {
        eventually_within(Duration::from_secs(180), line, || {
            let listed = h1.line(line)?;
            ensure!(listed.matches(word).count() == count, "{listed}");
            Ok(())
        });
    };
    wait_for("node ls", "Ready", 201);
    for number in 0..10 {
        h1.line(&format!(
            "service create -d --no-resolve-image --name app{number} --replicas 500 --constraint node.role==worker simulated"
        ))
        .unwrap();
    }
    wait_for("service ls", "500/500", 10);

    let dashboard = Dashboard::start(&laptop);
    let browser = Browser::start(&cluster.lab, &laptop);
    browser.open(&dashboard.address(0));
    browser.see(".figure", "5,000 / 5,000");
    browser.see(".group summary", "Workers200 nodes");
    browser.count(".tile", 201);
    browser.press("/agent137");
    browser.wait("[data-node] h3", |names| names == ["agent137"]);
    browser.click("[data-node] .chip");
    browser.see(".rollout", "500 running");
    browser.press("/.499");
    browser.count("tbody tr", 1);
    browser.press("\x1b3");
    browser.count(".graph .host", 201);
    browser.press("/agent13");
    browser.wait(".graph .host", |hosts| (11..=12).contains(&hosts.len()));
    assert_eq!(browser.errors(), [""; 0]);

    drop(simulation.stdin.take());
    assert!(simulation.wait().unwrap().success());
}
