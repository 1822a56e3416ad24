//! Runs the marked blocks of a page in a lab. `docs/testing.md` describes the markup.

use std::{fs, path::Path, time::Duration};

use anyhow::{Context, ensure};
use rcon_tests::{Cluster, eventually_within};
use regex::Regex;

/// A step may wait for a rolling update, or for a lost node's tasks to be rescheduled, also on a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(90);
/// How pages write a join token. The latest one that a command printed takes its place.
const TOKEN: &str = "RCTKN-1-…";
/// What a lab needs changed in a command, because it has no registry to resolve a tag.
const SUBSTITUTIONS: [(&str, &str); 3] = [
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
        /// The output that a transcript shows. If it has an error, the line must fail.
        shown: Vec<&'a str>,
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
                } else if info.starts_with("console ") {
                    for command in block.chunk_by(|_, next| !next.starts_with("$ ")) {
                        let line = command[0].strip_prefix("$ ").expect("a transcript begins with a command");
                        steps.push(Step::Run { host: mark, line, expect: None, shown: command[1..].to_vec() });
                    }
                } else if is_host(mark) {
                    steps.extend(block.iter().map(|&line| Step::Run { host: mark, line, expect: None, shown: Vec::new() }));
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

fn is_host(mark: &str) -> bool {
    mark.strip_prefix('h').is_some_and(|number| number.parse::<u8>().is_ok())
}

/// Runs the steps of a page. All hosts share the lab's directory as their working directory.
pub fn run(cluster: &Cluster, page: &str) {
    run_with(cluster, page, &cluster.lab.directory(), |host, line| {
        shell(cluster, host, &SUBSTITUTIONS.iter().fold(line.to_owned(), |line, (from, to)| line.replace(from, to)))
    });
}

/// Runs the steps of a page, with its files in `directory`. `execute` takes a block's mark and a line, and returns the standard output.
pub fn run_with(cluster: &Cluster, page: &str, directory: &Path, execute: impl Fn(&str, &str) -> anyhow::Result<String>) {
    let page = page.replace("192.0.2.", "10.99.0.");
    let steps = steps(&page);
    assert!(!steps.is_empty(), "the page has no marked block");
    let mut token = String::new();
    for step in steps {
        eprintln!("{step:?}");
        match step {
            Step::Write { file, content } => fs::write(directory.join(file), content).unwrap(),
            Step::PowerOff { host } => cluster.lab.off(host).unwrap(),
            Step::Run { host, line, expect, shown } => {
                let line = line.replace(TOKEN, &token);
                let attempt = || -> anyhow::Result<String> {
                    let output = execute(host, &as_in_transcript(&line, &shown))?;
                    ensure!(shows(&shown, &output), "the page shows another output than:\n{output}");
                    Ok(output)
                };
                let output = match expect.map(|pattern| Regex::new(pattern).unwrap()) {
                    None => attempt().unwrap(),
                    Some(pattern) => eventually_within(DEADLINE, &format!("`{line}` prints `{pattern}`"), || {
                        let output = attempt()?;
                        ensure!(pattern.is_match(&output), "{output}");
                        Ok(output)
                    }),
                };
                eprintln!("{output}");
                if ["stack deploy ", "network create "].iter().any(|verb| line.contains(verb)) {
                    cluster.watch_overlays(if is_host(host) { host } else { "h1" });
                }
                if let Some(printed) = output.split_whitespace().find(|word| word.starts_with("RCTKN-1-")) {
                    printed.clone_into(&mut token);
                }
            }
        }
    }
}

/// A transcript has both output streams, and shows an error only for a command that fails.
fn as_in_transcript(line: &str, shown: &[&str]) -> String {
    if shown.is_empty() {
        return line.to_owned();
    }
    let negation = if shown.iter().any(|text| text.starts_with("error: ")) { "!" } else { "" };
    format!(r#"if {negation} output=$(exec 2>&1; {line}); then printf %s "$output"; else printf %s "$output" >&2; false; fi"#)
}

/// Asserts that `output` has the lines that a page shows below `command`.
#[track_caller]
pub fn assert_shown(page: &str, command: &str, output: &str) {
    let text = super::read(page).replace("192.0.2.", "10.99.0.");
    let shown = steps(&text).into_iter().find_map(|step| match step {
        Step::Run { line, shown, .. } if line == command => Some(shown),
        _ => None,
    });
    let shown = shown.unwrap_or_else(|| panic!("{page} does not have `{command}`"));
    assert!(shows(&shown, output), "{page} shows {shown:#?}, but the output is:\n{output}");
}

/// Whether each shown line is a line of the output. `…` stands for any text, and a word with a digit, such as an id, for any word.
fn shows(shown: &[&str], output: &str) -> bool {
    let pattern = |word: &str| {
        if word.contains(|c: char| c.is_ascii_digit()) { r"\S+".to_owned() } else { regex::escape(word).replace('…', ".*") }
    };
    shown.iter().all(|line| {
        let words: Vec<String> = line.split_whitespace().map(pattern).collect();
        words.is_empty() || Regex::new(&format!("(?m)^ *{} *$", words.join(" +"))).unwrap().is_match(output)
    })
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
        Step::Run { host: "h1", line: "one", expect: None, shown: vec![] },
        Step::Run { host: "h2", line: "one", expect: Some("a: b"), shown: vec![] },
        Step::Write { file: "f", content: "x\n".to_owned() },
        Step::PowerOff { host: "h1" },
    ];
    assert_eq!(steps(page), expected);
}

#[test]
fn a_transcript_has_commands_and_some_lines_of_their_output() {
    let expected = [
        Step::Run { host: "laptop", line: "one", expect: None, shown: vec![] },
        Step::Run { host: "laptop", line: "two", expect: None, shown: vec!["a", "b"] },
    ];
    assert_eq!(steps("```console laptop\n$ one\n$ two\na\nb\n```\n"), expected);
    let output = "ID    STATE\nabc   ready (for now)";
    assert!(shows(&["ID STATE", "…", "x7 ready …"], output));
    assert!(!shows(&["x7 ready"], output));
    assert!(!shows(&["ID STATE", "x7 down …"], output));
}
