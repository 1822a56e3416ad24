//! The product has one way to back off, to take a lock and to replace a file. This finds the usual spellings of a second one.

use regex::Regex;

struct Mechanism {
    name: &'static str,
    /// Matches a copy of it.
    pattern: &'static str,
    /// Copies that the pattern must match.
    examples: &'static [&'static str],
    /// The ends of the paths that may match.
    allowed: &'static [&'static str],
}

const MECHANISMS: &[Mechanism] = &[
    Mechanism {
        name: "rcon_types::Backoff",
        pattern: r"\* 2\)\s*\.(min|clamp)\(|(saturating_mul|\* )\((1 << |2_?u\d+\.)|from_(millis|secs)\(\d+ << ",
        examples: &["(pause * 2).min(LIMIT)", "FIRST * (1 << failures)", "FIRST.saturating_mul(2_u32.pow(n))", "from_millis(200 << n)"],
        allowed: &["rcon-types/src/backoff.rs"],
    },
    Mechanism {
        name: "rcon_types::MutexExt or RwLockExt",
        pattern: r"\.(lock|read|write)\(\)\s*\.(unwrap|unwrap_or_else|expect)\(",
        examples: &["table.lock().unwrap_or_else(PoisonError::into_inner)", "table.read()\n.unwrap()"],
        allowed: &["rcon-types/src/lock.rs"],
    },
    Mechanism {
        name: "rcon_disk::Replace",
        pattern: r"(fs::write|write_all|sync_all)\((.*\n){0,4}.*fs::rename\(",
        examples: &["fs::write(&new, text).and_then(|()| fs::rename(&new, path))", "file.sync_all()?;\nfs::rename(new, path)"],
        // The last one writes a file and then moves its directory.
        allowed: &["rcon-disk/src/replace.rs", "rcon-disk/src/reserve.rs", "rcon-engine/src/log/forwarded.rs"],
    },
];

#[test]
fn backoff_locking_and_file_replacement_have_no_second_implementation() {
    let sources = super::product_sources();
    let mut copies = Vec::new();
    for mechanism in MECHANISMS {
        let pattern = Regex::new(mechanism.pattern).unwrap();
        assert!(mechanism.examples.iter().all(|example| pattern.is_match(example)), "{}", mechanism.name);
        for (path, code) in sources.iter().filter(|(path, _)| !mechanism.allowed.iter().any(|end| path.ends_with(end))) {
            let lines = pattern.find_iter(code).map(|found| code[..found.end()].lines().count());
            copies.extend(lines.map(|line| format!("{}:{line}: use {}", path.display(), mechanism.name)));
        }
    }
    assert!(copies.is_empty(), "\n{}", copies.join("\n"));
}
