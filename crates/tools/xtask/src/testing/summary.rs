//! The verdict on a run, and the text that ends it. Scripts read its last line.

use std::{collections::BTreeSet, fmt};

use super::{
    junit::TestCase,
    skips::{self, AllowedSkips},
};

const SLOWEST_TESTS: usize = 30;

/// A run that has ended. It displays as its summary.
#[derive(Debug, Default)]
pub struct Run {
    /// The tests that have run.
    pub tests: Vec<TestCase>,
    /// The skips that do not fail a test. `None` allows all.
    pub allowed: Option<AllowedSkips>,
    /// Whether a step has failed, which need not have left a failed test.
    pub has_failed_step: bool,
    /// The number of selected tests that only `--all` runs.
    pub ignored: usize,
    /// The duration.
    pub seconds: u64,
    /// The lines that `.ci/phase.sh` has recorded. With them, the summary also shows where the time went.
    pub phases: Option<String>,
}

impl Run {
    /// Whether tests have run, and nothing has failed.
    pub fn has_passed(&self) -> bool {
        !self.has_failed_step && !self.tests.is_empty() && !self.tests.iter().any(|test| self.has_failed(test))
    }

    fn has_failed(&self, test: &TestCase) -> bool {
        test.failure.is_some() || !self.unlisted_skips(test).is_empty()
    }

    fn unlisted_skips<'a>(&self, test: &'a TestCase) -> BTreeSet<&'a String> {
        test.skips.iter().filter(|reason| self.allowed.as_ref().is_some_and(|list| !list.allows(&test.id, reason))).collect()
    }

    fn write_times(&self, out: &mut fmt::Formatter<'_>, phases: &str) -> fmt::Result {
        let mut times: Vec<(f64, &String)> = self.tests.iter().filter_map(|test| Some((test.seconds?, &test.id))).collect();
        times.sort_by(|left, right| right.0.total_cmp(&left.0));
        writeln!(out, "\nthe {SLOWEST_TESTS} slowest tests:")?;
        for (seconds, id) in times.into_iter().take(SLOWEST_TESTS) {
            writeln!(out, "{seconds:6.1} s  {id}")?;
        }
        let total: u64 = phases.lines().filter_map(|line| line.split_whitespace().next()?.parse::<u64>().ok()).sum();
        writeln!(out, "\nphases:\n{phases}{total:6} s  total")
    }

    fn write_failures(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = skips::LIST;
        for test in self.tests.iter().filter(|test| self.has_failed(test)) {
            writeln!(out, "FAILED {}", test.id)?;
            for line in test.failure.iter().flatten() {
                writeln!(out, "FAILED: {line}")?;
            }
            for reason in self.unlisted_skips(test) {
                writeln!(out, "FAILED: a skip that is not listed: {} | {reason}", test.id)?;
            }
        }
        if self.tests.iter().any(|test| !self.unlisted_skips(test).is_empty()) {
            writeln!(out, "error: tests were skipped for reasons that {list} does not allow")?;
            writeln!(out, "  hint: if a program is missing, add it to .config/tools.txt, so that ./dev installs it")?;
            writeln!(out, "  hint: if a host's kernel or processor may lack a feature, add the `TEST | REASON` above to {list}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Run {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(phases) = &self.phases {
            self.write_times(out, phases)?;
        }
        writeln!(out)?;
        for test in &self.tests {
            for reason in &test.skips {
                writeln!(out, "SKIPPED: {reason} ({})", test.id)?;
            }
        }
        self.write_failures(out)?;
        if self.tests.is_empty() && self.ignored > 0 {
            writeln!(out, "only long tests match: add --all")?;
        }
        let verdict = if self.has_passed() { "ok" } else { "FAILED" };
        let failed = self.tests.iter().filter(|test| self.has_failed(test)).count();
        let passed = self.tests.len() - failed;
        let skipped: usize = self.tests.iter().map(|test| test.skips.len()).sum();
        let programs = self.tests.iter().filter_map(|test| test.id.split(' ').next()).collect::<BTreeSet<_>>().len();
        let (ignored, seconds) = (self.ignored, self.seconds);
        writeln!(
            out,
            "\ntest result: {verdict}. {passed} passed; {failed} failed; {ignored} ignored; {skipped} skipped; {programs} programs; {seconds} s"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passed(id: &str, seconds: f64) -> TestCase {
        TestCase { id: id.to_owned(), seconds: Some(seconds), ..TestCase::default() }
    }

    fn skipped(id: &str, reason: &str) -> TestCase {
        TestCase { skips: vec![reason.to_owned()], ..passed(id, 0.0) }
    }

    fn run(tests: Vec<TestCase>) -> Run {
        let allowed = AllowedSkips::parse("net vlan | no VLANs\naead wide | no AVX-512").unwrap();
        Run { tests, allowed: Some(allowed), ignored: 4, seconds: 9, ..Run::default() }
    }

    #[test]
    fn a_listed_skip_passes_and_need_not_happen() {
        let run = run(vec![skipped("net vlan", "no VLANs"), passed("net bridge", 1.0), passed("aead wide", 1.0)]);
        assert!(run.has_passed());
        assert_eq!(
            run.to_string(),
            "\nSKIPPED: no VLANs (net vlan)\n\ntest result: ok. 3 passed; 0 failed; 4 ignored; 1 skipped; 2 programs; 9 s\n"
        );
    }

    #[test]
    fn another_skip_fails_its_test_and_says_what_to_do() {
        let run = run(vec![skipped("net vlan", "no nft"), passed("net bridge", 1.0)]);
        let text = run.to_string();
        assert!(!run.has_passed());
        assert!(text.contains("FAILED net vlan\nFAILED: a skip that is not listed: net vlan | no nft\n"), "{text}");
        assert!(text.contains(".config/tools.txt") && text.contains("tests/allowed-skips.txt"), "{text}");
        assert!(text.ends_with("\ntest result: FAILED. 1 passed; 1 failed; 4 ignored; 1 skipped; 1 programs; 9 s\n"), "{text}");
        assert!(Run { allowed: None, ..run }.has_passed());
    }

    #[test]
    fn a_failed_test_a_failed_step_or_no_test_fails_the_run() {
        let failed = run(vec![TestCase { failure: Some(vec!["a.rs:1:2:".to_owned()]), ..passed("net bridge", 1.0) }]);
        assert!(!failed.has_passed() && failed.to_string().starts_with("\nFAILED net bridge\nFAILED: a.rs:1:2:\n\ntest result: FAILED."));
        assert!(!Run { has_failed_step: true, ..run(vec![passed("net bridge", 1.0)]) }.has_passed());
        let empty = run(Vec::new());
        assert!(!empty.has_passed() && empty.to_string().contains("only long tests match: add --all"));
    }

    #[test]
    fn recorded_phases_are_added_up_after_the_slowest_tests() {
        let tests = (1..=40).map(|number| passed(&format!("net t{number}"), f64::from(number))).collect();
        let text = Run { phases: Some("     5 s  build\n  1200 s  run\n".to_owned()), ..run(tests) }.to_string();
        assert!(text.starts_with("\nthe 30 slowest tests:\n  40.0 s  net t40\n  39.0 s  net t39\n"), "{text}");
        assert!(text.contains("  11.0 s  net t11\n\nphases:\n     5 s  build\n  1200 s  run\n  1205 s  total\n\n"), "{text}");
    }
}
