//! The file name of a backup, `TIME_CLUSTER_EPOCH_REVISION_REASON.age`, and the retention that a node decides from names alone.

use std::{fmt, str::FromStr};

use rcon_types::Failure;
use time::{OffsetDateTime, PrimitiveDateTime, format_description::BorrowedFormatItem, macros::format_description};

use crate::invalid;

/// The backups of one cluster that a node keeps.
const KEPT: usize = 5;
const MAX_NAME_BYTES: usize = 128;
/// Without colons, which `scp` and some file systems do not take.
const TIME: &[BorrowedFormatItem<'_>] = format_description!("[year]-[month]-[day]T[hour][minute][second]Z");

/// Why a backup was made.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// The cluster has changed, or a copy was missing.
    Change,
    /// An operator or an upgrade asked for it.
    Requested,
    /// Twelve hours have passed.
    Scheduled,
}

impl Reason {
    const fn word(self) -> &'static str {
        match self {
            Self::Change => "change",
            Self::Requested => "requested",
            Self::Scheduled => "scheduled",
        }
    }
}

/// Within a cluster, names are ordered by the position in its history, whatever the clocks said.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct BackupName {
    /// The cluster's short id.
    pub cluster: String,
    /// The epoch of the state.
    pub epoch: u64,
    /// The revision of the state.
    pub revision: u64,
    /// Seconds since 1970, by the leader's clock.
    pub created_s: u32,
    /// Decides how long it is kept.
    pub reason: Reason,
}

impl fmt::Display for BackupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let created = OffsetDateTime::UNIX_EPOCH + time::Duration::seconds(self.created_s.into());
        let created = created.format(TIME).map_err(|_| fmt::Error)?;
        write!(f, "{created}_{}_{}_{}_{}.age", self.cluster, self.epoch, self.revision, self.reason.word())
    }
}

impl FromStr for BackupName {
    type Err = Failure;

    fn from_str(text: &str) -> Result<Self, Failure> {
        parse(text).filter(|name| name.to_string() == text).ok_or_else(|| {
            invalid("this is not the name of an automatic backup").hint("`rconctl swarm backup --list` on a node lists its backups")
        })
    }
}

fn parse(text: &str) -> Option<BackupName> {
    let parts: Vec<&str> = text.strip_suffix(".age").filter(|_| text.len() <= MAX_NAME_BYTES)?.split('_').collect();
    let [created, cluster, epoch, revision, reason] = parts[..] else { return None };
    Some(BackupName {
        cluster: cluster.bytes().all(|byte| byte.is_ascii_alphanumeric()).then(|| cluster.to_owned())?,
        epoch: epoch.parse().ok()?,
        revision: revision.parse().ok()?,
        created_s: PrimitiveDateTime::parse(created, TIME).ok()?.assume_utc().unix_timestamp().try_into().ok()?,
        reason: [Reason::Change, Reason::Requested, Reason::Scheduled].into_iter().find(|known| known.word() == reason)?,
    })
}

/// The backups to delete once `new` is stored. Those of changes go first, then all requested ones but the last, so that a busy hour does
/// not displace yesterday's. The last of an earlier epoch counts as scheduled, because the restore may have taken an older one by mistake.
/// Another cluster's are never deleted: they may be all that is left of it.
#[must_use]
pub fn expired(mut stored: Vec<BackupName>, new: &BackupName) -> Vec<BackupName> {
    stored.retain(|name| name.cluster == new.cluster && name != new);
    let last_requested = stored.iter().chain([new]).filter(|name| name.reason == Reason::Requested).max().cloned();
    stored.sort();
    let lasts = stored.chunk_by(|a, b| a.epoch == b.epoch).filter_map(<[_]>::last).filter(|name| name.epoch < new.epoch);
    let lasting: Vec<BackupName> = lasts.cloned().chain(last_requested).collect();
    stored.sort_by_key(|name| if lasting.contains(name) { Reason::Scheduled } else { name.reason });
    stored.truncate(stored.len().saturating_sub(KEPT - 1));
    stored
}

#[cfg(test)]
mod tests {
    use super::{Reason::*, *};

    fn name(revision: u64, reason: Reason) -> BackupName {
        BackupName { cluster: "abc".to_owned(), epoch: 1, revision, created_s: 86_400, reason }
    }

    #[test]
    fn a_backup_has_one_name_and_it_is_no_path() {
        let text = "1970-01-02T000000Z_abc_1_7_scheduled.age";
        assert_eq!(text.parse::<BackupName>().unwrap(), name(7, Scheduled));
        for wrong in [text.replace("abc", "/../a"), text.replace("_7", "_07"), format!("{text}.new"), format!("../{text}")] {
            assert!(wrong.parse::<BackupName>().is_err(), "{wrong}");
        }
        assert!(BackupName { epoch: 2, created_s: 0, ..name(1, Change) } > name(7, Scheduled));
    }

    #[test]
    fn five_backups_are_kept_and_changes_do_not_displace_the_others() {
        let kept = |reasons: &[Reason]| {
            let mut stored = vec![BackupName { cluster: "other".to_owned(), ..name(0, Change) }];
            for (revision, reason) in (1..).zip(reasons) {
                stored.push(name(revision, *reason));
                let gone = expired(stored.clone(), &name(revision, *reason));
                stored.retain(|name| !gone.contains(name));
            }
            stored.iter().map(|name| name.revision).collect::<Vec<_>>()
        };
        assert_eq!(kept(&[Requested, Scheduled, Scheduled, Scheduled, Scheduled, Scheduled, Scheduled]), [0, 3, 4, 5, 6, 7]);
        assert_eq!(kept(&[Scheduled, Change, Scheduled, Change, Change, Change, Change]), [0, 1, 3, 5, 6, 7]);
        assert_eq!(kept(&[Scheduled, Scheduled, Scheduled, Scheduled, Requested, Requested, Change, Change]), [0, 2, 3, 4, 6, 8]);
    }

    #[test]
    fn the_backups_of_a_restored_cluster_do_not_displace_the_last_one_from_before() {
        let mut stored: Vec<_> = (1..=4).map(|revision| name(revision, Scheduled)).chain([name(5, Change)]).collect();
        for revision in 1..10 {
            let new = BackupName { epoch: 2, ..name(revision, Change) };
            let gone = expired(stored.clone(), &new);
            stored.retain(|name| !gone.contains(name));
            stored.push(new);
            assert!(stored.len() == KEPT && stored.contains(&name(5, Change)), "{stored:?}");
        }
    }
}
