//! What `node update --availability drain --wait` waits for.

use rcon_proto::v1::TaskState;
use rcon_tests::machine_can;

use super::{SERVER, cluster, create, task_in, tasks};

#[test]
fn a_drain_waits_until_replacements_run_and_fails_if_a_task_cannot_leave() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(2);
    let h1 = cluster.rconctl("h1");
    h1.line("node update --availability pause h1").unwrap();
    // Stop-first, and not running before its first health check: the node is empty well before that.
    create(&cluster, "web", "--health-cmd true --health-interval 1s", SERVER);
    create(&cluster, "db", "--mount source=db-{{.Task.Slot}},target=/data", SERVER);
    for service in ["web", "db"] {
        assert_eq!(task_in(&cluster, service, 1, TaskState::Running).node, "h2");
    }
    h1.line("node update --availability active h1").unwrap();

    let drained = h1.finish(&["node", "update", "--availability", "drain", "--wait", "h2"]).unwrap();
    let web = tasks(&cluster, "web").unwrap().remove(0);
    assert_eq!((web.node.as_str(), web.status.state()), ("h1", TaskState::Running));
    let warning = "db.1: it stays on the drained node: no suitable node (volume `db-1` is on node h2";
    assert!(!drained.status.success() && drained.stderr.contains(warning), "{}", drained.stderr);
    assert_eq!(tasks(&cluster, "db").unwrap().remove(0).status.state(), TaskState::Running);
    let repeated = h1.finish(&["node", "update", "--availability", "drain", "--wait", "h2"]).unwrap();
    assert!(repeated.stderr.contains(warning), "{repeated:?}");
}
