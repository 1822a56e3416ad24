//! What somebody pastes behind `--token`, or as an unlock key.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_fuzz::edited;
use rcon_identity::{JoinSecret, JoinToken, UnlockKey};
use rcon_types::text::clean_pasted;

fn read(text: &str) {
    match text.parse::<JoinToken>() {
        Ok(token) => assert_eq!(token.reveal(), clean_pasted(text)),
        // A slip of the pen may be all that is wrong with it.
        Err(error) if text.trim().starts_with("RCTKN") && text.trim().len() > 20 => {
            assert!(!error.to_string().contains(text.trim()), "a secret is repeated");
        }
        Err(_) => {}
    }
}

fn read_key(text: &str) {
    match text.parse::<UnlockKey>() {
        Ok(key) => assert_eq!(key.reveal(), clean_pasted(text)),
        Err(error) => assert!(text.trim().len() < 20 || !error.to_string().contains(text.trim()), "a secret is repeated"),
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
