//! Who may use whom: the table of the design as data, held against what Cargo says; and the shape of the files.

mod agent;
mod folders;
mod formats;
mod mechanisms;
mod modules;
mod planner;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use regex::Regex;
use serde_json::Value;

/// Each crate, and which of ours it may use. `*` means all of them.
const MAY_USE: &[(&str, &[&str])] = &[
    ("rcon-types", &[]),
    ("rcon-proto", &["rcon-types"]),
    ("rcon-rules", &["rcon-types", "rcon-proto"]),
    ("rcon-compat", &["rcon-types", "rcon-proto", "rcon-rules"]),
    ("rcon-compose", &["rcon-types", "rcon-proto", "rcon-compat", "rcon-rules"]),
    ("rcon-build", &["rcon-types", "rcon-expand", "rcon-proto", "rcon-rules", "rcon-oci"]),
    ("rcon-rpc", &["rcon-types", "rcon-proto", "rcon-identity"]),
    ("rcon-state", &["rcon-types", "rcon-proto"]),
    ("rcon-planner", &["rcon-types", "rcon-proto", "rcon-rules", "rcon-state"]),
    ("rcon-clock", &[]),
    ("rcon-spawn", &[]),
    ("rcon-disk", &[]),
    ("rcon-backup", &["rcon-types", "rcon-proto", "rcon-identity"]),
    ("rcon-identity", &["rcon-types", "rcon-disk"]),
    ("rcon-health", &["rcon-types", "rcon-proto", "rcon-compat", "rcon-planner", "rcon-rules"]),
    ("rcon-alerts", &["rcon-types", "rcon-proto", "rcon-health", "rcon-acme"]),
    ("rcon-acme", &["rcon-types", "rcon-proto", "rcon-identity"]),
    ("rcon-raft", &["rcon-types", "rcon-spawn", "rcon-disk", "rcon-state", "rcon-proto", "rcon-rpc", "rcon-identity"]),
    (
        "rcon-manager",
        &[
            "rcon-types",
            "rcon-oci",
            "rcon-backup",
            "rcon-spawn",
            "rcon-clock",
            "rcon-state",
            "rcon-planner",
            "rcon-raft",
            "rcon-acme",
            "rcon-alerts",
            "rcon-health",
            "rcon-compat",
            "rcon-identity",
            "rcon-proto",
            "rcon-rules",
            "rcon-request",
            "rcon-rpc",
        ],
    ),
    ("rcon-image", &["rcon-types", "rcon-expand", "rcon-spawn", "rcon-clock", "rcon-disk", "rcon-oci"]),
    ("rcon-expand", &["rcon-types"]),
    ("rcon-oci", &["rcon-types"]),
    ("rcon-cdi", &["rcon-types", "rcon-oci"]),
    ("rcon-request", &["rcon-types", "rcon-proto", "rcon-rules", "rcon-oci"]),
    ("rcon-shim", &["rcon-types", "rcon-disk", "rcon-oci"]),
    ("rcon-engine", &["rcon-types", "rcon-spawn", "rcon-clock", "rcon-disk", "rcon-image", "rcon-oci", "rcon-cdi"]),
    ("rcon-logdriver", &["rcon-types", "rcon-spawn", "rcon-rules", "rcon-oci", "rcon-image", "rcon-engine"]),
    ("rcon-repository", &["rcon-types", "rcon-proto", "rcon-image"]),
    ("rcon-netplan", &["rcon-types"]),
    ("rcon-net", &["rcon-types", "rcon-disk", "rcon-clock", "rcon-netplan", "rcon-packet"]),
    ("rcon-helper", &["rcon-types"]),
    ("rcon-dns", &["rcon-types", "rcon-netplan", "rcon-helper"]),
    ("rcon-relay", &["rcon-types", "rcon-netplan", "rcon-helper"]),
    (
        "rcon-peer-paths",
        &[
            "rcon-types",
            "rcon-clock",
            "rcon-netplan",
            "rcon-packet",
            "rcon-net",
            "rcon-helper",
            "rcon-path-choice",
            "rcon-peer-relay",
            "rcon-identity",
            "rcon-udp",
        ],
    ),
    ("rcon-packet", &["rcon-types"]),
    ("rcon-path-choice", &["rcon-types"]),
    ("rcon-provision", &["rcon-types"]),
    ("rcon-tunnel", &["rcon-types", "rcon-disk", "rcon-packet", "rcon-aead", "rcon-udp", "rcon-helper"]),
    ("rcon-udp", &["rcon-types"]),
    ("rcon-peer-relay", &["rcon-types", "rcon-identity", "rcon-helper", "rcon-udp"]),
    ("rcon-ingress", &["rcon-types", "rcon-identity", "rcon-helper"]),
    ("rcon-aead", &[]),
    ("rcon-version", &[]),
    ("rcon-build-files", &["rcon-types", "rcon-disk", "rcon-build", "rcon-oci", "rcon-image"]),
    ("rcon-session", &["rcon-types", "rcon-spawn", "rcon-disk", "rcon-proto", "rcon-rpc", "rcon-identity", "rcon-engine"]),
    (
        "rcon-networking",
        &[
            "rcon-types",
            "rcon-spawn",
            "rcon-clock",
            "rcon-proto",
            "rcon-compat",
            "rcon-rpc",
            "rcon-identity",
            "rcon-engine",
            "rcon-net",
            "rcon-netplan",
            "rcon-helper",
            "rcon-peer-paths",
            "rcon-peer-relay",
            "rcon-ingress",
            "rcon-rules",
            "rcon-session",
            "rcon-disk",
        ],
    ),
    (
        "rcon-membership",
        &[
            "rcon-types",
            "rcon-spawn",
            "rcon-proto",
            "rcon-rpc",
            "rcon-identity",
            "rcon-engine",
            "rcon-net",
            "rcon-peer-paths",
            "rcon-ingress",
            "rcon-session",
            "rcon-networking",
        ],
    ),
    (
        "rcon-peers",
        &["rcon-types", "rcon-spawn", "rcon-proto", "rcon-rpc", "rcon-identity", "rcon-image", "rcon-session", "rcon-membership"],
    ),
    (
        "rcon-operations",
        &[
            "rcon-types",
            "rcon-spawn",
            "rcon-clock",
            "rcon-disk",
            "rcon-proto",
            "rcon-build",
            "rcon-build-files",
            "rcon-compat",
            "rcon-request",
            "rcon-backup",
            "rcon-engine",
            "rcon-image",
            "rcon-logdriver",
            "rcon-net",
            "rcon-netplan",
            "rcon-rules",
            "rcon-session",
            "rcon-networking",
            "rcon-membership",
            "rcon-peers",
        ],
    ),
    (
        "rcon-diagnostics",
        &[
            "rcon-types",
            "rcon-spawn",
            "rcon-clock",
            "rcon-proto",
            "rcon-compat",
            "rcon-rpc",
            "rcon-identity",
            "rcon-engine",
            "rcon-logdriver",
            "rcon-net",
            "rcon-netplan",
            "rcon-peer-paths",
            "rcon-peer-relay",
            "rcon-ingress",
            "rcon-session",
            "rcon-networking",
            "rcon-membership",
            "rcon-peers",
            "rcon-operations",
        ],
    ),
    (
        "rcon-agent",
        &[
            "rcon-clock",
            "rcon-repository",
            "rcon-types",
            "rcon-backup",
            "rcon-spawn",
            "rcon-proto",
            "rcon-rpc",
            "rcon-identity",
            "rcon-engine",
            "rcon-image",
            "rcon-logdriver",
            "rcon-net",
            "rcon-netplan",
            "rcon-ingress",
            "rcon-rules",
            "rcon-session",
            "rcon-networking",
            "rcon-membership",
            "rcon-peers",
            "rcon-operations",
            "rcon-diagnostics",
        ],
    ),
    (
        "rcon-docker",
        &["rcon-types", "rcon-spawn", "rcon-clock", "rcon-proto", "rcon-compat", "rcon-oci", "rcon-rpc", "rcon-rules", "rcon-operations"],
    ),
    ("rcon-dashboard", &["rcon-types", "rcon-clock", "rcon-proto", "rcon-compat", "rcon-health", "rcon-rpc", "rcon-rules"]),
    ("rcond", &["*"]),
    (
        "rconctl",
        &[
            "rcon-types",
            "rcon-backup",
            "rcon-spawn",
            "rcon-disk",
            "rcon-clock",
            "rcon-proto",
            "rcon-compat",
            "rcon-oci",
            "rcon-build",
            "rcon-compose",
            "rcon-dashboard",
            "rcon-provision",
            "rcon-rpc",
            "rcon-identity",
            "rcon-version",
            "rcon-health",
            "rcon-rules",
        ],
    ),
    ("rcon-lab", &[]),
    ("xtask", &["rcon-lab", "rcon-aead", "rcon-types"]),
    ("rcon-tests", &["*"]),
];

