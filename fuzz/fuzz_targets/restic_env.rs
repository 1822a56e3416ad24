//! The file of `--backup-repo`.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_rules::restic_env::parse;

fuzz_target!(|text: &str| {
    let _ = parse(text, &|_, path| Ok(path.to_owned()));
    // Single quotes keep any password as it is.
    if !text.is_empty() && !text.contains(['\'', '\n']) {
        let file = format!("RESTIC_REPOSITORY=/backups\nRESTIC_PASSWORD='{text}'\n");
        assert_eq!(parse(&file, &|_, _| unreachable!()).unwrap().password, text);
    }
});
