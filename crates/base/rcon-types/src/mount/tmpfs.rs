//! `--tmpfs PATH[:OPTIONS]`.

use super::{Mount, MountError, MountSource, TmpfsMount, clean_target};
use crate::ByteSize;

/// What every tmpfs has unless the opposite is asked for; Docker's.
const DEFAULTS: [&str; 3] = ["noexec", "nosuid", "nodev"];

/// Pairs of flags (mount(8)) of which the later one counts.
const FLAGS: [(&str, &str); 10] = [
    ("noexec", "exec"),
    ("nosuid", "suid"),
    ("nodev", "dev"),
    ("ro", "rw"),
    ("sync", "async"),
    ("dirsync", "nodirsync"),
    ("noatime", "atime"),
    ("nodiratime", "diratime"),
    ("relatime", "norelatime"),
    ("strictatime", "nostrictatime"),
];

/// Options with a value (tmpfs(5)).
const VALUES: [&str; 6] = ["size", "mode", "uid", "gid", "nr_inodes", "nr_blocks"];

impl Mount {
    /// The mount that `--tmpfs` asks for.
    ///
    /// # Errors
    /// When the path or an option is none.
    pub fn from_tmpfs_flag(text: &str) -> Result<Self, MountError> {
        let (target, options) = text.split_once(':').unwrap_or((text, ""));
        let asked = options.split(',').filter(|option| !option.is_empty());
        let options = tmpfs_options(asked.map(str::to_owned))?;
        let read_only = options.iter().any(|option| option == "ro");
        Ok(Self { target: clean_target(target)?, read_only, source: MountSource::Tmpfs(TmpfsMount { options }) })
    }
}

/// The defaults with what was asked for over them; each option once, sizes in bytes.
pub(super) fn tmpfs_options(asked: impl Iterator<Item = String>) -> Result<Vec<String>, MountError> {
    let mut options: Vec<String> = DEFAULTS.iter().map(|option| (*option).to_owned()).collect();
    for option in asked.filter(|option| option != "defaults") {
        let option = checked(&option).ok_or(MountError::Tmpfs(option))?;
        options.retain(|known| !replaces(&option, known));
        options.push(option);
    }
    Ok(options)
}

fn checked(option: &str) -> Option<String> {
    match option.split_once('=') {
        None => FLAGS.iter().any(|(flag, opposite)| option == *flag || option == *opposite).then(|| option.to_owned()),
        Some(("size", value)) if value.ends_with('%') => {
            value[..value.len() - 1].parse::<u8>().ok().filter(|percent| (1..=100).contains(percent)).map(|_| option.to_owned())
        }
        Some(("size", value)) => value.parse::<ByteSize>().ok().map(|size| format!("size={}", size.0)),
        Some(("mode", value)) => u32::from_str_radix(value, 8).ok().filter(|mode| *mode <= 0o7777).map(|_| option.to_owned()),
        Some((key @ ("uid" | "gid"), value)) => value.parse::<u32>().ok().map(|id| format!("{key}={id}")),
        Some((key, value)) => (VALUES.contains(&key) && value.parse::<ByteSize>().is_ok()).then(|| option.to_owned()),
    }
}

/// Whether a later option makes an earlier one void.
fn replaces(later: &str, earlier: &str) -> bool {
    let key = |option: &str| option.split_once('=').map(|(key, _)| key.to_owned());
    let same_key = key(later).is_some() && key(later) == key(earlier);
    let same_flag = FLAGS.iter().any(|(flag, opposite)| [*flag, *opposite].contains(&later) && [*flag, *opposite].contains(&earlier));
    same_key || same_flag
}
