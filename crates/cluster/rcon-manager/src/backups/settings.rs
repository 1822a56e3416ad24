//! The part of `swarm update` that concerns backups. Pure.

use rcon_proto::v1;
use rcon_state::State;
use rcon_types::{Failure, FailureKind};

/// Applies the keys and the request for a backup in `asked` to `cluster`.
pub fn update(state: &State, cluster: &mut v1::Cluster, asked: &v1::UpdateClusterRequest, now_ms: u64) -> Result<(), Failure> {
    if asked.backup_keys.is_none() && !asked.request_backup {
        return Ok(());
    }
    let status = cluster.backup_status.get_or_insert_default();
    match &asked.backup_keys {
        Some(keys) if *keys == v1::BackupKeys::default() => (cluster.backups, *status) = Default::default(),
        Some(keys) => {
            rcon_backup::check_keys(keys)?;
            cluster.backups.get_or_insert(v1::BackupSettings { enabled_ms: now_ms, ..Default::default() }).keys = Some(keys.clone());
        }
        None => {}
    }
    match &mut cluster.backups {
        // Unlike a counter, this also rises after backups were off.
        Some(settings) => settings.request = state.revision().0,
        None if asked.request_backup => {
            let failure = Failure::new(FailureKind::FailedPrecondition, "automatic backups are off");
            return Err(failure.hint("`rconctl swarm update --backup-key FILE` turns them on"));
        }
        None => {}
    }
    Ok(())
}

/// The cluster without the keys of its backups.
pub fn redact(mut cluster: v1::Cluster) -> v1::Cluster {
    if let Some(keys) = cluster.backups.as_mut().and_then(|settings| settings.keys.as_mut()) {
        keys.authentication_key.clear();
    }
    cluster.repository = cluster.repository.map(crate::repository::settings::redact);
    cluster
}
