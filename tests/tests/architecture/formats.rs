//! Only the `migrate` modules and a few checks compare formats or rcon's versions. All other code assumes the current format.
//!
//! This finds the usual spellings of a comparison. Reporting or printing the number is not one.

use regex::Regex;

/// The files and directories that may compare, below `crates/`.
const MAY_COMPARE: &[&str] = &[
    "bin/rcond/src/migrate.rs",
    "cluster/rcon-state/src/migrate",
    "node/rcon-engine/src/engine/migrate.rs",
    // The gate for managers.
    "cluster/rcon-raft/src/propose.rs",
    // The filter for nodes.
    "cluster/rcon-planner/src/outdated.rs",
    // The check for clients.
    "base/rcon-rpc/src/client_check.rs",
    // Provisioning decides which hosts to upgrade.
    "clients/rcon-provision/src/plan/software.rs",
    // It takes the newest of the packages that it is given.
    "bin/rconctl/src/verb/swarm/provision/payload.rs",
];

/// A format, a feature level or a version of rcon, with the path or the receiver before it.
const OPERAND: &str = concat!(
    r"(\b([\w.:?]|\(\))*(feature_level(\(\))?|_LEVEL\b|format::(CURRENT|PREVIOUS)\b|rcon_version::VERSION\b)",
    r#"|[^:\w](CURRENT|PREVIOUS)\b|env!\("CARGO_PKG_VERSION"\))"#,
);

#[test]
fn only_migrations_and_the_checks_compare_formats_or_versions() {
    let crates = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join("crates");
    let gone: Vec<_> = MAY_COMPARE.iter().filter(|path| !crates.join(path).exists()).collect();
    assert!(gone.is_empty(), "these do not exist: {gone:?}");
    let comparison = comparison();
    let mut wrong = Vec::new();
    for (path, code) in super::product_sources() {
        if !MAY_COMPARE.iter().any(|allowed| path.starts_with(crates.join(allowed))) {
            let lines = code.lines().map(|line| if line.trim_start().starts_with("//") { "" } else { line });
            let code = lines.collect::<Vec<_>>().join("\n");
            wrong.extend(comparison.find_iter(&code).map(|found| format!("{}:{}", path.display(), code[..found.end()].lines().count())));
        }
    }
    assert!(wrong.is_empty(), "these compare formats or versions; ask a `migrate` module instead:\n  {}", wrong.join("\n  "));
}

#[test]
fn comparisons_of_formats_are_told_from_reports() {
    let comparison = comparison();
    for code in [
        "if cluster.feature_level >= 6 {",
        "if 6 < state.cluster().feature_level {",
        "node.feature_level()\n    != wanted",
        "number == rcon_proto::format::PREVIOUS",
        "if number < CURRENT {",
        "level >= ROUTES_LEVEL",
        "number.cmp(&format::CURRENT)",
        "description.feature_level.min(7)",
        "match description.feature_level {",
        "matches!(description.feature_level, 0..=6)",
        "(PREVIOUS..=CURRENT).contains(&number)",
        "Some(node.feature_level) == wanted",
        "version.compare(&other).is_lt()",
        "peer.version != rcon_version::VERSION",
        r#"build == env!("CARGO_PKG_VERSION")"#,
    ] {
        assert!(comparison.is_match(code), "{code}");
    }
    for code in [
        "feature_level: format::CURRENT,",
        r#""FeatureLevel": description.feature_level,"#,
        "Some(cluster) => cluster.feature_level,",
        "info!(version = rcon_version::VERSION)",
        "if Os::CURRENT == Os::Mac {",
        // This looks for a change of any field.
        "(epoch, feature_level) == (&old.epoch, &old.feature_level)",
    ] {
        assert!(!comparison.is_match(code), "{code}");
    }
}

fn comparison() -> Regex {
    let (operator, method) = (r"\s(==|!=|<=?|>=?)", r"\.(cmp|partial_cmp|eq|ne|lt|le|gt|ge|min|max|clamp|contains|starts_with)");
    let spellings = [
        format!(r"({OPERAND}|Some\({OPERAND}\))\s*{operator}\s"),
        format!(r"{operator}\s*(Some\()?[&*]?{OPERAND}"),
        format!(r"{OPERAND}\s*{method}\("),
        format!(r"{method}\(?&?{OPERAND}"),
        format!(r"(\bmatch |matches!\(){OPERAND}"),
        format!(r"{OPERAND}(\.\.| =>)"),
        r"\bversion\.compare\(|\bVersion::compare\b".to_owned(),
    ];
    // Unicode word boundaries need the slowest engine.
    Regex::new(&spellings.join("|").replace(r"\b", r"(?-u:\b)")).unwrap()
}
