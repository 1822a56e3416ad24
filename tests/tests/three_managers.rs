//! Three managers: joining, and what the cluster does without one of them.

use std::time::{Duration, Instant};

use anyhow::ensure;
use rcon_lab::HostOptions;
use rcon_tests::{Cluster, eventually, eventually_within, machine_can};

/// The longest that a write may be refused after the leader is gone (the bench aims at a second).
const NEXT_WRITE: Duration = Duration::from_secs(10);

fn create(cluster: &Cluster, host: &str, name: &str) -> anyhow::Result<String> {
    cluster.rconctl(host).run(&["network", "create", "--driver", "overlay", "--attachable", name])
}

fn has_network(cluster: &Cluster, host: &str, name: &str) -> anyhow::Result<()> {
    let networks = cluster.rconctl(host).rows(&["network", "ls"])?;
    ensure!(networks.iter().any(|network| network["Name"] == name), "{host} has {networks:?}");
    Ok(())
}

/// For trying again: what was given up for want of a quorum may be committed later all the same.
fn write(cluster: &Cluster, host: &str, name: &str) -> anyhow::Result<()> {
    create(cluster, host, name).map(drop).or_else(|refusal| has_network(cluster, host, name).map_err(|_| refusal))
}

#[test]
fn three_hosts_join_and_what_one_writes_all_read() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::up(3);
    create(&cluster, "h3", "backend").unwrap();
    for host in ["h1", "h2", "h3"] {
        eventually("the network is known", || has_network(&cluster, host, "backend"));
    }
}

#[test]
fn a_wrong_token_is_refused_and_the_right_one_still_serves() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(2);
    cluster.init();
    let token = cluster.rconctl("h1").run(&["swarm", "join-token", "--quiet", "worker"]).unwrap();
    let parts: Vec<&str> = token.split('-').collect();
    let secret: String = parts[3].chars().rev().collect();
    for wrong in [format!("{}-{secret}", parts[..3].join("-")), "RCTKN-1-x-y".to_owned(), "nonsense".to_owned()] {
        let complaint = cluster.rconctl("h2").fail(&["swarm", "join", "--token", &wrong, "10.99.0.11:2377"]).unwrap();
        assert!(complaint.contains("hint:"), "{wrong}: {complaint}");
    }
    cluster.join("h2", "worker");
    assert_eq!(
        eventually("both are ready", || {
            let nodes = cluster.rconctl("h1").nodes()?;
            ensure!(nodes.iter().all(|node| node.status == "Ready") && nodes.len() == 2, "{nodes:?}");
            Ok(nodes[1].manager.clone())
        }),
        ""
    );
}

#[test]
fn a_worker_refuses_to_administer_and_names_the_managers() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    let complaint = cluster.rconctl("h2").fail(&["node", "ls"]).unwrap();
    assert!(complaint.contains("hint:") && complaint.contains("10.99.0.11"), "{complaint}");
}

#[test]
fn after_the_leader_was_killed_the_next_write_is_accepted_and_nothing_is_lost() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::with_shipped_timing(vec![HostOptions::default(); 3]);
    cluster.init();
    ["h2", "h3"].into_iter().for_each(|host| cluster.join(host, "manager"));
    cluster.wait_until_whole(3);
    create(&cluster, "h1", "before").unwrap();
    let leader = cluster.rconctl("h1").leader().unwrap();
    let others: Vec<&str> = ["h1", "h2", "h3"].into_iter().filter(|host| *host != leader).collect();
    cluster.lab.kill(&leader, None).unwrap();
    let killed = Instant::now();
    eventually_within(NEXT_WRITE, "the next write", || write(&cluster, others[0], "after"));
    eprintln!("the next write was accepted after {} ms", killed.elapsed().as_millis());
    cluster.lab.start(&leader).unwrap();
    cluster.wait_until_whole(3);
    for host in ["h1", "h2", "h3"] {
        for name in ["before", "after"] {
            eventually("nothing is lost", || has_network(&cluster, host, name));
        }
    }
}

#[test]
fn a_host_without_power_is_down_and_comes_back_with_what_was_written_meanwhile() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::up(3);
    cluster.lab.off("h1").unwrap();
    eventually("h1 is down", || {
        let nodes = cluster.rconctl("h2").nodes()?;
        ensure!(nodes[0].status == "Down" && nodes[0].manager == "Unreachable", "{nodes:?}");
        Ok(())
    });
    eventually_within(NEXT_WRITE, "a write without h1", || write(&cluster, "h3", "meanwhile"));
    cluster.lab.on("h1").unwrap();
    cluster.wait_until_whole(3);
    eventually("h1 has caught up", || has_network(&cluster, "h1", "meanwhile"));
}

#[test]
fn a_minority_refuses_writes_within_seconds_and_names_the_missing_peers() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::up(3);
    cluster.lab.off("h2").unwrap();
    cluster.lab.off("h3").unwrap();
    let complaint = eventually("a write is refused", || {
        let begin = Instant::now();
        let complaint = cluster.rconctl("h1").fail(&["network", "create", "--driver", "overlay", "lonely"])?;
        ensure!(begin.elapsed() < Duration::from_secs(4), "it took {} ms", begin.elapsed().as_millis());
        Ok(complaint)
    });
    assert!(
        complaint.contains("h2") && complaint.contains("h3") || complaint.contains("10.99.0.12") && complaint.contains("10.99.0.13"),
        "{complaint}"
    );
}

