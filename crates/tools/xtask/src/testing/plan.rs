//! Turns the options of `./dev test` into the steps that `./dev` takes.

use std::fmt;

use anyhow::{Context, ensure};

use super::parts;

/// The tests of real `rcond` processes.
pub const CLUSTER: &str = "kind(test) & package(=rcon-tests)";

/// The options of `./dev test`.
#[derive(Debug, clap::Args)]
pub struct Selection {
    /// A kind of tests, a group, a crate, or part of a test's name
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
    /// Also run the long tests
    #[arg(long)]
    all: bool,
    /// One part of --all, or `list`
    #[arg(long, value_name = "N")]
    part: Option<String>,
}

/// One step of a run. `take_step` in `./dev` reads its text: a word, and the argument if there is one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Installs the tools that `.config/tools.txt` lists for these needs.
    Install(Vec<&'static str>),
    /// Fails unless each test is in exactly one part.
    CheckParts,
    /// Makes what emulated ARM64 hosts boot and install.
    Arm64Machines,
    /// Runs the tests of a filterset, except the ignored ones.
    Short(String),
    /// Runs all tests of a filterset, in their long variants.
    Long(String),
    /// Repeats the package tests and the demo on Debian 13.
    Debian13,
    /// Repeats the tests that depend on the version of cgroups, or on quotas, in a virtual machine.
    InVm,
    /// Links `rconctl` for macOS.
    Macos,
    /// Runs unit tests for ARM64 in an emulator.
    Arm64Units,
}

impl fmt::Display for Step {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Install(needs) => write!(out, "install {}", needs.join(" ")),
            Self::CheckParts => out.write_str("check-parts"),
            Self::Arm64Machines => out.write_str("arm64-machines"),
            Self::Short(filter) => write!(out, "short {filter}"),
            Self::Long(filter) => write!(out, "long {filter}"),
            Self::Debian13 => write!(out, "debian13 {CLUSTER} & test(/^(package::|vm::every_step_of_the_demo)/)"),
            Self::InVm => out.write_str(
                "in-vm kind(test) & (package(rcon-engine) | package(rcon-shim) | package(rcon-tests)) \
                 & test(/^(life|limits|resources|confinement|recovery|storage|replicas)::/)",
            ),
            Self::Macos => out.write_str("macos"),
            Self::Arm64Units => out.write_str("arm64-units"),
        }
    }
}

impl Selection {
    /// Whether the parts are to be listed instead of run.
    pub fn lists_parts(&self) -> bool {
        self.part.as_deref() == Some("list")
    }

    /// Whether the run installs the tools of its tests.
    pub fn installs_tools(&self) -> bool {
        self.only() != "pure"
    }

    /// The index of the selected part in [`parts::all`].
    pub fn part(&self) -> anyhow::Result<Option<usize>> {
        let Some(part) = &self.part else { return Ok(None) };
        ensure!(self.all && self.only.is_none(), "--part needs --all, and excludes --only\n  hint: ./dev test --all --part {part}");
        let number = part.parse::<usize>().ok().filter(|number| (1..=parts::all().len()).contains(number));
        let number = number.with_context(|| format!("there is no part `{part}`\n  hint: ./dev test --all --part list"))?;
        Ok(Some(number - 1))
    }

    /// The steps of the run. `is_long` selects the long tests as `--all` does, without installing their tools.
    pub fn plan(&self, is_long: bool) -> anyhow::Result<Vec<Step>> {
        let only = self.only();
        let mut steps = Vec::from_iter(self.installs_tools().then(|| Step::Install(self.needs())));
        if let Some(index) = self.part()? {
            let part = parts::all().swap_remove(index);
            steps.push(Step::CheckParts);
            steps.extend((part.name == "arm64").then_some(Step::Arm64Machines));
            steps.push(part.step);
        } else if only == "arm64-units" {
            steps.push(Step::Arm64Units);
        } else if !(is_long || self.all || matches!(only, "compose" | "package" | "arm64" | "vm")) {
            steps.push(Step::Short(filterset(only)));
        } else if only.is_empty() {
            steps.extend([Step::Arm64Machines, Step::Long(filterset(only)), Step::Debian13, Step::InVm, Step::Macos, Step::Arm64Units]);
        } else {
            steps.extend(only.contains("arm64").then_some(Step::Arm64Machines));
            steps.push(Step::Long(filterset(only)));
            steps.extend((only == "vm").then_some(Step::InVm));
        }
        Ok(steps)
    }

    fn only(&self) -> &str {
        self.only.as_deref().unwrap_or_default()
    }

    fn needs(&self) -> Vec<&'static str> {
        let only = self.only();
        let mut needs = vec!["lab", "test"];
        match only {
            _ if self.all => needs.extend(["vms", "image", "compose", "package", "debian", "deploy"]),
            "compose" => needs.extend(["image", "compose"]),
            "package" => needs.extend(["package", "debian"]),
            "deploy" => needs.push("deploy"),
            "vm" => needs.extend(["vms", "debian", "package"]),
            _ => {}
        }
        needs.extend((self.all && (only.is_empty() || only.contains("apps"))).then_some("apps"));
        needs
    }
}

