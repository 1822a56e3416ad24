//! The labels that choose how a service's data is backed up.

use std::collections::BTreeMap;

use rcon_proto::repository::{BACKUP_COMMAND_LABEL, BACKUP_LABEL};
use rcon_types::Failure;

use crate::invalid;

/// Where the slots that share a volume disagree, the greatest counts.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Choice {
    /// No backups are wanted.
    Off,
    /// There is no label.
    Missing,
    /// The containers are paused while the files are read.
    Pause,
    /// The output of this command is stored.
    Command(Vec<String>),
}

impl Choice {
    /// Reads the labels of a service, or of a mount's volume.
    pub fn of(labels: &BTreeMap<String, String>) -> Result<Self, Failure> {
        let words = match (labels.get(BACKUP_LABEL).map(String::as_str), labels.get(BACKUP_COMMAND_LABEL).map(|text| text.trim())) {
            (None, None) => return Ok(Self::Missing),
            (Some("off"), None) => return Ok(Self::Off),
            (Some("pause"), None) => return Ok(Self::Pause),
            (Some(_), _) => return Err(invalid(format!("{BACKUP_LABEL} must be pause or off, or absent beside {BACKUP_COMMAND_LABEL}"))),
            (None, Some(text)) if text.is_empty() || (text.starts_with('[') && text.ends_with(']')) => serde_json::from_str(text).ok(),
            (None, Some(text)) => Some(["/bin/sh", "-c", text].map(str::to_owned).to_vec()),
        };
        let words = words.filter(|words: &Vec<String>| words.first().is_some_and(|program| !program.is_empty()));
        words.map(Self::Command).ok_or_else(|| invalid(format!("{BACKUP_COMMAND_LABEL} must be a shell command or a JSON array of words")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choice(labels: &[(&str, &str)]) -> Option<Choice> {
        Choice::of(&labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()).ok()
    }

    #[test]
    fn a_command_is_an_array_or_text_for_the_shell() {
        let command = |words: &[&str]| Some(Choice::Command(words.iter().map(|word| (*word).to_owned()).collect()));
        assert_eq!(choice(&[(BACKUP_COMMAND_LABEL, r#"["pg_dumpall", "-c"]"#)]), command(&["pg_dumpall", "-c"]));
        assert_eq!(choice(&[(BACKUP_COMMAND_LABEL, "[ -f a ] && cat a")]), command(&["/bin/sh", "-c", "[ -f a ] && cat a"]));
        for wrong in ["", " ", "[]", r#"[""]"#, "[1]", "['cat', 'a']"] {
            assert_eq!(choice(&[(BACKUP_COMMAND_LABEL, wrong)]), None, "{wrong}");
        }
    }

    #[test]
    fn the_label_is_pause_or_off_and_excludes_a_command() {
        assert_eq!(choice(&[]), Some(Choice::Missing));
        assert_eq!(["pause", "off", "on"].map(|word| choice(&[(BACKUP_LABEL, word)])), [Some(Choice::Pause), Some(Choice::Off), None]);
        assert_eq!(choice(&[(BACKUP_LABEL, "pause"), (BACKUP_COMMAND_LABEL, "cat a")]), None);
    }
}
