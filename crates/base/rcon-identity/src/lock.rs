//! What of a manager's disk only people can open (`--autolock`).
//!
//! A random key a node, the lock's own, seals the files that a stolen disk must not give away: the key behind the node's certificate, and that of
//! Raft's log and snapshot. It is kept in the file `lock`, sealed with the unlock key: that one the managers have in their state, and people in a
//! safe. Every change turns on the one file `lock`, which is replaced whole: while the others are sealed or opened, it is open itself, so a
//! crash leaves nothing that the present unlock key, or none, does not open.
//!
//! | in `lock` | other files | when |
//! |---|---|---|
//! | no such file | open | no unlock key |
//! | open | either | while that changes |
//! | sealed | sealed | locked |

use std::{
    fmt, io,
    path::{Path, PathBuf},
    str::FromStr,
    sync::Mutex,
};

use chacha20poly1305::{AeadInOut as _, KeyInit as _, Tag, XChaCha20Poly1305, XNonce};
use rcon_types::MutexExt;
use subtle::ConstantTimeEq;
use zeroize::{Zeroize, Zeroizing};

use crate::{IdentityError, atomic_file, base36};

/// The file with the lock's own key, in the identity directory.
const LOCK: &str = "lock";
/// What a sealed file begins with.
const SEALED: &[u8; 8] = b"RCONLCK1";
/// What `lock` begins with while the lock is open.
const OPEN: &[u8; 8] = b"RCONOPN1";
/// Length of a nonce in bytes (draft-irtf-cfrg-xchacha §2).
const NONCE_LENGTH: usize = 24;
/// Length of a tag in bytes (RFC 8439 §2.5).
const TAG_LENGTH: usize = 16;
/// What an unlock key begins with: the kind and the version of its format.
const PREFIX: &str = "RCKEY-1-";
/// 256 bits in base 36.
const KEY_WIDTH: usize = 50;

/// The key that people hold: 256 random bits.
#[derive(Clone)]
pub struct UnlockKey([u8; 32]);

impl UnlockKey {
    /// A new key from the operating system's randomness.
    ///
    /// # Errors
    /// When there is none.
    pub fn generate() -> Result<Self, IdentityError> {
        let mut bytes = [0; 32];
        random("unlock key", &mut bytes)?;
        Ok(Self(bytes))
    }

    /// The key in a protobuf field; `None` unless it has 32 bytes.
    #[must_use]
    pub fn from_slice(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self)
    }

    /// The key itself, for the managers' state.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// The key as people keep it. There is no `Display`, so that it is never printed by accident.
    #[must_use]
    pub fn reveal(&self) -> String {
        format!("{PREFIX}{}", base36::encode(&self.0, KEY_WIDTH))
    }
}

impl PartialEq for UnlockKey {
    fn eq(&self, other: &Self) -> bool {
        self.0.ct_eq(&other.0).into()
    }
}

impl Drop for UnlockKey {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

impl fmt::Debug for UnlockKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("UnlockKey(redacted)")
    }
}

impl FromStr for UnlockKey {
    type Err = IdentityError;

    fn from_str(text: &str) -> Result<Self, IdentityError> {
        // The text is never repeated in an error: it may be the key with a slip of the pen in it.
        let refuse = |why: &str| IdentityError::UnlockKey { why: why.to_owned() };
        let text = rcon_types::text::clean_pasted(text);
        if text.starts_with("SWMKEY-") {
            return Err(refuse("it is a Docker Swarm key"));
        }
        let digits = text.strip_prefix(PREFIX).ok_or_else(|| refuse("it does not begin with `RCKEY-1-`"))?;
        if digits.len() != KEY_WIDTH {
            return Err(refuse(&format!("it has {} characters after `{PREFIX}`, not {KEY_WIDTH}", digits.chars().count())));
        }
        base36::decode(digits).map(Self).ok_or_else(|| refuse("it has characters other than 0-9 and a-z, or is too large"))
    }
}

/// The lock of one node. One process at a time.
pub struct Lock {
    /// Nowhere, for what is never locked.
    directory: Option<PathBuf>,
    inside: Mutex<Inside>,
    /// Held while files are written anew.
    following: Mutex<()>,
}

enum Inside {
    /// There is no lock.
    Off,
    /// Its key is known, and with which one it is sealed on disk, if it is.
    Open { own: Zeroizing<[u8; 32]>, sealed_with: Option<UnlockKey> },
    /// People have to open it.
    Locked { sealed: Vec<u8> },
}

impl Lock {
    /// A lock that is none, for directories outside of any node.
    #[must_use]
    pub const fn none() -> Self {
        Self { directory: None, inside: Mutex::new(Inside::Off), following: Mutex::new(()) }
    }

