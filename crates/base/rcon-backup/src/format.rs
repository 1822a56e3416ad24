//! An automatic backup is an age file. Its plaintext is [`MAGIC`], an HMAC-SHA256 of the rest, a line with the backup's name, and what
//! `swarm backup` would write.
//!
//! Anybody can encrypt to a public key, so only the HMAC shows that a manager wrote the file. It covers the name, so that a node cannot
//! present an old backup as a new one.

use age::{DecryptError, x25519::Recipient};
use hmac::Mac;
use rcon_proto::v1;
use rcon_types::{Failure, FailureKind};
use zeroize::Zeroizing;

use crate::{BackupName, PrivateKey, invalid, key::hmac_sha256};

const MAGIC: &[u8] = b"RCONAUT1";
/// The size of the HMAC, and of its key.
const HMAC_BYTES: usize = 32;

/// Whether a file that begins with these bytes is one for [`decrypt`].
#[must_use]
pub fn is_automatic(start: &[u8]) -> bool {
    start.starts_with(b"age-encryption.org/") || start.starts_with(MAGIC)
}

/// Refuses keys that [`encrypt`] cannot use.
pub fn check_keys(keys: &v1::BackupKeys) -> Result<(), Failure> {
    recipient(keys).map(drop)
}

fn recipient(keys: &v1::BackupKeys) -> Result<Recipient, Failure> {
    let recipient = keys.recipient.parse().ok().filter(|_| keys.authentication_key.len() == HMAC_BYTES);
    recipient.ok_or_else(|| invalid("backups need an age X25519 recipient and an authentication key of 32 bytes"))
}

/// The file for a backup.
pub fn encrypt(keys: &v1::BackupKeys, name: &BackupName, backup: &[u8]) -> Result<Vec<u8>, Failure> {
    let line = format!("{name}\n");
    let tag = hmac_sha256(&keys.authentication_key, line.as_bytes()).chain_update(backup).finalize().into_bytes();
    let plaintext = Zeroizing::new([MAGIC, &tag[..], line.as_bytes(), backup].concat());
    age::encrypt(&recipient(keys)?, &plaintext).map_err(|_| Failure::new(FailureKind::Internal, "could not encrypt the backup"))
}

/// The authenticated name and contents of a file, which `age -d` may have decrypted already.
pub fn decrypt(keys: &[PrivateKey], file: &[u8]) -> Result<(BackupName, Vec<u8>), Failure> {
    let forged = || invalid("it fails authentication: no manager with this backup key wrote it, so it may be forged");
    if file.starts_with(MAGIC) {
        return keys.iter().find_map(|key| authenticate(key, file)).ok_or_else(forged);
    }
    for key in keys {
        match age::decrypt(&key.0, file) {
            Ok(plaintext) => return authenticate(key, &Zeroizing::new(plaintext)).ok_or_else(forged),
            Err(DecryptError::NoMatchingKeys) => {}
            Err(_) => return Err(invalid("it is damaged or truncated")),
        }
    }
    Err(invalid("it is encrypted to another key: it needs the one that the cluster had when the backup was made"))
}

fn authenticate(key: &PrivateKey, plaintext: &[u8]) -> Option<(BackupName, Vec<u8>)> {
    let (tag, rest) = plaintext.strip_prefix(MAGIC)?.split_at_checked(HMAC_BYTES)?;
    hmac_sha256(&key.for_managers().authentication_key, rest).verify_slice(tag).ok()?;
    let end = rest.iter().position(|byte| *byte == b'\n')?;
    Some((std::str::from_utf8(&rest[..end]).ok()?.parse().ok()?, rest[end + 1..].to_vec()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name() -> BackupName {
        "2026-01-02T030405Z_abc_1_20_change.age".parse().unwrap()
    }

    #[test]
    fn only_an_intact_backup_is_decrypted_and_only_with_its_key() {
        let keys = [PrivateKey::generate(), PrivateKey::generate()];
        let file = encrypt(&keys[1].for_managers(), &name(), b"the\nstate").unwrap();
        assert!(is_automatic(&file));
        assert_eq!(decrypt(&keys, &file).unwrap(), (name(), b"the\nstate".to_vec()));
        assert!(decrypt(&keys[..1], &file).unwrap_err().message.contains("another key"));
        for at in (0..file.len()).step_by(5) {
            let mut flipped = file.clone();
            flipped[at] ^= 1;
            assert!(decrypt(&keys[1..], &flipped).is_err() && decrypt(&keys[1..], &file[..at]).is_err(), "byte {at}");
        }
    }

    /// The file was made with Python's `hmac` and age 1.1.1, without this code.
    #[test]
    fn the_format_of_backups_and_the_derivation_of_their_key_never_change() {
        let keys = PrivateKey::parse_file(include_str!("../fixtures/test-key.txt")).unwrap();
        assert_eq!(decrypt(&keys, include_bytes!("../fixtures/backup.age")).unwrap(), (name(), b"state".to_vec()));
    }

    #[test]
    fn the_public_key_is_not_enough_to_write_a_backup() {
        let keys = [PrivateKey::generate()];
        let guessed = v1::BackupKeys { authentication_key: vec![0; HMAC_BYTES].into(), ..keys[0].for_managers() };
        let wrong_tag = encrypt(&guessed, &name(), b"state").unwrap();
        let no_tag = age::encrypt(&keys[0].0.to_public(), b"RCONBAK1").unwrap();
        for file in [age::decrypt(&keys[0].0, &wrong_tag).unwrap(), wrong_tag, no_tag] {
            assert!(decrypt(&keys, &file).unwrap_err().message.contains("forged"));
        }
    }
}
