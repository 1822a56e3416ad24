//! Draws cases from a grammar, and changes one choice in them. The start of `grammar.txt` describes its format.

use std::{collections::BTreeMap, iter};

use rand::{prelude::*, rngs::Xoshiro256PlusPlus};

/// The rules that a case consists of, each with its share of the changes.
const PARTS: [(&str, u32); 3] = [("flags", 1), ("dockerfile", 4), ("files", 4)];

/// The alternatives of each rule, repeated by their weights.
pub struct Grammar(BTreeMap<String, Vec<String>>);

/// An alternative of a rule, and the choices for the rules that it names.
struct Choice<'a> {
    rule: &'a str,
    alternative: &'a str,
    children: Vec<Choice<'a>>,
}

impl Grammar {
    pub fn parse(text: &str) -> Self {
        let lines: Vec<&str> = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
        let rules = lines.chunk_by(|_, next| next.starts_with(' ')).map(|lines| {
            let rule = lines.join("\n").replace("\n    | ", " | ").replace("\n    ", "\n");
            let (name, alternatives) = rule.split_once(" = ").unwrap_or_else(|| panic!("`{rule}` is no rule"));
            let weighted = alternatives.split(" | ").flat_map(|text| {
                let (weight, text) =
                    text.split_once("* ").and_then(|(weight, rest)| Some((weight.parse().ok()?, rest))).unwrap_or((1, text));
                iter::repeat_n(text.replace("()", ""), weight)
            });
            (name.to_owned(), weighted.collect())
        });
        Self(rules.collect())
    }

    /// A case, the same with one change, and then either the first again or one more change.
    pub fn history(&self, seed: u64) -> [String; 3] {
        // Unlike `StdRng`, it gives the same numbers in every release of the library.
        let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
        let mut parts = PARTS.map(|(rule, _)| self.draw(rule, &mut random));
        let first = case_text(&parts);
        let second = self.change(&mut parts, &mut random);
        let third = if random.random() { first.clone() } else { self.change(&mut parts, &mut random) };
        [first, second, third]
    }

    fn draw<'a>(&'a self, rule: &'a str, random: &mut Xoshiro256PlusPlus) -> Choice<'a> {
        let alternative = self.0[rule].choose(random).unwrap();
        Choice { rule, alternative, children: named_rules(alternative).map(|rule| self.draw(rule, random)).collect() }
    }

    /// Draws single choices again until the text is another, and returns that.
    fn change<'a>(&'a self, parts: &mut [Choice<'a>; 3], random: &mut Xoshiro256PlusPlus) -> String {
        let before = case_text(parts);
        let part = *[0_usize, 1, 2].choose_weighted(random, |&part| PARTS[part].1).unwrap();
        loop {
            let index = random.random_range(1..parts[part].count());
            let choice = parts[part].nth(index);
            *choice = self.draw(choice.rule, random);
            let after = case_text(parts);
            if after != before {
                return after;
            }
        }
    }
}

impl Choice<'_> {
    fn text(&self) -> String {
        let children = self.children.iter().map(Self::text).chain([String::new()]);
        self.alternative.split('@').step_by(2).zip(children).map(|(literal, child)| literal.to_owned() + &child).collect()
    }

    fn count(&self) -> usize {
        1 + self.children.iter().map(Self::count).sum::<usize>()
    }

    /// In preorder.
    fn nth(&mut self, index: usize) -> &mut Self {
        let Some(mut rest) = index.checked_sub(1) else { return self };
        for child in &mut self.children {
            match rest.checked_sub(child.count()) {
                Some(later) => rest = later,
                None => return child.nth(rest),
            }
        }
        panic!("there is no choice {index}")
    }
}

fn named_rules(alternative: &str) -> impl Iterator<Item = &str> {
    alternative.split('@').skip(1).step_by(2)
}

fn case_text(parts: &[Choice<'_>; 3]) -> String {
    format!("generated {}\n", parts.each_ref().map(Choice::text).join("\n"))
}

#[test]
fn the_grammar_defines_exactly_the_rules_that_it_uses_and_a_seed_repeats_its_cases() {
    let grammar = super::differential::grammar();
    let named = grammar.0.values().flatten().flat_map(|alternative| named_rules(alternative));
    let used: std::collections::BTreeSet<&str> = named.chain(PARTS.map(|(rule, _)| rule)).collect();
    assert_eq!(Vec::from_iter(used), Vec::from_iter(grammar.0.keys().map(String::as_str)));
    assert_eq!(grammar.history(1), grammar.history(1));
    assert_ne!(grammar.history(1), grammar.history(2));
}
