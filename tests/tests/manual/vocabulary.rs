//! What users read has the terms that they search for. Older identifiers and comments use other words (`crates/README.md` has a
//! glossary), which must not spread into output or documentation.

use std::path::Path;

use regex::Regex;

use super::{files, read, user_pages};

/// A pattern that must not appear, and the term to use instead.
const REPLACEMENTS: &[(&str, &str)] = &[
    ("router that translates|translates its address", "NAT"),
    ("firewalls? (is |are )?before", "a firewall blocks"),
    ("swallows", "MTU black hole"),
    ("turn(s|ed)? to (another|a new) root", "rotate the root CA"),
    ("(shook|shakes?|shaken) (no )?hands|hands are shaken", "handshake"),
    ("beats|signs? of life", "heartbeat"),
    ("mends?|mended", "fix, repair"),
    ("wish(es)?", "request"),
    ("ledger", "stored assignments"),
    ("ballast", "reserved disk space"),
    ("standing token", "default join token"),
    ("name server", "DNS server"),
    ("control groups?", "cgroup"),
    ("other users$|users it has", "user namespace"),
    ("makes? no sense", "malformed, invalid"),
    ("writes? down|written down", "record"),
    ("broke off", "was interrupted"),
    ("leads? nowhere", "unreachable"),
    ("(goes|go) on (meanwhile|alone)|takes? part (in|again)", "keeps running, is a member"),
    ("(that|it|node|host) is no (manager|name|time|number|driver|member|archive|backup)", "is not a"),
];

/// A term, and the page that has a heading with it.
const SEARCH_TERMS: &[(&str, &str)] = &[
    ("NAT", "clusters"),
    ("NAT", "networking"),
    ("MTU", "networking"),
    ("macvlan", "networking"),
    ("CNI", "networking"),
    ("DNS", "networking"),
    ("firewall", "firewalls"),
    ("backup", "operations"),
    ("backup", "storage"),
    ("CA rotation", "operations"),
    ("quorum", "clusters"),
    ("storage driver", "storage"),
    ("routing mesh", "service-networking"),
];

/// The generated references put all help texts, settings and metrics among the pages.
#[test]
fn pages_and_messages_use_standard_terms() {
    let compile = |(pattern, term): &(&str, &'static str)| (Regex::new(&format!(r"(?i)\b({pattern})\b")).unwrap(), *term);
    let replacements: Vec<(Regex, &str)> = REPLACEMENTS.iter().map(compile).collect();
    let mut found = Vec::new();
    let mut check = |file: &Path, text: &str| {
        for (pattern, term) in replacements.iter().filter(|(pattern, _)| pattern.is_match(text)) {
            found.push(format!("{}: `{}`: write {term}", file.display(), pattern.find(text).unwrap().as_str()));
        }
    };
    for page in user_pages() {
        read(&page).lines().for_each(|line| check(&page, line));
    }
    // Comments, assertions and quotes as characters are matched only to be skipped.
    let comment_or_literal = Regex::new(r#"(?s)//[^\n]*|assert!\(.*?\);|'\\?"'|"((?:[^"\\]|\\.)*)""#).unwrap();
    for file in files("crates", "rs").into_iter().filter(|file| is_shipped(file)) {
        let source = read(&file);
        let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let literals = comment_or_literal.captures_iter(code).filter_map(|found| found.get(1)).map(|literal| literal.as_str());
        literals.filter(|literal| literal.contains(' ')).for_each(|message| check(&file, message));
    }
    assert!(found.is_empty(), "{found:#?}");
}

#[test]
fn common_search_terms_have_a_heading() {
    for (term, page) in SEARCH_TERMS {
        let heading = Regex::new(&format!(r"(?im)^#+ .*\b{term}")).unwrap();
        assert!(heading.is_match(&read(format!("docs/{page}.md"))), "docs/{page}.md has no heading with `{term}`");
    }
}

fn is_shipped(file: &Path) -> bool {
    let is_development = |part: &str| ["xtask", "rcon-lab", "examples", "tests", "tests.rs"].contains(&part);
    !file.iter().filter_map(|part| part.to_str()).any(is_development)
}