    /// The lock of an identity directory, as a process finds it.
    ///
    /// # Errors
    /// When its file cannot be read, or is none.
    pub(crate) fn open(directory: &Path) -> Result<Self, IdentityError> {
        let inside = match atomic_file::read_bytes(&directory.join(LOCK))? {
            None => Inside::Off,
            Some(bytes) => match (bytes.strip_prefix(OPEN), bytes.starts_with(SEALED)) {
                (Some(own), _) if own.len() == 32 => {
                    let mut key = Zeroizing::new([0; 32]);
                    key.copy_from_slice(own);
                    Inside::Open { own: key, sealed_with: None }
                }
                (None, true) => Inside::Locked { sealed: bytes.to_vec() },
                _ => return Err(damaged(&directory.join(LOCK), "it is not a lock file")),
            },
        };
        Ok(Self { directory: Some(directory.to_owned()), inside: Mutex::new(inside), following: Mutex::new(()) })
    }

    /// Whether people have to unlock this node before it can be a manager again.
    #[must_use]
    pub fn is_locked(&self) -> bool {
        matches!(*self.inside.locked(), Inside::Locked { .. })
    }

    /// Whether there is a lock at all, open or not.
    #[must_use]
    pub fn exists(&self) -> bool {
        !matches!(*self.inside.locked(), Inside::Off)
    }

    /// Opens the lock.
    ///
    /// # Errors
    /// When it is another lock's key.
    pub fn unlock(&self, key: &UnlockKey) -> Result<(), IdentityError> {
        let mut inside = self.inside.locked();
        let Inside::Locked { sealed } = &*inside else { return Ok(()) };
        let opened = open_with(&key.0, LOCK, sealed).filter(|own| own.len() == 32).ok_or(IdentityError::WrongUnlockKey)?;
        let mut own = Zeroizing::new([0; 32]);
        own.copy_from_slice(&opened);
        *inside = Inside::Open { own, sealed_with: Some(key.clone()) };
        Ok(())
    }

    /// Reads a file that may be sealed; nothing where there is none.
    ///
    /// # Errors
    /// [`IdentityError::Locked`] while people have to open it; when it cannot be read, or is damaged.
    pub fn read(&self, path: &Path) -> Result<Option<Zeroizing<Vec<u8>>>, IdentityError> {
        let Some(bytes) = atomic_file::read_bytes(path)? else { return Ok(None) };
        if !bytes.starts_with(SEALED) {
            return Ok(Some(bytes));
        }
        match &*self.inside.locked() {
            Inside::Locked { .. } => Err(IdentityError::Locked),
            Inside::Off => Err(damaged(path, "it is encrypted, and its lock file is missing")),
            Inside::Open { own, .. } => open_with(own, &name(path), &bytes)
                .map(Some)
                .ok_or_else(|| damaged(path, "it cannot be decrypted: it is corrupt, or was encrypted with another key")),
        }
    }

    /// Writes a file, sealed where there is a lock. Durable when it returns; what was in it before is wiped.
    ///
    /// # Errors
    /// When the lock is not open, there is no randomness, or the file system refuses.
    pub fn write(&self, path: &Path, secret: &[u8]) -> Result<(), IdentityError> {
        let sealed = match &*self.inside.locked() {
            Inside::Off => None,
            Inside::Locked { .. } => return Err(IdentityError::Locked),
            Inside::Open { own, .. } => Some(seal_with(own, &name(path), secret)?),
        };
        atomic_file::replace_and_wipe(path, sealed.as_deref().unwrap_or(secret))
    }

    /// Sees to it that after a restart `key`, or nobody where it is none, has to open `files`. Nothing is written where it is so already.
    /// Returns whether something had to change. Killed anywhere, it is finished by the next call. Blocks.
    ///
    /// # Errors
    /// When the lock is not open, or a file cannot be read or written.
    pub fn follow(&self, key: Option<&UnlockKey>, files: &[PathBuf]) -> Result<bool, IdentityError> {
        let Some(directory) = &self.directory else { return Ok(false) };
        let _following = self.following.locked();
        let path = directory.join(LOCK);
        let (is_off, is_as_wanted) = match &*self.inside.locked() {
            Inside::Locked { .. } => return Err(IdentityError::Locked),
            Inside::Off => (true, key.is_none()),
            Inside::Open { sealed_with, .. } => (false, key.is_some() && sealed_with.as_ref() == key),
        };
        if is_as_wanted && (is_off || self.are_sealed(files)?) {
            return Ok(false);
        }
        if is_off {
            let mut own = Zeroizing::new([0; 32]);
            random("lock", own.as_mut())?;
            self.keep_open(&path, own)?;
        } else if key.is_none() {
            let own = self.own_key()?;
            self.keep_open(&path, own)?;
        }
        match key {
            Some(key) => {
                self.rewrite(files, |secret, path| self.write(path, secret))?;
                let own = self.own_key()?;
                atomic_file::replace_and_wipe(&path, &seal_with(&key.0, LOCK, own.as_ref())?)?;
                *self.inside.locked() = Inside::Open { own, sealed_with: Some(key.clone()) };
            }
            None => {
                self.rewrite(files, |secret, path| atomic_file::replace_and_wipe(path, secret))?;
                atomic_file::remove(&path)?;
                *self.inside.locked() = Inside::Off;
            }
        }
        Ok(true)
    }

