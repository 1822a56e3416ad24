//! Reads the JUnit reports of nextest.

use anyhow::Context;
use roxmltree::{Document, Node};

/// How much of a panic the summary quotes.
const PANIC_LINES: usize = 8;
const PANIC_LINE_CHARACTERS: usize = 400;

/// The result of one test.
#[derive(Debug, Default, PartialEq)]
pub struct TestCase {
    /// Its program and its name, with a space between them, as nextest prints them.
    pub id: String,
    /// Its duration, if that was measured.
    pub seconds: Option<f64>,
    /// If it has failed, the first lines of its first panic, or else nextest's description of the failure.
    pub failure: Option<Vec<String>>,
    /// If it has passed, the reason of each `SKIPPED: reason` that it printed.
    pub skips: Vec<String>,
}

/// The tests that have run.
pub fn parse(report: &str) -> anyhow::Result<Vec<TestCase>> {
    // A test may print these, and XML forbids them.
    let report = report.replace(['\u{fffe}', '\u{ffff}'], "\u{fffd}");
    let document = Document::parse(&report)?;
    let has_run = |case: &Node<'_, '_>| !case.children().any(|child| child.has_tag_name("skipped"));
    document.descendants().filter(|node| node.has_tag_name("testcase")).filter(has_run).map(test_case).collect()
}

fn test_case(case: Node<'_, '_>) -> anyhow::Result<TestCase> {
    let program = case.attribute("classname").context("a test has no program")?;
    let name = case.attribute("name").context("a test has no name")?;
    let output: Vec<&str> = case.descendants().filter(|node| node.is_text()).filter_map(|node| node.text()).collect();
    let mut test = TestCase {
        id: format!("{program} {name}"),
        seconds: case.attribute("time").and_then(|time| time.parse().ok()),
        ..TestCase::default()
    };
    if let Some(failure) = case.children().find(|child| child.has_tag_name("failure") || child.has_tag_name("error")) {
        let panic = output.iter().find_map(|text| text.split_once("panicked at ")).map(|(_, rest)| rest);
        let lines = panic.or(failure.attribute("type")).unwrap_or_default().lines().take(PANIC_LINES);
        test.failure = Some(lines.map(|line| line.chars().take(PANIC_LINE_CHARACTERS).collect()).collect());
    } else {
        let skips = output.iter().flat_map(|text| text.lines()).filter_map(|line| line.split_once("SKIPPED: "));
        test.skips = skips.map(|(_, reason)| reason.trim_end().to_owned()).collect();
    }
    Ok(test)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn only_test(content: &str) -> TestCase {
        let case = format!(r#"<testcase name="keys::rotate" classname="rcon-tests::cluster" time="1.5">{content}</testcase>"#);
        let mut tests = parse(&format!(r#"<?xml version="1.0"?><testsuites><testsuite>{case}</testsuite></testsuites>"#)).unwrap();
        assert_eq!(tests.len(), 1);
        tests.remove(0)
    }

    #[test]
    fn a_passed_test_has_the_skips_of_both_its_outputs() {
        let test = only_test(
            "<system-out>running\u{ffff}\nh1: SKIPPED: no &lt;disk&gt;\n</system-out>\
             <system-err>OUTCOME_SKIPPED\nSKIPPED: a &amp; b</system-err>",
        );
        let skips = vec!["no <disk>".to_owned(), "a & b".to_owned()];
        assert_eq!(test, TestCase { id: "rcon-tests::cluster keys::rotate".to_owned(), seconds: Some(1.5), failure: None, skips });
    }

    #[test]
    fn a_failed_test_has_the_start_of_its_first_panic() {
        let rest = ["x".repeat(500), "\nmore".repeat(20)].concat();
        let test = only_test(&format!(
            "<failure type=\"test failure\">thread 'a' panicked at a.rs:1:2:\n{rest}</failure>\
             <system-err>SKIPPED: a part\nthread 'b' panicked at b.rs:3:4:</system-err>"
        ));
        let lines = test.failure.unwrap();
        assert_eq!((lines[0].as_str(), lines[1].len(), lines.len()), ("a.rs:1:2:", 400, 8));
        assert!(test.skips.is_empty());
    }

    #[test]
    fn a_failure_without_a_panic_has_its_type() {
        assert_eq!(only_test(r#"<failure type="test timeout"/>"#).failure.unwrap(), ["test timeout"]);
        assert_eq!(only_test("<error/>").failure, Some(Vec::new()));
    }

    #[test]
    fn a_test_that_has_not_run_does_not_count_and_a_truncated_report_is_an_error() {
        assert!(parse(r#"<testsuite><testcase name="a" classname="b"><skipped/></testcase></testsuite>"#).unwrap().is_empty());
        assert!(parse(r#"<testsuite><testcase name="a" classname="b"/>"#).is_err());
    }
}