/// What a crate's tests may use besides. The planner's simulation drives the agent's step function, whose inputs have the engine's types.
const TESTS_MAY_USE: &[(&str, &str)] =
    &[("rcon-planner", "rcon-agent"), ("rcon-planner", "rcon-engine"), ("rcon-planner", "rcon-operations")];

/// The daemon uses all libraries, but not the shim, which is a program of its own, nor what only tests need.
const NOT_IN_THE_DAEMON: &[&str] = &["rcon-shim", "rcon-lab", "rcon-tests"];

/// Packages that only these crates may name; a star stands for any ending.
const ALONE: &[(&[&str], &[&str])] = &[
    (&["prost", "prost-types"], &["rcon-proto"]),
    // The stubs are generated from the same files as the messages.
    (&["prost-build", "protox"], &["rcon-proto", "rcon-rpc"]),
    (&["tonic*"], &["rcon-rpc"]),
    (&["age"], &["rcon-backup"]),
    (&["imbl"], &["rcon-state"]),
    // The TLS of registries has nothing in common with that of the cluster.
    (&["rustls"], &["rcon-identity", "rcon-image", "rcon-acme"]),
    // The proxy makes a self-signed certificate for hosts that await their first order.
    (&["rcgen"], &["rcon-identity", "rcon-image", "rcon-ingress", "rcon-acme"]),
    (&["openraft*", "raft-log"], &["rcon-raft"]),
    (&["reqwest"], &["rcon-image", "rcon-acme", "rcon-alerts", "rcon-repository"]),
    (&["rustic_*", "rusty-s3"], &["rcon-repository"]),
    (&["instant-acme"], &["rcon-acme"]),
    (&["zstd"], &["rcon-image"]),
    // The caller's side of `rconctl cp` is packed and unpacked as the caller. The lab reads images without the code under test.
    (&["tar"], &["rcon-image", "rconctl", "rcon-lab"]),
    // One package has the image format and the runtime format; the shim's second role reads what rcon-oci wrote.
    (&["oci-spec"], &["rcon-oci", "rcon-image", "rcon-shim"]),
    (&["libcontainer"], &["rcon-shim"]),
    (&["redb"], &["rcon-engine"]),
    (&["rtnetlink", "nftables"], &["rcon-net"]),
    (&["hickory-*"], &["rcon-dns"]),
    (&["boringtun"], &["rcon-tunnel"]),
    (&["axum"], &["rcon-docker", "rcon-dashboard"]),
    (&["clap"], &["rcond", "rconctl", "xtask"]),
    (&["tracing-subscriber"], &["rcond"]),
    (&["granit-parser"], &["rcon-compose"]),
    (&["serde-saphyr"], &["rcon-cdi"]),
    (&["indicatif"], &["rconctl"]),
    (&["unicode-width"], &["rconctl"]),
    (&["encoding_rs"], &["rcon-types"]),
    (&["croner", "jiff"], &["rcon-planner"]),
    // Its users are compiled again after every commit.
    (&["rcon-version"], &["rcond", "rconctl", "rcon-shim"]),
];