    /// The lock goes with the membership that it was of.
    pub(crate) fn forget(&self) {
        *self.inside.locked() = Inside::Off;
    }

    fn own_key(&self) -> Result<Zeroizing<[u8; 32]>, IdentityError> {
        match &*self.inside.locked() {
            Inside::Open { own, .. } => Ok(own.clone()),
            Inside::Off | Inside::Locked { .. } => Err(IdentityError::Locked),
        }
    }

    fn keep_open(&self, path: &Path, own: Zeroizing<[u8; 32]>) -> Result<(), IdentityError> {
        let text = Zeroizing::new([OPEN.as_slice(), own.as_ref()].concat());
        atomic_file::replace_and_wipe(path, &text)?;
        *self.inside.locked() = Inside::Open { own, sealed_with: None };
        Ok(())
    }

    fn are_sealed(&self, files: &[PathBuf]) -> Result<bool, IdentityError> {
        for path in files {
            if atomic_file::read_bytes(path)?.is_some_and(|bytes| !bytes.starts_with(SEALED)) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn rewrite(&self, files: &[PathBuf], write: impl Fn(&[u8], &Path) -> Result<(), IdentityError>) -> Result<(), IdentityError> {
        for path in files {
            if let Some(secret) = self.read(path)? {
                write(&secret, path)?;
            }
        }
        Ok(())
    }
}

impl Default for Lock {
    fn default() -> Self {
        Self::none()
    }
}

impl fmt::Debug for Lock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let inside = match &*self.inside.locked() {
            Inside::Off => "off",
            Inside::Open { .. } => "open",
            Inside::Locked { .. } => "locked",
        };
        f.debug_tuple("Lock").field(&inside).finish()
    }
}

/// A file's own name goes into its seal, so that none can be put in another's place.
fn name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

fn damaged(path: &Path, why: &str) -> IdentityError {
    let source = IdentityError::File { action: "open", path: path.to_owned(), source: io::Error::new(io::ErrorKind::InvalidData, why) };
    IdentityError::Damaged { path: path.to_owned(), source: Box::new(source) }
}

fn random(what: &'static str, bytes: &mut [u8]) -> Result<(), IdentityError> {
    getrandom::fill(bytes).map_err(|source| IdentityError::Random { what, source })
}

/// `magic ‖ nonce ‖ ciphertext ‖ tag`, of a text that is named by `what`.
pub fn seal_with(key: &[u8; 32], what: &str, text: &[u8]) -> Result<Vec<u8>, IdentityError> {
    let mut nonce = [0; NONCE_LENGTH];
    random("nonce", &mut nonce)?;
    let begin = SEALED.len() + NONCE_LENGTH;
    // Of its final size from the start: a vector that moves leaves a copy behind.
    let mut sealed = Vec::with_capacity(begin + text.len() + TAG_LENGTH);
    sealed.extend_from_slice(SEALED);
    sealed.extend_from_slice(&nonce);
    sealed.extend_from_slice(text);
    let cipher = XChaCha20Poly1305::new(key.into());
    let tag = cipher.encrypt_inout_detached(&XNonce::from(nonce), what.as_bytes(), (&mut sealed[begin..]).into());
    let tag = tag.map_err(|_| IdentityError::UnlockKey { why: "the data to encrypt is too large".to_owned() })?;
    sealed.extend_from_slice(tag.as_ref());
    Ok(sealed)
}

/// The text again; nothing where the key is another, or the seal is broken.
#[must_use]
pub fn open_with(key: &[u8; 32], what: &str, sealed: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let (nonce, rest) = sealed.strip_prefix(SEALED)?.split_first_chunk::<NONCE_LENGTH>()?;
    let (ciphertext, tag) = rest.split_last_chunk::<TAG_LENGTH>()?;
    let mut text = Zeroizing::new(ciphertext.to_vec());
    let cipher = XChaCha20Poly1305::new(key.into());
    let opened = cipher.decrypt_inout_detached(&XNonce::from(*nonce), what.as_bytes(), text.as_mut_slice().into(), &Tag::from(*tag));
    opened.is_ok().then_some(text)
}

