//! The layers of `rcon-agent`: each folder uses only those below it, and no modules import each other.

use super::modules::{files, imports, on_cycles, upward};

const AGENT: &str = "rcon-agent";

/// The top-level modules, highest layer first.
const LAYERS: &[&[&str]] = &[
    &["agent", "fuzzing"],
    &["api"],
    &["tasks"],
    &["standby"],
    &["observe"],
    &["operations"],
    &["peers"],
    &["cluster"],
    &["network"],
    &["session"],
    &["disk_use", "events", "file", "host", "limits"],
];

#[test]
fn each_folder_of_the_agent_uses_only_those_below_it() {
    let imports = imports(AGENT);
    assert!(imports.len() > 100, "only {} imports were found", imports.len());
    let wrong = upward(&imports, LAYERS);
    assert!(wrong.is_empty(), "these point upwards, or at no layer:\n  {}", wrong.join("\n  "));
}

#[test]
fn no_modules_of_the_agent_import_each_other() {
    let cyclic = on_cycles(&imports(AGENT));
    assert!(cyclic.is_empty(), "these modules are on an import cycle: {cyclic:?}");
}

#[test]
fn the_operations_layer_knows_nothing_of_grpc() {
    let files: Vec<_> = files(AGENT).into_iter().filter(|(module, _)| module[0] == "operations").collect();
    assert!(!files.is_empty());
    let wrong: Vec<_> =
        files.iter().filter(|(_, code)| code.contains("tonic") || code.contains("rcon_rpc")).map(|(module, _)| module).collect();
    assert!(wrong.is_empty(), "these name gRPC types: {wrong:?}");
}