/// The filterset for `--only NAME`. Tests are filtered, never packages: each crate then has the same features, and is built once.
fn filterset(only: &str) -> String {
    if let Some(text) = only.strip_prefix("cluster:") {
        return format!("{CLUSTER} & test(~{text})");
    }
    match only {
        "" => "all()".to_owned(),
        "pure" => "not kind(test)".to_owned(),
        "kernel" => "kind(test) & not package(=rcon-tests)".to_owned(),
        "cluster" => CLUSTER.to_owned(),
        "vm" | "arm64" => format!("kind(test) & test(/^{only}::/)"),
        _ if only.starts_with("rcon-") || matches!(only, "rcond" | "rconctl" | "xtask") => format!("package(={only})"),
        _ => format!("test(~{only})"),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Options {
        #[command(flatten)]
        selection: Selection,
    }

    fn selection(options: &str) -> Selection {
        Options::parse_from(["test"].into_iter().chain(options.split_whitespace())).selection
    }

    fn plan(options: &str) -> Vec<String> {
        selection(options).plan(false).unwrap().iter().map(Step::to_string).collect()
    }

    fn words(options: &str) -> String {
        let steps = plan(options);
        steps.iter().filter_map(|step| step.split(' ').next()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn unit_tests_install_nothing() {
        assert_eq!(plan("--only pure"), ["short not kind(test)"]);
        assert_eq!(plan("--only pure --all"), ["long not kind(test)"]);
    }

    #[test]
    fn a_name_selects_a_kind_a_crate_or_tests() {
        assert_eq!(plan(""), ["install lab test", "short all()"]);
        for (only, filter) in [
            ("kernel", "kind(test) & not package(=rcon-tests)"),
            ("cluster", "kind(test) & package(=rcon-tests)"),
            ("cluster:keys::", "kind(test) & package(=rcon-tests) & test(~keys::)"),
            ("rcon-raft", "package(=rcon-raft)"),
            ("rcond", "package(=rcond)"),
            ("keys::", "test(~keys::)"),
        ] {
            assert_eq!(plan(&format!("--only {only}")), ["install lab test".to_owned(), format!("short {filter}")]);
        }
    }

    #[test]
    fn a_group_gets_its_tools_and_its_long_tests() {
        assert_eq!(plan("--only compose"), ["install lab test image compose", "long test(~compose)"]);
        assert_eq!(plan("--only package"), ["install lab test package debian", "long test(~package)"]);
        assert_eq!(plan("--only deploy"), ["install lab test deploy", "short test(~deploy)"]);
        assert_eq!(plan("--only arm64"), ["install lab test", "arm64-machines", "long kind(test) & test(/^arm64::/)"]);
        assert_eq!(words("--only vm"), "install long in-vm");
        assert_eq!(words("--only arm64-units"), "install arm64-units");
    }

    #[test]
    fn all_takes_every_step_unless_a_name_or_a_part_narrows_it() {
        assert_eq!(words("--all"), "install arm64-machines long debian13 in-vm macos arm64-units");
        assert_eq!(plan("--all --only keys::"), ["install lab test vms image compose package debian deploy", "long test(~keys::)"]);
        assert!(plan("--all --only apps::")[0].ends_with(" apps"));
        assert_eq!(plan("--all --part 1")[1..], ["check-parts", "long package(=rcon-planner)"]);
        let arm64 = parts::all().iter().position(|part| part.name == "arm64").unwrap() + 1;
        assert_eq!(words(&format!("--all --part {arm64}")), "install check-parts arm64-machines long");
    }

    #[test]
    fn the_variable_selects_long_tests_without_their_tools() {
        let steps = selection("--only keys::").plan(true).unwrap();
        assert_eq!(steps, [Step::Install(vec!["lab", "test"]), Step::Long("test(~keys::)".to_owned())]);
    }

    #[test]
    fn a_part_must_exist_and_needs_all() {
        for (options, error) in [
            ("--part 1", "--part needs --all"),
            ("--all --only pure --part 1", "--part needs --all"),
            ("--all --part 0", "there is no part `0`"),
            ("--all --part 99", "there is no part `99`"),
            ("--all --part soak", "there is no part `soak`"),
        ] {
            assert!(selection(options).plan(false).unwrap_err().to_string().starts_with(error), "{options}");
        }
    }

    #[test]
    fn dev_knows_every_step_and_the_table_every_need() {
        let (dev, table) = (include_str!("../../../../../dev"), include_str!("../../../../../.config/tools.txt"));
        let rows = table.lines().filter(|line| !line.starts_with('#'));
        let known: Vec<&str> = rows.filter_map(|row| row.split('|').nth(1)).flat_map(str::split_whitespace).collect();
        for options in ["", "--all", "--all --part 1", "--only compose", "--only package", "--only deploy", "--only vm"] {
            assert!(words(options).split(' ').all(|word| dev.contains(&format!("\n        {word})"))), "{options}");
            assert!(selection(options).needs().iter().all(|need| known.contains(need)), "{options}");
        }
    }
}
