//! The operator's private key, in the file format of `age-keygen`.

use age::{secrecy::ExposeSecret, x25519::Identity};
use hmac::{Hmac, KeyInit, Mac};
use rcon_proto::v1;
use rcon_types::{Failure, text::clean_pasted};
use sha2::Sha256;
use zeroize::Zeroizing;

use crate::invalid;

/// An age X25519 identity. Only `rconctl` ever holds one.
pub struct PrivateKey(pub(crate) Identity);

impl PrivateKey {
    /// A new random key.
    #[must_use]
    pub fn generate() -> Self {
        Self(Identity::generate())
    }

    /// The keys in a file, one on each line; at least one. An error never quotes the file.
    pub fn parse_file(text: &str) -> Result<Vec<Self>, Failure> {
        let lines = text.lines().map(|line| clean_pasted(line.split('#').next().unwrap_or_default()));
        let parse = |(line, number): (&str, usize)| {
            let line = Zeroizing::new(line.to_ascii_uppercase());
            line.parse().map(Self).map_err(|_| invalid(format!("line {number} {}", why_no_key(&line))))
        };
        let keys: Vec<Self> = lines.zip(1..).filter(|(line, _)| !line.is_empty()).map(parse).collect::<Result<_, _>>()?;
        if keys.is_empty() { Err(invalid("it has no line with a key of the form AGE-SECRET-KEY-1…")) } else { Ok(keys) }
    }

    /// The contents of its file.
    #[must_use]
    pub fn to_file(&self) -> Zeroizing<String> {
        Zeroizing::new(format!("# public key: {}\n{}\n", self.0.to_public(), self.0.to_string().expose_secret()))
    }

    /// What managers need to write backups. The authentication key is derived, so that the operator has only one line to keep.
    #[must_use]
    pub fn for_managers(&self) -> v1::BackupKeys {
        let derived = hmac_sha256(self.0.to_string().expose_secret().as_bytes(), b"rcon backup authentication v1").finalize();
        v1::BackupKeys { recipient: self.0.to_public().to_string(), authentication_key: derived.into_bytes().to_vec().into() }
    }
}

pub(crate) fn hmac_sha256(key: &[u8], message: &[u8]) -> Hmac<Sha256> {
    <Hmac<Sha256> as KeyInit>::new_from_slice(key).expect("HMAC takes keys of any length").chain_update(message)
}

fn why_no_key(line: &str) -> &'static str {
    let known = [
        ("AGE-SECRET-KEY-1", "has a key that is incomplete or mistyped"),
        ("AGE1", "has a public key, but the private one is needed: AGE-SECRET-KEY-1…"),
        ("RCKEY-", "has an unlock key or the key of a manual backup, not one of the form AGE-SECRET-KEY-1…"),
        ("-----BEGIN AGE", "begins an encrypted file: decrypt it with `age -d` first"),
    ];
    known.into_iter().find(|(start, _)| line.starts_with(start)).map_or("is not a key of the form AGE-SECRET-KEY-1…", |(_, why)| why)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_key_is_read_as_people_save_it_and_never_quoted() {
        let key = PrivateKey::generate();
        let file = key.to_file();
        let line = file.lines().nth(1).unwrap();
        for text in [file.replace('\n', "\r\n"), format!("\n “{line}” # shop"), line.to_lowercase()] {
            assert_eq!(PrivateKey::parse_file(&text).unwrap()[0].for_managers(), key.for_managers());
        }
        let public = key.for_managers().recipient;
        for (text, why) in [(&line[..70], "mistyped"), (public.as_str(), "public key"), ("# empty", "no line"), ("\nhunter2", "line 2")] {
            let message = PrivateKey::parse_file(text).err().unwrap().message;
            assert!(message.contains(why) && !message.contains(text.trim()), "{message}");
        }
    }
}
