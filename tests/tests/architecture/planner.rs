//! The layers of `rcon-planner`: each module uses only those of its own layer and below.

use super::modules::{imports, upward};

/// The top-level modules, highest layer first.
const LAYERS: &[&[&str]] = &[
    &["build_nodes", "pending", "planner", "validate", "view"],
    &["backups", "dependencies"],
    &["counts"],
    &["orchestrator"],
    // Volumes restrict placement, and the commands for volumes use the scheduler's filters. The same holds for outdated nodes.
    &["batch", "outdated", "scheduler", "volumes"],
    &["first_start", "floating", "ingress", "policy", "status"],
    &["spec"],
    &["constraint"],
    &["cron", "directories", "pending_detail", "platform", "protection", "timers"],
    &["sidecars"],
];

#[test]
fn each_module_of_the_planner_uses_only_those_below_it() {
    let imports = imports("rcon-planner");
    assert!(imports.len() > 100, "only {} imports were found", imports.len());
    let wrong = upward(&imports, LAYERS);
    assert!(wrong.is_empty(), "these point upwards, or at no layer:\n  {}", wrong.join("\n  "));
}
