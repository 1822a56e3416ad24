//! The differences of a run, each reduced to the fewest flags that cause it, and the table of those that are intended.

use std::collections::BTreeMap;

use regex::Regex;

use super::trial::{Depth, Trials};
use crate::docker_api::comparison::read_script;

/// An intended difference: patterns for all of the flags, and for the difference.
struct Known {
    flags: Vec<Regex>,
    difference: Regex,
}

impl Known {
    /// Parses `FLAG [&& FLAG…] => DIFFERENCE`.
    fn parse(line: &str) -> Self {
        let (flags, difference) = line.rsplit_once("=> ").unwrap_or_else(|| panic!("no `=>` in `{line}`"));
        let pattern = |text: &str| Regex::new(&format!("^(?:{})", text.trim())).unwrap();
        Self { flags: flags.split(" && ").filter(|flag| !flag.is_empty()).map(pattern).collect(), difference: pattern(difference) }
    }

    fn covers(&self, flags: &[&str], difference: &str) -> bool {
        self.difference.is_match(difference) && self.flags.iter().all(|pattern| flags.iter().any(|flag| pattern.is_match(flag)))
    }
}

pub struct Findings {
    known: Vec<Known>,
    /// Reports by difference and cause.
    unknown: BTreeMap<(String, String), String>,
    compared: usize,
    refused: usize,
    unsent: usize,
}

impl Findings {
    pub fn new() -> Self {
        let known = read_script("flags-known").iter().filter(|line| !line.starts_with('[')).map(|line| Known::parse(line)).collect();
        Self { known, unknown: BTreeMap::new(), compared: 0, refused: 0, unsent: 0 }
    }

    /// Tries the flags. `origin` tells the reader how to repeat that.
    pub fn examine(&mut self, trials: &mut Trials, flags: &[&str], depth: Depth, origin: &str) {
        let outcome = match trials.outcome(flags, depth) {
            Ok(outcome) => outcome,
            Err(reason) => {
                self.unsent += 1;
                if let [flag] = flags {
                    self.report("the CLI sends no request", flag, reason.trim(), origin);
                }
                return;
            }
        };
        self.compared += 1;
        self.refused += usize::from(outcome.is_refused);
        for difference in outcome.differences.keys() {
            if self.known.iter().any(|known| known.covers(flags, difference)) {
                continue;
            }
            let cause = smallest_cause(trials, flags, depth, difference);
            // Of several faults, each engine may report another one first.
            let is_refused_alone = |flag: &&str| trials.outcome(&[*flag], depth).is_ok_and(|alone| alone.is_refused);
            if !(outcome.is_refused && cause.len() > 1 && cause.iter().any(is_refused_alone)) {
                let reduced = trials.outcome(&cause, depth).unwrap();
                self.report(difference, &cause.join("  "), &reduced.differences[difference], origin);
            }
        }
    }

    fn report(&mut self, difference: &str, cause: &str, details: &str, origin: &str) {
        self.unknown.entry((difference.to_owned(), cause.to_owned())).or_insert_with(|| {
            let report = format!("{difference} <= {cause}  ({origin})\n    {details}");
            // A long run shows what it has found while it goes on.
            println!("{report}");
            report
        });
    }

    pub fn assert_all_known(self) {
        println!("{} compared, of which both engines refused {}; the CLI refused {} more", self.compared, self.refused, self.unsent);
        assert!(self.compared > self.unsent, "the CLI refused most of the flags");
        let reports: Vec<String> = self.unknown.into_values().collect();
        assert!(reports.is_empty(), "{} differences are not in flags-known.txt:\n{}", reports.len(), reports.join("\n"));
    }
}

/// The smallest subset of the flags with this difference.
fn smallest_cause<'a>(trials: &mut Trials, flags: &[&'a str], depth: Depth, difference: &str) -> Vec<&'a str> {
    let subset = |bits: u32| (0..flags.len()).filter(|index| bits & (1 << index) != 0).map(|index| flags[index]).collect::<Vec<_>>();
    let mut subsets: Vec<Vec<&str>> = (0..1 << flags.len()).map(subset).collect();
    subsets.sort_by_key(Vec::len);
    let differs = |subset: &Vec<&str>| trials.outcome(subset, depth).is_ok_and(|outcome| outcome.differences.contains_key(difference));
    subsets.into_iter().find(differs).expect("the whole set has the difference")
}

#[test]
fn the_manual_lists_every_intended_difference() {
    let manual = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/docker-differences.md")).unwrap();
    for line in read_script("flags-known") {
        match line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            Some(words) => assert!(manual.contains(words), "docs/docker-differences.md lacks `{words}`"),
            None => drop(Known::parse(&line)),
        }
    }
}
