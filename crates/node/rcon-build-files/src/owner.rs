//! The value of `--chown`.
//!
//! It differs from the user of a process, as in BuildKit: a number is never looked up and is also the default group, and an unknown name
//! is no error.

use rcon_oci::user::{resolve_group, resolve_user};

use crate::Error;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Owner {
    pub uid: u32,
    pub gid: u32,
}

impl Owner {
    /// Resolves `USER[:GROUP]`. `read` gives the text of a file of the image.
    pub fn resolve(text: &str, read: impl Fn(&[u8]) -> Result<String, Error>, warnings: &mut Vec<String>) -> Result<Self, Error> {
        let (user, group) = text.split_once(':').map_or((text, None), |(user, group)| (user, Some(group)));
        let mut owner = Self::default();
        match number(user) {
            Some(id) => owner = Self { uid: id, gid: id },
            None => match resolve_user(user, &read(b"etc/passwd")?, "") {
                Ok(found) => owner = Self { uid: found.user.uid, gid: found.user.gid },
                Err(_) => warnings.push(format!("there is no user {user:?} in the image's /etc/passwd, so the files belong to root")),
            },
        }
        let Some(group) = group else { return Ok(owner) };
        match number(group) {
            Some(id) => owner.gid = id,
            None => match resolve_group(group, &read(b"etc/group")?) {
                Ok(id) => owner.gid = id,
                Err(_) => {
                    warnings.push(format!("there is no group {group:?} in the image's /etc/group, so the files get group {}", owner.gid))
                }
            },
        }
        Ok(owner)
    }
}

fn number(text: &str) -> Option<u32> {
    // chown(2) takes the largest number to mean "unchanged".
    if matches!(text, "" | "root") { Some(0) } else { text.parse().ok().filter(|id| *id != u32::MAX) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owners_resolve_as_in_buildkit_and_an_unknown_name_is_warned_of() {
        let read = |path: &[u8]| Ok(if path == b"etc/passwd" { "root:x:5:5::/:\napp:x:7:8::/:" } else { "staff:x:50:" }.to_owned());
        for (text, uid, gid, warned) in [
            ("app", 7, 8, 0),
            ("7", 7, 7, 0),
            ("app:staff", 7, 50, 0),
            ("app:", 7, 0, 0),
            (":4", 0, 4, 0),
            ("root", 0, 0, 0),
            ("app:none", 7, 8, 1),
            ("none:none", 0, 0, 2),
            ("-1:5", 0, 5, 1),
        ] {
            let mut warnings = Vec::new();
            assert_eq!((Owner::resolve(text, read, &mut warnings).unwrap(), warnings.len()), (Owner { uid, gid }, warned), "{text}");
        }
    }
}
