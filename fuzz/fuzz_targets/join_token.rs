//! What somebody pastes behind `--token`, or as an unlock key.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_fuzz::edited;
use rcon_identity::{JoinSecret, JoinToken, UnlockKey};
use rcon_types::text::clean_pasted;

/// A refused text may be a secret with a typo. Only long runs of its digits count, as the input can also be the error message itself.
fn assert_has_no_secret(message: &str, text: &str) {
    let mut runs = text.split(|character: char| !character.is_ascii_alphanumeric()).filter(|run| run.len() >= 16);
    assert!(!runs.any(|run| message.contains(run)), "a secret is repeated");
}

fn read(text: &str) {
    match text.parse::<JoinToken>() {
        Ok(token) => assert_eq!(token.reveal(), clean_pasted(text)),
        Err(error) => assert_has_no_secret(&error.to_string(), text),
    }
}

fn read_key(text: &str) {
    match text.parse::<UnlockKey>() {
        Ok(key) => assert_eq!(key.reveal(), clean_pasted(text)),
        Err(error) => assert_has_no_secret(&error.to_string(), text),
    }
}

fuzz_target!(|bytes: &[u8]| {
    if let Ok(text) = std::str::from_utf8(bytes) {
        read(text);
        read_key(text);
    }
    let key = UnlockKey::from_slice(&[7; 32]).expect("32 bytes").reveal();
    if let Ok(text) = String::from_utf8(edited(key.as_bytes(), bytes)) {
        read_key(&text);
    }
    let sound = JoinToken::new([7; 32], JoinSecret::from_bytes([9; 16])).reveal();
    if let Ok(text) = String::from_utf8(edited(sound.as_bytes(), bytes)) {
        read(&text);
    }
});
