//! Turns automatic backups on for a cluster that never had them, and makes one before an upgrade.

use rcon_provision::{Action, Host, Plan};
use rcon_rules::text::id_text;
use rcon_types::{Failure, id::ClusterKind};

use super::{
    limits,
    progress::Progress,
    survey::{Managers, retry},
};
use crate::{
    endpoint::contexts,
    output::{line, warnings},
    report::{Report, invalid},
    verb::swarm::automatic_backups::{cluster, is_unconfigured, key_file, request},
};

/// Makes a backup if the plan replaces the daemon of a member, and backups are on.
pub async fn before_upgrade(managers: &Managers<'_>, plan: &Plan, hosts: &[Host], progress: &Progress) -> Result<(), Failure> {
    let of_members = plan.stages.iter().flatten().filter(|(at, _)| hosts[*at].member.is_some());
    let upgrades = of_members.flat_map(|(_, actions)| actions).any(|action| matches!(action, Action::Install { .. }));
    // The run that began a half-done upgrade has made one.
    if plan.is_partial || plan.is_half_upgraded || !upgrades || managers.ask(cluster).await?.backups.is_none() {
        return Ok(());
    }
    let hint = "correct that and run the command again, or turn backups off with `rconctl swarm update --backup-key ''` on a manager";
    let status = managers.ask(async |agent| request(agent, None).await).await.map_err(|failure| failure.hint(hint))?;
    if !status.error.is_empty() {
        progress.note(&status.error);
    }
    Ok(())
}

/// Whether [`turn_on`] would change the cluster as it is now.
pub async fn would_turn_on(managers: &Managers<'_>) -> bool {
    managers.ask(cluster).await.is_ok_and(|known| is_unconfigured(&known))
}

/// Creates a key beside the contexts, and waits for the first backup. An operator's earlier choice stays.
pub async fn turn_on(managers: &Managers<'_>) -> Result<(), Report> {
    let known = retry(limits::ELECTION, async || managers.ask(cluster).await).await?;
    if known.backup_status.is_some() {
        return Ok(());
    }
    let directory = contexts::directory().ok_or_else(|| invalid("there is no home directory for the backup key: set RCON_CONFIG"))?;
    let path = directory.join(format!("backup-{}.key", id_text::<ClusterKind>(&known.id)));
    key_file::create_if_missing(&path)?;
    let keys = key_file::for_managers(&path)?;
    line(key_file::advice(&path))?;
    let status = managers.ask(async |agent| request(agent, Some(keys.clone())).await).await?;
    if !status.error.is_empty() {
        warnings(&[status.error]);
    }
    Ok(())
}
