//! Runs the marked blocks of a page in a lab. `docs/testing.md` describes the markup.

use std::{fs, time::Duration};

use anyhow::{Context, ensure};
use rcon_tests::{Cluster, eventually_within};
use regex::Regex;

/// A step may wait for a rolling update, or for a lost node's tasks to be rescheduled, also on a busy machine.
const DEADLINE: Duration = Duration::from_secs(90);
/// How pages write a join token. The latest one that a command printed takes its place.
const TOKEN: &str = "RCTKN-1-…";
/// What a lab needs changed in a command: it has other addresses, and no registry to resolve a tag.
const SUBSTITUTIONS: [(&str, &str); 4] = [
    ("192.0.2.", "10.99.0."),
    ("service create ", "service create --no-resolve-image "),
    ("service update ", "service update --no-resolve-image "),
    ("stack deploy ", "stack deploy --resolve-image never "),
];

#[derive(Debug, PartialEq, Eq)]
pub enum Step<'a> {
    /// A shell line that must succeed; with `expect`, it is repeated until its output matches.
    Run {
        host: &'a str,
        line: &'a str,
        expect: Option<&'a str>,
    },
    Write {
        file: &'a str,
        content: String,
    },
    PowerOff {
        host: &'a str,
    },
}

/// The steps of a page, in order.
pub fn steps(page: &str) -> Vec<Step<'_>> {
    let (mut steps, mut lines) = (Vec::new(), page.lines());
    while let Some(line) = lines.next() {
        let directive = line.strip_prefix("<!-- ").and_then(|rest| rest.strip_suffix(" -->")?.split_once(": "));
        if let Some(info) = line.strip_prefix("```") {
            let block: Vec<&str> = lines.by_ref().take_while(|line| *line != "```").collect();
            for mark in info.split_whitespace().skip(1) {
                if let Some(file) = mark.strip_prefix("file=") {
                    steps.push(Step::Write { file, content: block.join("\n") + "\n" });
                } else if mark.strip_prefix('h').is_some_and(|number| number.parse::<u8>().is_ok()) {
                    steps.extend(block.iter().map(|&line| Step::Run { host: mark, line, expect: None }));
                }
            }
        } else if let Some(("expect", pattern)) = directive {
            let Some(Step::Run { expect, .. }) = steps.last_mut() else { panic!("`{line}` follows no command") };
            *expect = Some(pattern);
        } else if let Some(("power off", host)) = directive {
            steps.push(Step::PowerOff { host });
        }
    }
    steps
}

/// Runs the steps of a page. All hosts share the lab's directory as their working directory.
pub fn run(cluster: &Cluster, page: &str) {
    let steps = steps(page);
    assert!(!steps.is_empty(), "the page has no marked block");
    let mut token = String::new();
    for step in steps {
        eprintln!("{step:?}");
        match step {
            Step::Write { file, content } => fs::write(cluster.lab.directory().join(file), content).unwrap(),
            Step::PowerOff { host } => cluster.lab.off(host).unwrap(),
            Step::Run { host, line, expect } => {
                let line = SUBSTITUTIONS.iter().fold(line.replace(TOKEN, &token), |line, (from, to)| line.replace(from, to));
                let output = match expect.map(|pattern| Regex::new(pattern).unwrap()) {
                    None => shell(cluster, host, &line).unwrap(),
                    Some(pattern) => eventually_within(DEADLINE, &format!("`{line}` prints `{pattern}`"), || {
                        let output = shell(cluster, host, &line)?;
                        ensure!(pattern.is_match(&output), "{output}");
                        Ok(output)
                    }),
                };
                if let Some(printed) = output.split_whitespace().find(|word| word.starts_with("RCTKN-1-")) {
                    printed.clone_into(&mut token);
                }
            }
        }
    }
}

/// Runs a line with the shell of a host, and returns its standard output.
pub fn shell(cluster: &Cluster, host: &str, line: &str) -> anyhow::Result<String> {
    let script = format!("cd {} || exit; {line}", cluster.lab.directory().display());
    cluster.lab.run_within(host, &["sh", "-c", &script], DEADLINE)?.success().with_context(|| format!("on {host}"))
}

#[test]
fn marked_blocks_and_comments_become_steps() {
    let page = "```sh\nno\n```\n```sh h1 h2\none\n```\n<!-- expect: a: b -->\n```yaml file=f\nx\n```\n<!-- power off: h1 -->\n";
    let expected = [
        Step::Run { host: "h1", line: "one", expect: None },
        Step::Run { host: "h2", line: "one", expect: Some("a: b") },
        Step::Write { file: "f", content: "x\n".to_owned() },
        Step::PowerOff { host: "h1" },
    ];
    assert_eq!(steps(page), expected);
}