/// Crates below which no tokio is, however deep: what must be right is pure.
const PURE: &[&str] = &[
    "rcon-types",
    "rcon-proto",
    "rcon-rules",
    "rcon-compat",
    "rcon-compose",
    "rcon-build",
    "rcon-state",
    "rcon-planner",
    "rcon-health",
    "rcon-oci",
    "rcon-cdi",
    "rcon-expand",
    "rcon-request",
    "rcon-netplan",
    "rcon-packet",
    "rcon-path-choice",
    "rcon-provision",
    "rcon-aead",
];

/// Lines a file may have at most; 250 are usual and 500 a reason to ask.
const MOST_LINES: usize = 1000;

struct Package {
    directory: PathBuf,
    /// Names of the packages it depends on, as its manifest says, for running, building and testing.
    dependencies: Vec<String>,
    /// Those among them that it needs for running or building.
    without_tests: Vec<String>,
}

#[test]
fn no_crate_uses_another_that_the_table_does_not_let_it_use() {
    let packages = packages();
    let mut wrong = Vec::new();
    for (name, package) in &packages {
        let Some((_, allowed)) = MAY_USE.iter().find(|(crate_name, _)| crate_name == name) else {
            wrong.push(format!("{name} is not in the table"));
            continue;
        };
        for used in package.dependencies.iter().filter(|used| packages.contains_key(*used)) {
            let fits = match allowed {
                ["*"] => name != "rcond" || !NOT_IN_THE_DAEMON.contains(&used.as_str()),
                named => named.contains(&used.as_str()),
            };
            let is_for_tests = TESTS_MAY_USE.contains(&(name.as_str(), used.as_str())) && !package.without_tests.contains(used);
            if !fits && !is_for_tests {
                wrong.push(format!("{name} uses {used}"));
            }
        }
    }
    assert!(wrong.is_empty(), "the table of crates does not have these:\n  {}", wrong.join("\n  "));
}

