//! Encrypts backups on the client, with a key that the daemon never sees.
//!
//! An encrypted backup is [`MAGIC`] and the sealed backup. It may be that of a locked cluster, which the daemon has sealed already.

use std::{
    fs::{File, OpenOptions},
    io::{ErrorKind, Write as _},
    os::unix::fs::OpenOptionsExt,
    path::Path,
};

use rcon_identity::{UnlockKey, lock};
use rcon_types::{
    Failure, FailureKind,
    text::{Comments, clean_pasted, read_text},
};

use crate::report::{Report, invalid, local};

/// The largest backup that is held in memory: what the daemon restores, and room for the seal.
pub const MAX_BACKUP_BYTES: usize = (1 << 30) + 1024;
const MAX_KEY_FILE_BYTES: usize = 4096;
const MAGIC: &[u8; 8] = b"RCONENC1";
/// The seal's associated data, so that nothing else that a key has sealed is taken for a backup.
const PURPOSE: &str = "encrypted backup";

/// Whether a backup that begins with these bytes was made with `--key-file`.
pub fn is_encrypted(start: &[u8]) -> bool {
    start.starts_with(MAGIC)
}

/// The key in a file. Where there is no such file, writes a new random key to it and says so.
pub fn read_or_create(path: &Path) -> Result<UnlockKey, Report> {
    let failed = |error| local(format!("could not write the key file `{}`", path.display()), &error);
    let key = UnlockKey::generate().map_err(Failure::from)?;
    match OpenOptions::new().write(true).create_new(true).mode(0o600).open(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => return read(path),
        created => created.and_then(|mut file| writeln!(file, "{}", key.reveal()).and_then(|()| file.sync_all())).map_err(failed)?,
    }
    eprintln!("A new key was written to {}. Store it apart from the backup, which cannot be decrypted without it.", path.display());
    Ok(key)
}

/// The key in a file.
pub fn read(path: &Path) -> Result<UnlockKey, Report> {
    let what = format!("could not read the key file `{}`", path.display());
    let text = File::open(path).and_then(|file| read_text(file, MAX_KEY_FILE_BYTES, Comments::None));
    clean_pasted(&text.map_err(|error| local(&what, &error))?).parse().map_err(|_| {
        let failure = Failure::new(FailureKind::InvalidArgument, "it holds no key of the form RCKEY-1-…").during(&what);
        failure.hint("`rconctl swarm backup --key-file FILE` writes a new key if FILE does not exist").into()
    })
}

/// The backup as it is stored.
pub fn encrypt(key: &UnlockKey, backup: &[u8]) -> Result<Vec<u8>, Report> {
    Ok([MAGIC.as_slice(), &lock::seal_with(key.as_bytes(), PURPOSE, backup).map_err(Failure::from)?].concat())
}

/// The backup as the daemon made it.
pub fn decrypt(key: &UnlockKey, stored: &[u8]) -> Result<Vec<u8>, Report> {
    let opened = stored.strip_prefix(MAGIC).and_then(|sealed| lock::open_with(key.as_bytes(), PURPOSE, sealed));
    let mut opened = opened.ok_or_else(|| invalid("could not decrypt the backup: the key is wrong, or the file is damaged"))?;
    Ok(std::mem::take(&mut *opened))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_key_of_the_file_opens_a_whole_backup() {
        let directory = tempfile::tempdir().unwrap();
        let [own, other] = ["own", "other"].map(|name| directory.path().join(name));
        let stored = encrypt(&read_or_create(&own).unwrap(), b"state").unwrap();
        let key = read_or_create(&own).unwrap();
        assert!(is_encrypted(&stored) && !lock::is_sealed(&stored));
        assert_eq!(decrypt(&key, &stored).unwrap(), b"state");
        assert!(decrypt(&key, &stored[..stored.len() - 1]).is_err());
        assert!(decrypt(&read_or_create(&other).unwrap(), &stored).is_err());

        std::fs::write(&own, format!("\u{feff}{}\r\n", key.reveal())).unwrap();
        assert_eq!(read(&own).unwrap(), key);
        std::fs::write(&own, "my password").unwrap();
        assert!(!read_or_create(&own).unwrap_err().to_string().contains("my password"));
    }
}
