//! The bytes of a Dockerfile, up to typed instructions with their mounts and triggers; and the same text as a mode of `--chmod`.

#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_build::syntax::{self, Chmod, Kind};
use rcon_expand::Expander;

fuzz_target!(|bytes: &[u8]| {
    let Ok(text) = syntax::decode(bytes) else { return };
    if let Ok(chmod) = Chmod::parse(&text) {
        assert!(chmod.apply(0o100_644, false) <= 0o7777);
    }
    let Ok(file) = syntax::parse(&text) else { return };
    let variables = vec![("A".to_owned(), "cache".to_owned())];
    let mut last_line = 0;
    for instruction in file.stages.iter().flat_map(|stage| &stage.instructions) {
        assert!((last_line + 1..=instruction.location.end_line).contains(&instruction.location.line));
        last_line = instruction.location.end_line;
        match &instruction.kind {
            Kind::Run(run) => run.mounts.iter().for_each(|mount| drop(mount.resolve(Expander::new(file.escape, &variables)))),
            Kind::Onbuild(trigger) => drop(syntax::parse_trigger(trigger)),
            _ => {}
        }
    }
    assert!(last_line <= text.lines().count());
});