#[test]
fn what_one_crate_alone_may_use_is_used_by_no_other() {
    let mut wrong = Vec::new();
    for (name, package) in packages() {
        for used in &package.dependencies {
            let rule = ALONE.iter().find(|(patterns, _)| patterns.iter().any(|pattern| matches(pattern, used)));
            if let Some((_, allowed)) = rule
                && name != "rcon-tests"
                && !allowed.contains(&name.as_str())
            {
                wrong.push(format!("{name} uses {used}, which belongs to {}", allowed.join(", ")));
            }
        }
    }
    assert!(wrong.is_empty(), "these hold packages of others:\n  {}", wrong.join("\n  "));
}

#[test]
fn no_tokio_is_below_a_pure_crate() {
    let packages = packages();
    let pure: Vec<&str> = PURE.iter().copied().filter(|name| packages.contains_key(*name)).collect();
    let tokio_below = |names: &[&str]| -> Vec<String> {
        let mut arguments = vec!["tree", "--offline", "--edges", "normal", "--prefix", "none"];
        arguments.extend(names.iter().flat_map(|name| ["--package", *name]));
        cargo(&arguments).lines().filter(|line| line.starts_with("tokio")).map(str::to_owned).collect()
    };
    // Each call takes a second, and the tree of all contains that of each.
    if !tokio_below(&pure).is_empty() {
        for name in pure {
            let tokio = tokio_below(&[name]);
            assert!(tokio.is_empty(), "{name} depends on {tokio:?}");
        }
    }
}

#[test]
fn every_crate_and_module_says_what_it_is_for() {
    // A file of tests is explained by the names of its tests.
    let sources = sources().into_iter().filter(|(path, _)| !path.ends_with("tests.rs"));
    let silent: Vec<String> = sources.filter(|(_, text)| !text.starts_with("//!")).map(|(path, _)| path.display().to_string()).collect();
    assert!(silent.is_empty(), "these do not begin with `//!`:\n  {}", silent.join("\n  "));
}

#[test]
fn no_file_is_longer_than_a_reader_can_hold() {
    let long: Vec<String> = sources()
        .into_iter()
        .map(|(path, text)| (path, text.lines().count()))
        .filter(|(_, lines)| *lines > MOST_LINES)
        .map(|(path, lines)| format!("{}: {lines} lines", path.display()))
        .collect();
    assert!(long.is_empty(), "longer than {MOST_LINES} lines:\n  {}", long.join("\n  "));
}

fn matches(pattern: &str, name: &str) -> bool {
    pattern.strip_suffix('*').map_or(name == pattern, |beginning| name.starts_with(beginning))
}

fn packages() -> BTreeMap<String, Package> {
    let metadata: Value = serde_json::from_str(&cargo(&["metadata", "--offline", "--no-deps", "--format-version", "1"])).unwrap();
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let packages = metadata["packages"].as_array().unwrap().iter().map(|package| {
        let all = package["dependencies"].as_array().unwrap();
        let dependencies = all.iter().map(|dependency| text(&dependency["name"]));
        let without_tests =
            all.iter().filter(|dependency| dependency["kind"] != "dev").map(|dependency| text(&dependency["name"])).collect();
        let directory = Path::new(package["manifest_path"].as_str().unwrap()).parent().unwrap().to_owned();
        (text(&package["name"]), Package { directory, dependencies: dependencies.collect(), without_tests })
    });
    packages.collect()
}

/// Every Rust source of ours, with its text.
fn sources() -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    let mut directories: Vec<PathBuf> = packages().values().map(|package| package.directory.clone()).collect();
    while let Some(directory) = directories.pop() {
        for entry in std::fs::read_dir(&directory).unwrap().flatten() {
            let path = entry.path();
            if entry.file_type().unwrap().is_dir() {
                directories.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let text = std::fs::read_to_string(&path).unwrap();
                found.push((path, text));
            }
        }
    }
    found
}

/// The sources of the shipped programs, each without its module of tests.
fn product_sources() -> Vec<(PathBuf, String)> {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let development = Regex::new(r"^crates/tools/|/examples/|tests(/|\.rs$)").unwrap();
    let mut sources = sources();
    sources.retain(|(path, _)| !development.is_match(&path.strip_prefix(repository).unwrap().to_string_lossy()));
    assert!(sources.len() > 500, "only {} files were found", sources.len());
    for (_, text) in &mut sources {
        text.truncate(text.find("mod tests {").unwrap_or(text.len()));
    }
    sources
}

/// Asks cargo as a person would, whatever the settings of the cargo that runs this test.
fn cargo(arguments: &[&str]) -> String {
    let kept = ["PATH", "HOME", "CARGO_HOME", "RUSTUP_HOME", "RUSTUP_TOOLCHAIN"];
    let environment = kept.iter().filter_map(|name| Some((name, std::env::var_os(name)?)));
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let output =
        Command::new(cargo).args(arguments).env_clear().envs(environment).current_dir(env!("CARGO_MANIFEST_DIR")).output().unwrap();
    assert!(output.status.success(), "cargo {}: {}", arguments.join(" "), String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}
