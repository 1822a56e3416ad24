//! The crates of the agent: no modules import each other, and each folder of `rcon-agent` uses only those below it.

use super::modules::{Module, files, imports, on_cycles, upward};

const AGENT: &str = "rcon-agent";

/// The crates that the agent wires.
const PARTS: &[&str] = &["rcon-diagnostics", "rcon-operations", "rcon-peers", "rcon-membership", "rcon-networking", "rcon-session"];

/// The top-level modules of `rcon-agent`, highest layer first.
const LAYERS: &[&[&str]] = &[&["agent"], &["api"], &["tasks", "data"], &["standby"], &["limits"]];

#[test]
fn each_folder_of_the_agent_uses_only_those_below_it() {
    let imports = imports(AGENT);
    assert!(imports.len() > 100, "only {} imports were found", imports.len());
    let wrong = upward(&imports, LAYERS);
    assert!(wrong.is_empty(), "these point upwards, or at no layer:\n  {}", wrong.join("\n  "));
}

#[test]
fn no_modules_of_the_agent_import_each_other() {
    let mut all = imports(AGENT);
    for part in PARTS {
        // Such a crate counts as a folder.
        let in_folder = |module: Module| [vec![(*part).to_owned()], module].concat();
        all.extend(imports(part).into_iter().map(|(from, to)| (in_folder(from), in_folder(to))));
    }
    let cyclic = on_cycles(&all);
    assert!(cyclic.is_empty(), "these modules are on an import cycle: {cyclic:?}");
}

#[test]
fn the_operations_layer_knows_nothing_of_grpc() {
    let files = files("rcon-operations");
    assert!(!files.is_empty());
    let wrong: Vec<_> =
        files.iter().filter(|(_, code)| code.contains("tonic") || code.contains("rcon_rpc")).map(|(module, _)| module).collect();
    assert!(wrong.is_empty(), "these name gRPC types: {wrong:?}");
}
