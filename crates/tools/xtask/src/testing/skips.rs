//! The committed list of the skips that do not fail a run.

use anyhow::{Context, ensure};
use regex_lite::Regex;

/// The path of the list, from the repository's root.
pub const LIST: &str = "tests/allowed-skips.txt";

/// Patterns of tests, each with a pattern of the reason that it may print.
#[derive(Debug)]
pub struct AllowedSkips(Vec<(Regex, Regex)>);

impl AllowedSkips {
    /// Parses lines of `TEST | REASON`, in which `*` matches any text. Empty lines and those that start with `#` are ignored.
    pub fn parse(text: &str) -> anyhow::Result<Self> {
        let lines = text.lines().map(str::trim).enumerate().filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
        let entries = lines.map(|(index, line)| entry(line).with_context(|| format!("line {} of {LIST} is wrong", index + 1)));
        Ok(Self(entries.collect::<anyhow::Result<_>>()?))
    }

    /// Whether the test, named by its program and its name, may skip for this reason.
    pub fn allows(&self, test: &str, reason: &str) -> bool {
        self.0.iter().any(|(tests, reasons)| tests.is_match(test) && reasons.is_match(reason))
    }
}

fn entry(line: &str) -> anyhow::Result<(Regex, Regex)> {
    let (test, reason) = line.split_once('|').context("expected `TEST | REASON`")?;
    ensure!(!test.trim().is_empty(), "it names no test");
    ensure!(reason.contains(char::is_alphabetic), "it names no reason");
    Ok((pattern(test)?, pattern(reason)?))
}

fn pattern(text: &str) -> Result<Regex, regex_lite::Error> {
    let literals: Vec<String> = text.trim().split('*').map(regex_lite::escape).collect();
    Regex::new(&format!("^{}$", literals.join(".*")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_the_test_and_the_whole_reason_must_match() {
        let list = AllowedSkips::parse("# Kernels.\n\nnet vlan::* | no VLANs (802.1Q)\nnet host::probe | no diag: *\n").unwrap();
        assert!(list.allows("net vlan::made", "no VLANs (802.1Q)") && list.allows("net host::probe", "no diag: ENOENT"));
        assert!(!list.allows("net host::probe", "no VLANs (802.1Q)"));
        assert!(!list.allows("net host::probe_twice", "no diag: ENOENT"));
        assert!(!list.allows("net vlan::made", "no VLANs (802.1Q), or no root"));
        assert!(!list.allows("net vlan::made", "no VLANs (802x1Q)"));
    }

    #[test]
    fn a_line_without_a_test_or_a_reason_is_refused_with_its_number() {
        for line in ["net vlan::made", "net vlan::made |", "net vlan::made | *", "| no VLANs"] {
            let error = AllowedSkips::parse(&format!("# Kernels.\n{line}")).unwrap_err();
            assert_eq!(error.to_string(), "line 2 of tests/allowed-skips.txt is wrong");
        }
    }

    #[test]
    fn the_committed_list_allows_an_older_processor_and_no_missing_tool() {
        let list = AllowedSkips::parse(include_str!("../../../../../tests/allowed-skips.txt")).unwrap();
        assert!(list.allows("rcon-aead wide::tests::any", "this processor has no AVX-512 with IFMA"));
        let deploy = "rcon-tests::cluster deploy::the_tools_that_deploy_is_for_understand_it";
        assert!(list.allows(deploy, "`vagrant`, which knows: No such file or directory"));
        assert!(!list.allows(deploy, "`shellcheck`, which knows: No such file or directory"));
    }
}
