//! The parts of `./dev test --all`. Each is sized to take at most 45 minutes on two cores; docs/testing.md has the exceptions.

use std::collections::BTreeMap;

use anyhow::ensure;

use super::plan::{CLUSTER, Step};

const MOST_MINUTES: u64 = 45;

const HINT: &str = "hint: correct crates/tools/xtask/src/testing/parts.rs";

/// The parts of the cluster tests, each with a regular expression for the start of its tests' names. The first match takes a test.
/// `upgrades` builds the previous release, so it comes before the other parts that use that build.
const CLUSTER_PARTS: [(&str, &str); 17] = [
    ("live-restore", "live_restore::"),
    ("upgrades", "upgrade::"),
    ("history", "history::"),
    ("standby", "database::postgresql_with_a_standby"),
    ("database", "database::"),
    ("failover", "failover::"),
    ("combinations", "combinations::"),
    ("topologies", "topologies::"),
    ("soak", "soak::"),
    ("docker", "docker_api::"),
    ("build-seeds", "builds::differential::"),
    ("builds", "builds::|compose::|compose_files::published::|install::"),
    ("apps", "apps::"),
    ("packages", "package::"),
    ("vm", "vm::"),
    ("arm64", "arm64::"),
    ("long-soak", "long_soak::"),
];

/// A part of `--all`.
#[derive(Debug)]
pub struct Part {
    /// Its name in `--part list`.
    pub name: &'static str,
    /// What it runs. Only a [`Step::Long`] has tests of its own; the other steps repeat tests elsewhere, or only link.
    pub step: Step,
}

/// All parts, in the order in which they run.
pub fn all() -> Vec<Part> {
    let long = |name: &'static str, filter: String| Part { name, step: Step::Long(filter) };
    let mut parts = vec![
        long("planner", "package(=rcon-planner)".to_owned()),
        long("crates", "not (package(=rcon-planner) | package(=rcon-tests))".to_owned()),
    ];
    let mut taken = "none()".to_owned();
    for (name, start) in CLUSTER_PARTS {
        let tests = format!("{CLUSTER} & test(/^({start})/)");
        parts.push(long(name, format!("{tests} & not ({taken})")));
        taken = format!("{taken} | ({tests})");
    }
    parts.push(long("cluster", format!("package(=rcon-tests) & not ({taken})")));
    let others = [("in-vm", Step::InVm), ("macos", Step::Macos), ("arm64-units", Step::Arm64Units), ("debian13", Step::Debian13)];
    parts.extend(others.map(|(name, step)| Part { name, step }));
    parts
}

/// The number and name of each part, one a line.
pub fn list() -> String {
    let lines: Vec<String> = all().iter().enumerate().map(|(index, part)| format!("{} {}\n", index + 1, part.name)).collect();
    lines.concat()
}

/// Fails unless each test is in exactly one part, and no part is empty. `list_tests` gives the tests of a filterset.
pub fn check(parts: &[Part], list_tests: impl Fn(&str) -> anyhow::Result<Vec<String>>) -> anyhow::Result<()> {
    let mut owners: BTreeMap<String, Vec<&str>> = list_tests("all()")?.into_iter().map(|test| (test, Vec::new())).collect();
    for part in parts {
        let Step::Long(filter) = &part.step else { continue };
        let tests = list_tests(filter)?;
        ensure!(!tests.is_empty(), "part `{}` of --all has no tests\n  {HINT}", part.name);
        for test in tests {
            owners.entry(test).or_default().push(part.name);
        }
    }
    let describe = |(test, names): (&String, &Vec<&str>)| match names.len() {
        0 => Some(format!("  in no part: {test}\n")),
        1 => None,
        _ => Some(format!("  in {}: {test}\n", names.join(" and "))),
    };
    let wrong: String = owners.iter().filter_map(describe).collect();
    ensure!(wrong.is_empty(), "the parts of --all do not have each test once:\n{wrong}  {HINT}");
    Ok(())
}

/// What is printed after the part at this index of [`all`]: its duration, and the command for the next one.
pub fn progress(index: usize, seconds: u64) -> String {
    let parts = all();
    let (name, number, count) = (parts[index].name, index + 1, parts.len());
    let mut lines = vec![format!("part {number} of {count} ({name}) took {} min\n", seconds / 60)];
    if name != "long-soak" && seconds > MOST_MINUTES * 60 {
        lines.push(format!("warning: that is over {MOST_MINUTES} minutes; split the part in crates/tools/xtask/src/testing/parts.rs\n"));
    }
    if number < count {
        lines.push(format!("next: ./dev test --all --part {}\n", number + 1));
    }
    lines.concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks two parts, whose filtersets are lists of the tests `a`, `b` and `c`.
    fn check_two(first: &str, second: &str) -> Result<(), String> {
        let long = |name: &'static str, tests: &str| Part { name, step: Step::Long(tests.to_owned()) };
        let parts = [long("first", first), long("second", second), Part { name: "macos", step: Step::Macos }];
        let checked = check(&parts, |filter| Ok(filter.replace("all()", "a b c").split_whitespace().map(str::to_owned).collect()));
        checked.map_err(|error| error.to_string())
    }

    #[test]
    fn each_test_must_be_in_one_part_and_no_part_empty() {
        assert_eq!(check_two("a b", "c"), Ok(()));
        assert!(check_two("a b", "b").unwrap_err().contains("  in first and second: b\n  in no part: c\n"));
        assert!(check_two("a b c", "").unwrap_err().starts_with("part `second` of --all has no tests"));
    }

    #[test]
    fn a_part_leaves_out_the_tests_of_earlier_parts() {
        let filter = all().into_iter().find(|part| part.name == "database").unwrap().step.to_string();
        let (own, taken) = filter.split_once(" & not ").unwrap();
        assert!(own.ends_with("test(/^(database::)/)") && taken.contains("database::postgresql_with_a_standby"), "{filter}");
        assert!(list().starts_with("1 planner\n2 crates\n3 live-restore\n4 upgrades\n"));
    }

    #[test]
    fn progress_names_the_next_part_and_warns_of_a_slow_one() {
        let count = all().len();
        assert_eq!(progress(0, 2700), format!("part 1 of {count} (planner) took 45 min\nnext: ./dev test --all --part 2\n"));
        assert!(progress(0, 2701).contains("warning: that is over 45 minutes"));
        assert!(!progress(all().iter().position(|part| part.name == "long-soak").unwrap(), 4000).contains("warning"));
        assert!(!progress(count - 1, 0).contains("next"));
    }
}