/// Whether bytes are such a text.
#[must_use]
pub fn is_sealed(bytes: &[u8]) -> bool {
    bytes.starts_with(SEALED)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    struct Node {
        directory: tempfile::TempDir,
        files: Vec<PathBuf>,
    }

    impl Node {
        fn new() -> Self {
            let directory = tempfile::tempdir().unwrap();
            let files: Vec<PathBuf> = ["node.key", "seal.key"].map(|name| directory.path().join(name)).to_vec();
            for path in &files {
                fs::write(path, name(path)).unwrap();
            }
            Self { directory, files }
        }

        /// As the next process finds it.
        fn restart(&self) -> Lock {
            Lock::open(self.directory.path()).unwrap()
        }

        fn reads(&self, lock: &Lock) -> bool {
            self.files.iter().all(|path| lock.read(path).is_ok_and(|text| text.unwrap()[..] == *name(path).as_bytes()))
        }

        fn on_disk(&self) -> Vec<u8> {
            self.files.iter().flat_map(|path| fs::read(path).unwrap()).collect()
        }
    }

    #[test]
    fn only_the_unlock_key_opens_a_locked_node_and_a_rotated_one_takes_its_place() {
        let node = Node::new();
        let (first, second) = (UnlockKey::generate().unwrap(), UnlockKey::generate().unwrap());
        let lock = node.restart();
        assert!(lock.follow(Some(&first), &node.files).unwrap() && !lock.follow(Some(&first), &node.files).unwrap());
        assert!(node.reads(&lock), "who is open stays so");
        assert!(!node.on_disk().windows(8).any(|bytes| bytes == b"node.key" || bytes == b"seal.key"));

        let lock = node.restart();
        assert!(lock.is_locked() && matches!(lock.read(&node.files[0]), Err(IdentityError::Locked)));
        assert!(matches!(lock.follow(None, &node.files), Err(IdentityError::Locked)), "who cannot open it cannot take it away");
        assert!(matches!(lock.unlock(&second), Err(IdentityError::WrongUnlockKey)) && lock.is_locked());
        lock.unlock(&first).unwrap();
        assert!(node.reads(&lock));

        assert!(lock.follow(Some(&second), &node.files).unwrap());
        let lock = node.restart();
        assert!(lock.unlock(&first).is_err());
        lock.unlock(&second).unwrap();
        assert!(lock.follow(None, &node.files).unwrap());
        assert!(node.reads(&node.restart()) && node.on_disk() == b"node.keyseal.key");
    }

    #[test]
    fn a_crash_in_the_middle_leaves_nothing_that_nobody_can_open() {
        let node = Node::new();
        let key = UnlockKey::generate().unwrap();
        // The second file cannot be written, as after a kill between the two.
        let broken = [node.files[0].clone(), node.directory.path().to_owned()];
        assert!(node.restart().follow(Some(&key), &broken).is_err());
        let lock = node.restart();
        assert!(!lock.is_locked() && node.reads(&lock));
        lock.follow(Some(&key), &node.files).unwrap();
        let lock = node.restart();
        lock.unlock(&key).unwrap();
        assert!(lock.follow(None, &broken).is_err());
        assert!(node.reads(&node.restart()), "nobody keeps a key that was given up");
    }

    #[test]
    fn sealed_files_do_not_change_places_and_no_flipped_bit_goes_unseen() {
        let node = Node::new();
        let lock = node.restart();
        lock.follow(Some(&UnlockKey::generate().unwrap()), &node.files).unwrap();
        let sealed = fs::read(&node.files[0]).unwrap();
        fs::write(&node.files[1], &sealed).unwrap();
        assert!(matches!(lock.read(&node.files[1]), Err(IdentityError::Damaged { .. })));
        for at in 64..sealed.len() * 8 {
            let mut forged = sealed.clone();
            forged[at / 8] ^= 1 << (at % 8);
            fs::write(&node.files[0], forged).unwrap();
            assert!(lock.read(&node.files[0]).is_err(), "bit {at}");
        }
    }

    #[test]
    fn a_key_survives_paper_and_shows_itself_only_when_asked() {
        let key = UnlockKey::generate().unwrap();
        assert!(format!(" {}\n", key.reveal()).parse::<UnlockKey>().unwrap() == key);
        assert!(!format!("{key:?}").contains(&key.reveal()[8..]));
        for (text, expected) in [("", "does not begin"), ("SWMKEY-1-abc", "Docker Swarm"), (&key.reveal()[..30], "22 characters")] {
            let error = text.parse::<UnlockKey>().unwrap_err().to_string();
            assert!(error.contains(expected) && (text.is_empty() || !error.contains(text)), "{error}");
        }
    }
}
