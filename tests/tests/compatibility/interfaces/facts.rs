//! A list of facts about an interface, and the comparison of two lists.

use std::{collections::BTreeSet, fmt};

/// Facts such as `rconctl run --name: takes a value`: a subject and one of its properties. As text, one fact a line, sorted.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Facts(BTreeSet<(String, String)>);

impl Facts {
    /// Reads the text form.
    pub fn parse(text: &str) -> Self {
        let mut facts = Self::default();
        for line in text.lines() {
            let (subject, property) = line.split_once(": ").unwrap_or_else(|| panic!("`{line}` is not `SUBJECT: PROPERTY`"));
            facts.add(subject, property);
        }
        facts
    }

    /// Adds a fact. A subject may have several properties.
    pub fn add(&mut self, subject: impl Into<String>, property: impl Into<String>) {
        let subject = subject.into();
        assert!(!subject.contains(": "), "the subject `{subject}` contains the separator");
        self.0.insert((subject, property.into()));
    }

    /// Whether there is no fact.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The properties of a subject.
    pub fn properties(&self, subject: &str) -> Vec<&str> {
        self.0.iter().filter(|(known, _)| known == subject).map(|(_, property)| property.as_str()).collect()
    }

    /// Removes the facts whose subject starts with `prefix`.
    pub fn remove_subjects(&mut self, prefix: &str) {
        self.0.retain(|(subject, _)| !subject.starts_with(prefix));
    }

    /// One message for each of these facts that `current` lacks. Facts that only `current` has are additions, and allowed.
    pub fn broken_by(&self, current: &Self) -> Vec<String> {
        let explain = |(subject, property): &(String, String)| match &current.properties(subject)[..] {
            [] => format!("{subject}: was `{property}`, is gone"),
            now => format!("{subject}: was `{property}`, is `{}`", now.join("`, `")),
        };
        self.0.difference(&current.0).map(explain).collect()
    }
}

impl fmt::Display for Facts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(subject, property)| writeln!(f, "{subject}: {property}"))
    }
}

#[test]
fn a_removed_or_changed_fact_is_reported_and_an_added_one_is_not() {
    let recorded = Facts::parse("a: string\nb: integer\n");
    assert_eq!(Facts::parse(&recorded.to_string()), recorded);
    assert!(recorded.broken_by(&Facts::parse("a: string\nb: integer\nb: string\nc: boolean")).is_empty());
    assert_eq!(recorded.broken_by(&Facts::parse("b: string")), ["a: was `string`, is gone", "b: was `integer`, is `string`"]);
}
