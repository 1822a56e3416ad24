//! Finds the newest backup on the surviving nodes. Nothing that a node says is trusted before the backup is authenticated, and an older
//! backup is never taken in place of a bad one unless the operator names it.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use rcon_backup::{BackupName, PrivateKey};
use rcon_proto::{backups, v1};
use rcon_rpc::v1::backups_client::BackupsClient;
use rcon_types::{Failure, FailureKind};
use tokio::time::timeout;

use crate::{
    connect::{Agent, answer},
    endpoint::Endpoint,
    output::warnings,
    report::{Report, invalid},
};

const CHUNK_DEADLINE: Duration = Duration::from_secs(60);

/// The backups that a daemon stores, the oldest first.
pub async fn list(agent: &Agent) -> Result<BTreeSet<BackupName>, Report> {
    let names = answer(BackupsClient::new(agent.channel()).list(v1::ListBackupsRequest {})).await?.names;
    Ok(names.iter().filter_map(|name| name.parse().ok()).collect())
}

/// The backup called `wanted`, or else the newest, of the daemon `own` and those at `hosts`, decrypted.
pub async fn fetch(own: &Agent, hosts: &[String], wanted: Option<&str>, keys: &[PrivateKey]) -> Result<(BackupName, Vec<u8>), Report> {
    let hint = "repeat --from for each host; `rconctl swarm backup --list` on a node shows the names of backups";
    let parse = |name: &str| name.parse().map_err(|failure: Failure| failure.during(format!("could not restore `{name}`")).hint(hint));
    let wanted: Option<BackupName> = wanted.map(parse).transpose()?;
    let mut sources = vec![("the restoring host", own.clone(), list(own).await?)];
    for host in hosts {
        let agent = Agent::new(&Endpoint::parse(&if host.contains('/') { host.clone() } else { format!("ssh://{host}") })?);
        // The restoring host is newly installed, and may have a later release than the survivors.
        let agent = agent.for_any_format();
        let names =
            list(&agent).await.map_err(|report| report.failure().clone().during(format!("could not list the backups of {host}")))?;
        sources.push((host.as_str(), agent, names));
    }
    let all: BTreeSet<&BackupName> = sources.iter().flat_map(|(_, _, names)| names).collect();
    let holders = |name: &BackupName| Vec::from_iter(sources.iter().filter(|source| source.2.contains(name)).map(|source| source.0));
    let name = choose(&all, wanted.as_ref(), |name| holders(name).join(", "))?;
    let mut causes = Vec::new();
    for (host, agent, _) in sources.iter().filter(|(_, _, names)| names.contains(name)) {
        match Box::pin(download(agent, name, keys)).await {
            Ok(backup) => {
                warnings(&causes);
                return Ok((name.clone(), backup));
            }
            Err(report) => causes.push(format!("the copy on {host} cannot be used: {}", report.summary())),
        }
    }
    let hint = match all.iter().rfind(|other| other.cluster == name.cluster && **other < name) {
        Some(earlier) => format!("try another key or node, or restore the backup before it by adding its name: {earlier}"),
        None => "try another key or node".to_owned(),
    };
    Err(Failure { causes, ..Failure::new(FailureKind::InvalidArgument, format!("could not restore {name}")) }.hint(hint).into())
}

/// `holders` names the hosts that have a backup.
fn choose<'a>(
    all: &BTreeSet<&'a BackupName>,
    wanted: Option<&BackupName>,
    holders: impl Fn(&BackupName) -> String,
) -> Result<&'a BackupName, Failure> {
    let matching = all.iter().copied().filter(|name| wanted.is_none_or(|wanted| wanted == *name));
    let newest: BTreeMap<&str, &'a BackupName> = matching.map(|name| (name.cluster.as_str(), name)).collect();
    if newest.len() > 1 {
        let names: Vec<String> = newest.values().map(|name| format!("{name} (on {})", holders(name))).collect();
        let failure = Failure::new(FailureKind::InvalidArgument, "these hosts have backups of several clusters");
        return Err(failure.hint(format!("add the name of the one to restore, as the last argument: {}", names.join(" or "))));
    }
    let last = newest.into_values().next().ok_or_else(|| {
        let what = if wanted.is_some() { "that backup" } else { "an automatic backup" };
        Failure::new(FailureKind::NotFound, format!("none of these hosts has {what}")).hint("give --from HOST for each surviving node")
    })?;
    // Two restores from one epoch begin two histories with the same epoch, and the abandoned one may have got further.
    let later = all.iter().filter(|name| wanted.is_none() && name.created_s > last.created_s).max_by_key(|name| name.created_s);
    let Some(later) = later else { return Ok(last) };
    let why = "it is unclear which backup is the newest: the cluster was restored to an earlier state, or a manager's clock was wrong";
    let hint = format!("add the name of the one to restore: {later} has the latest time, and {last} the most changes");
    Err(Failure::new(FailureKind::InvalidArgument, why).hint(hint))
}

async fn download(agent: &Agent, name: &BackupName, keys: &[PrivateKey]) -> Result<Vec<u8>, Report> {
    let mut chunks = answer(BackupsClient::new(agent.channel()).read(v1::ReadBackupRequest { name: name.to_string() })).await?;
    let stalled = |_| Failure::new(FailureKind::DeadlineExceeded, "the transfer has stalled");
    let mut file = Vec::new();
    while backups::append(&mut file, timeout(CHUNK_DEADLINE, chunks.message()).await.map_err(stalled)??)?.is_none() {}
    let (authentic, backup) = rcon_backup::decrypt(keys, &file)?;
    let authentic = authentic.ok_or_else(|| invalid("it was renamed, and is really a file of `swarm backup`"))?;
    if authentic == *name { Ok(backup) } else { Err(invalid(format!("it was renamed, and is really {authentic}"))) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choose<'a>(all: &BTreeSet<&'a BackupName>, wanted: Option<&BackupName>) -> Result<&'a BackupName, Failure> {
        super::choose(all, wanted, |name| format!("host-{}", name.cluster))
    }

    #[test]
    fn the_newest_backup_is_chosen_only_within_one_cluster() {
        let [old, new, other] =
            ["a_1_9", "a_1_10", "b_1_1"].map(|id| format!("2026-01-02T030405Z_{id}_change.age").parse::<BackupName>().unwrap());
        assert_eq!(choose(&[&new, &old].into(), None).unwrap(), &new);
        let refusal = choose(&[&new, &other].into(), None).unwrap_err();
        assert!(refusal.message.contains("several clusters"));
        assert!(refusal.hint.unwrap().ends_with(&format!("{new} (on host-a) or {other} (on host-b)")));
        assert_eq!(choose(&[&new, &old, &other].into(), Some(&old)).unwrap(), &old);
        assert!(choose(&[&new].into(), Some(&old)).is_err());
    }

    #[test]
    fn the_backup_of_an_abandoned_restore_is_not_taken_for_the_newest() {
        let [abandoned, current] =
            ["02T030405Z_a_2_900", "09T030405Z_a_2_150"].map(|id| format!("2026-01-{id}_scheduled.age").parse::<BackupName>().unwrap());
        let all = BTreeSet::from([&abandoned, &current]);
        assert!(choose(&all, None).unwrap_err().hint.unwrap().contains(&format!("{current} has the latest time")));
        assert_eq!(choose(&all, Some(&abandoned)).unwrap(), &abandoned);
    }
}
