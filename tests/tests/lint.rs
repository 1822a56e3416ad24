//! Which of the compiler's messages `./dev lint` prints.

use std::{fs, process::Command};

#[test]
fn errors_and_warnings_in_new_files_are_printed_however_deep_their_macros_are() {
    let message = |(level, file, is_primary): (&str, &str, bool)| {
        let outer = format!(r#"{{"file_name":"old.rs","is_primary":{is_primary},"expansion":{{"span":"#);
        let span = format!(r#"{}{{"file_name":"{file}"}}{}"#, outer.repeat(200), "}}".repeat(200));
        format!(r#"{{"message":{{"rendered":"{level} {file} {is_primary}","level":"{level}","spans":[{span}]}}}}"#)
    };
    let error = ("error", "old.rs", true);
    let messages = [error, error, ("warning", "new.rs", true), ("warning", "old.rs", true), ("warning", "new.rs", false)];
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, messages.map(message).join("\n")).unwrap();
    let filter = concat!(env!("CARGO_MANIFEST_DIR"), "/../.ci/findings.jq");
    let output = Command::new("jq").args(["-nr", "--stream", "--arg", "new", "new.rs\n", "-f", filter]).arg(file.path()).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout), "error old.rs true\nwarning new.rs true\n", "{output:?}");
}
