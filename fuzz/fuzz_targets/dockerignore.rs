//! `.dockerignore` files, applied to a path as a walk through the build context does.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_rules::dockerignore::{IgnoreRules, Verdict};

fuzz_target!(|input: (&str, &str)| {
    let (text, path) = input;
    let Ok(rules) = IgnoreRules::parse(text) else { return };
    let (mut verdict, mut is_skipped) = (Verdict::default(), false);
    for end in path.match_indices('/').map(|(end, _)| end).chain([path.len()]) {
        verdict = rules.judge(&path[..end], &verdict);
        // Skipping a directory must not lose a file.
        assert!(!is_skipped || verdict.is_excluded);
        is_skipped |= verdict.is_excluded && !rules.may_include_below(&path[..end]);
    }
});
