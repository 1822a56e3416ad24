//! Tokens and keys as people paste them.

use rcon_identity::{JoinSecret, JoinToken, UnlockKey};

#[test]
fn quotes_around_a_token_or_a_key_are_not_part_of_it() {
    let key = UnlockKey::from_slice(&[7; 32]).unwrap().reveal();
    let token = JoinToken::new([7; 32], JoinSecret::from_bytes([9; 16])).reveal();
    for (before, after) in [("", "`"), ("“", "”\r\n")] {
        assert_eq!(format!("{before}{key}{after}").parse::<UnlockKey>().unwrap().reveal(), key);
        assert_eq!(format!("{before}{token}{after}").parse::<JoinToken>().unwrap().reveal(), token);
    }
}