#[test]
fn leadership_moves_where_it_is_asked_to() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::up(3);
    for target in ["h3", "h2"] {
        eventually("the leadership is handed over", || cluster.rconctl("h1").run(&["node", "transfer-leader", target]));
        eventually("the leader has changed", || {
            let leader = cluster.rconctl("h1").leader()?;
            ensure!(leader == target, "{leader} leads");
            Ok(())
        });
    }
}

#[test]
fn a_demoted_manager_goes_on_as_a_worker_and_raises_no_alarm() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::up(3);
    cluster.rconctl("h1").run(&["node", "demote", "h3"]).unwrap();
    eventually("h3 is a worker", || {
        let nodes = cluster.rconctl("h1").nodes()?;
        ensure!(nodes[2].status == "Ready" && nodes[2].manager.is_empty(), "{nodes:?}");
        let complaint = cluster.rconctl("h3").fail(&["node", "ls"])?;
        ensure!(complaint.contains("not a manager"), "{complaint}");
        Ok(())
    });
    let log = std::fs::read_to_string(cluster.lab.daemon_log("h3")).unwrap();
    let alarms: Vec<&str> = log.lines().filter(|line| line.contains(" ERROR ") || line.contains(" WARN ")).collect();
    assert!(alarms.is_empty(), "{alarms:?}\n{log}");
}

#[test]
fn a_worker_that_is_promoted_by_mistake_is_a_worker_again_at_once() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    let (h1, h2) = (cluster.rconctl("h1"), cluster.rconctl("h2"));
    h1.run(&["node", "promote", "h2"]).unwrap();
    h1.run(&["node", "demote", "h2"]).unwrap();
    eventually("h2 knows that it is a worker", || {
        let log = std::fs::read_to_string(cluster.lab.daemon_log("h2"))?;
        let last = log.lines().rfind(|line| line.contains("certificate renewed") || line.contains("joined the cluster"));
        ensure!(last.is_some_and(|line| line.contains("worker")), "{last:?}");
        Ok(())
    });
    eventually("it leaves as a worker", || h2.run(&["swarm", "leave"]));
}

/// Waits until `manager` leads alone, and writes there.
fn leads_alone(cluster: &Cluster, manager: &str) {
    eventually("one manager is left", || {
        let nodes = cluster.rconctl(manager).nodes()?;
        let ranks: Vec<&str> = nodes.iter().map(|node| node.manager.as_str()).filter(|rank| !rank.is_empty()).collect();
        ensure!(ranks == ["Leader"], "{nodes:?}");
        Ok(())
    });
    create(cluster, manager, "afterwards").unwrap();
}

/// Two managers, of which the second follows without a vote: who leads, and the other.
fn pair() -> (Cluster, &'static str, &'static str) {
    let cluster = Cluster::hosts(2);
    cluster.init();
    cluster.join("h2", "manager");
    eventually("the second one follows", || {
        let nodes = cluster.rconctl("h1").nodes()?;
        ensure!(nodes.len() == 2 && nodes[1].manager == "Learner" && nodes[1].status == "Ready", "{nodes:?}");
        Ok(())
    });
    (cluster, "h1", "h2")
}

#[test]
fn the_leader_of_two_managers_can_be_demoted() {
    if !machine_can() {
        return;
    }
    let (cluster, leader, other) = pair();
    cluster.rconctl(other).run(&["node", "demote", leader]).unwrap();
    leads_alone(&cluster, other);
}

#[test]
fn two_of_three_managers_can_be_demoted_in_one_command() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::up(3);
    cluster.rconctl("h1").run(&["node", "demote", "h2", "h3"]).unwrap();
    leads_alone(&cluster, "h1");
}

#[test]
fn a_manager_can_leave_as_soon_as_it_is_demoted() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::up(3);
    // A follower, then the leader.
    for host in ["h3", "h1"] {
        let refusal = cluster.rconctl(host).fail(&["swarm", "leave"]).unwrap();
        assert!(refusal.contains("may need it for its quorum"), "{refusal}");
        cluster.rconctl("h2").run(&["node", "demote", host]).unwrap();
        cluster.rconctl(host).run(&["swarm", "leave"]).unwrap();
    }
    leads_alone(&cluster, "h2");
    assert_eq!(cluster.rconctl("h2").nodes().unwrap().len(), 1);
}

#[test]
fn a_manager_that_leaves_by_force_takes_no_quorum_with_it() {
    if !machine_can() {
        return;
    }
    let (cluster, leader, other) = pair();
    cluster.rconctl(leader).run(&["swarm", "leave", "--force"]).unwrap();
    leads_alone(&cluster, other);
    let nodes = cluster.rconctl(other).nodes().unwrap();
    assert_eq!(nodes.len(), 1, "{nodes:?}");
}

#[test]
fn a_manager_that_was_let_go_and_called_back_while_it_was_down_takes_part_again() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::up(3);
    cluster.lab.kill("h3", None).unwrap();
    cluster.rconctl("h1").run(&["node", "demote", "h3"]).unwrap();
    eventually("h3 is out of Raft", || {
        let nodes = cluster.rconctl("h1").nodes()?;
        ensure!(nodes[2].manager.is_empty(), "{nodes:?}");
        Ok(())
    });
    cluster.rconctl("h1").run(&["node", "promote", "h3"]).unwrap();
    create(&cluster, "h1", "meanwhile").unwrap();
    cluster.lab.start("h3").unwrap();
    cluster.wait_until_whole(3);
    has_network(&cluster, "h3", "meanwhile").unwrap();
}
