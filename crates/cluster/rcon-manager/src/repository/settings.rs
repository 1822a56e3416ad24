//! The part of `swarm update` that concerns the repository, and what users see of it.

use rcon_planner::backups::DAY_MS;
use rcon_proto::v1::{self, data_task::Task};
use rcon_state::State;
use rcon_types::{Failure, FailureKind};

use crate::shared::Shared;

/// Within the deadline of `UpdateCluster`.
const CONNECT_MS: u64 = 100_000;

/// The cluster's repository.
pub fn stored(state: &State) -> Result<&v1::BackupRepository, Failure> {
    state.cluster().and_then(|cluster| cluster.repository.as_ref()).ok_or_else(not_set)
}

/// Checks the request, and opens or creates the repository that it names, if any.
pub async fn connect(shared: &Shared, asked: Option<&v1::RepositoryUpdate>) -> Result<Option<v1::BackupRepository>, Failure> {
    let Some(asked) = asked else { return Ok(None) };
    if asked.interval_ms.is_some_and(|interval_ms| !(10_000..=7 * DAY_MS).contains(&interval_ms)) {
        return Err(Failure::new(FailureKind::InvalidArgument, "--backup-interval must be between 10s and 168h"));
    }
    if asked.keep_days.is_some_and(|days| !(1..=3650).contains(&days)) {
        return Err(Failure::new(FailureKind::InvalidArgument, "--backup-keep-days must be between 1 and 3650"));
    }
    shared.replica.require_migrated().await?;
    let Some(login) = asked.login.clone().filter(|login| *login != v1::RepositoryLogin::default()) else { return Ok(None) };
    Ok(super::run_within(shared, shared.identity.node_id(), Task::Connect(login), CONNECT_MS).await?.repository)
}

/// The repository after a request. `connected` is what [`connect`] has returned. Pure.
pub fn changed(
    old: Option<v1::BackupRepository>,
    asked: &v1::RepositoryUpdate,
    connected: Option<v1::BackupRepository>,
    now_ms: u64,
) -> Result<Option<v1::BackupRepository>, Failure> {
    let (interval_ms, keep_days) = old.as_ref().map_or((DAY_MS / 24, 30), |old| (old.interval_ms, old.keep_days));
    let (interval_ms, keep_days) = (asked.interval_ms.unwrap_or(interval_ms), asked.keep_days.unwrap_or(keep_days));
    let base = match connected {
        Some(v1::BackupRepository { access, state_key, .. }) => {
            // Setting it again is how an operator ends the wait of a restored cluster.
            let same = old.filter(|old| !old.is_restored && old.access.as_ref().map(|old| &old.id) == access.as_ref().map(|new| &new.id));
            v1::BackupRepository { access, state_key, ..same.unwrap_or(v1::BackupRepository { since_ms: now_ms, ..Default::default() }) }
        }
        None if asked.login.is_some() => return Ok(None),
        None => old.ok_or_else(not_set)?,
    };
    // A shorter wait could miss the original's next backup.
    if base.is_restored && interval_ms < base.interval_ms {
        return Err(may_be_rehearsal());
    }
    Ok(Some(v1::BackupRepository { interval_ms, keep_days, ..base }))
}

pub(super) fn may_be_rehearsal() -> Failure {
    let hint =
        "if the original is gone, confirm that with `rconctl swarm update --backup-repo @FILE`; in a rehearsal, name another repository";
    Failure::new(FailureKind::FailedPrecondition, "this cluster is restored, and the original may still use the repository").hint(hint)
}

/// Without its credentials and keys.
pub fn redact(repository: v1::BackupRepository) -> v1::BackupRepository {
    let location =
        repository.access.and_then(|access| access.location).map(|all| v1::RepositoryLocation { url: all.url, ..Default::default() });
    v1::BackupRepository {
        access: Some(v1::RepositoryAccess { location, ..Default::default() }),
        state_key: Default::default(),
        ..repository
    }
}

fn not_set() -> Failure {
    Failure::new(FailureKind::FailedPrecondition, "no backup repository is set").hint("run `rconctl swarm update --backup-repo @FILE`")
}

#[cfg(test)]
mod tests {
    use rcon_proto::Message;

    use super::*;

    fn connected(id: &str) -> Option<v1::BackupRepository> {
        let secret = || "secret".to_owned();
        let location = v1::RepositoryLocation { url: "s3:host/bucket".into(), user: secret(), secret: secret(), ..Default::default() };
        let access = v1::RepositoryAccess { location: Some(location), id: id.into(), master_key: secret().into() };
        Some(v1::BackupRepository { access: Some(access), state_key: secret().into(), ..Default::default() })
    }

    #[test]
    fn the_same_repository_keeps_its_past_and_another_keeps_only_the_numbers() {
        let login = v1::RepositoryUpdate { login: Some(v1::RepositoryLogin::default()), ..Default::default() };
        let first = changed(None, &login, connected("a"), 5).unwrap().unwrap();
        assert_eq!((first.interval_ms, first.keep_days, first.since_ms), (3_600_000, 30, 5));
        let old = Some(v1::BackupRepository { is_restored: true, checked_ms: 6, keep_days: 7, ..first });
        let running = old.clone().map(|old| v1::BackupRepository { is_restored: false, ..old });
        assert_eq!(changed(running.clone(), &login, connected("a"), 9).unwrap(), running);
        let confirmed = changed(old.clone(), &login, connected("a"), 9).unwrap().unwrap();
        assert_eq!((confirmed.is_restored, confirmed.keep_days), (false, 7));
        let shorter = v1::RepositoryUpdate { interval_ms: Some(10_000), ..Default::default() };
        assert_eq!(changed(old.clone(), &shorter, None, 9), Err(may_be_rehearsal()));
        let other = changed(old.clone(), &login, connected("b"), 9).unwrap().unwrap();
        assert_eq!((other.since_ms, other.is_restored, other.checked_ms, other.keep_days), (9, false, 0, 7));
        assert_eq!(changed(old, &login, None, 9).unwrap(), None);
    }

    #[test]
    fn an_interval_needs_a_repository() {
        let asked = v1::RepositoryUpdate { interval_ms: Some(60_000), ..Default::default() };
        assert_eq!(changed(None, &asked, None, 9), Err(not_set()));
        assert_eq!(changed(connected("a"), &asked, None, 9).unwrap().unwrap().interval_ms, 60_000);
    }

    #[test]
    fn only_the_url_leaves_the_managers() {
        let shown = String::from_utf8_lossy(&redact(connected("a").unwrap()).encode_to_vec()).into_owned();
        assert!(shown.contains("s3:host/bucket") && !shown.contains("secret"), "{shown}");
    }
}
