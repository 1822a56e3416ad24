//! `Repository.Restore`. The planner decides; this has the nodes download, and then gives the slots their data.

use futures::{StreamExt, stream};
use rcon_planner::backups::restore::{Restore, Restorer, images};
use rcon_proto::v1::{self, data_task::Task};
use rcon_rpc::{status_to_failure, v1::images_client::ImagesClient};
use rcon_types::Failure;

use super::{leader::image_on_nodes, list, run_on, sentence};
use crate::{replication, services::volumes, shared::Shared};

/// With `lost`, a download that fails does not hide what the others have restored.
pub(super) async fn restore(shared: &Shared, request: &v1::RestoreVolumesRequest) -> Result<v1::RestoredVolumes, Failure> {
    let request = &v1::RestoreVolumesRequest { volume: volumes::stored_name(&request.volume), ..request.clone() };
    let (backups, mut answer) = (Box::pin(list(shared)).await?, v1::RestoredVolumes::default());
    if request.lost {
        // A node that has just joined may still have its data, or be the only one that can take it.
        let has_reported = |_: &_| {
            let state = shared.replica.state();
            let is_awaited = |(id, node): (_, &v1::Node)| match node.state() {
                v1::NodeState::Ready => state.nodes_without_inventory().any(|other| other == id),
                other => other != v1::NodeState::Down,
            };
            !state.nodes().any(is_awaited)
        };
        let _ = tokio::time::timeout(crate::limits::VOLUME_REPORT_DEADLINE, shared.replica.revision().wait_for(has_reported)).await;
        Box::pin(restore_images(shared, &backups, request.at_ms, &mut answer)).await?;
    }
    let state = shared.replica.read().await?;
    let views = replication::list(shared, &state, "").await?;
    let restorer = Restorer { state: &state, request, backups: &backups, views: &views };
    let (restores, failures) = restorer.plan()?;
    answer.warnings = restorer.warnings(&restores);
    answer.failures.extend(failures.into_iter().map(sentence));
    let downloads = Vec::from_iter(restores.iter().map(|restore| rcon_spawn::boxed(carry_out(shared, restore))));
    for restored in rcon_spawn::boxed(stream::iter(downloads).buffer_unordered(state.node_count()).collect::<Vec<_>>()).await {
        match restored {
            Ok(v1::RestoredVolumes { volumes, warnings, .. }) => {
                answer.volumes.extend(volumes);
                answer.warnings.extend(warnings);
            }
            Err(failure) if request.lost => {
                answer.failures.push(sentence(failure));
                answer.is_incomplete = true;
            }
            Err(failure) => return Err(failure),
        }
    }
    Ok(answer)
}

/// Loads the images that no node has on this manager, from which the other nodes fetch them.
async fn restore_images(
    shared: &Shared,
    backups: &[v1::StoredBackup],
    at_ms: u64,
    answer: &mut v1::RestoredVolumes,
) -> Result<(), Failure> {
    let (state, mut client, node) = (shared.replica.read().await?, ImagesClient::new(shared.daemon()?), shared.identity.node_id());
    let needed = Vec::from_iter(state.services().filter_map(|(_, own)| own.spec.as_ref()?.task.as_ref()).flat_map(v1::TaskSpec::images));
    let own = shared.identity.cluster_id().to_string();
    for (image, is_local) in images(&state) {
        // The image of a tag is stored with the digest that it had.
        let had_tag = |backup: &v1::StoredBackup| {
            backup.name.split('@').next() == Some(image) && backup.cluster_id == own && (at_ms == 0 || backup.taken_ms <= at_ms)
        };
        let backup = backups.iter().rfind(|backup| backup.kind() == v1::BackupKind::Image && (backup.name == image || had_tag(backup)));
        if (backup.is_none() && !(is_local && needed.contains(&image))) || image_on_nodes(shared, image).await?.is_some() {
            continue;
        }
        let Some(backup) = backup else {
            answer.failures.push(format!("image {image} has no backup; build it, and deploy its service again"));
            continue;
        };
        let task = v1::RestoreTask { backups: vec![backup.clone()], ..Default::default() };
        answer.volumes.extend(Box::pin(carry_out(shared, &Restore { node, task, lost: Vec::new() })).await?.volumes);
        // The next deploy names it by its tag.
        let name = image.split_once('@').map_or(image, |(name, _)| name);
        let has_tag = name.rsplit('/').next().is_some_and(|last| last.contains(':'));
        if name == image || (has_tag && needed.contains(&image) && image_on_nodes(shared, name).await?.is_none()) {
            let tag = v1::TagRequest { image: backup.name.clone(), reference: name.to_owned() };
            Box::pin(client.tag(tag)).await.map_err(status_to_failure)?;
        }
    }
    Ok(())
}

async fn carry_out(shared: &Shared, restore: &Restore) -> Result<v1::RestoredVolumes, Failure> {
    let (task, name) = (&restore.task, &restore.task.backups[0].name);
    let node = rcon_planner::volumes::node_name(&shared.replica.state(), name, restore.node);
    let during = |failure: Failure| failure.during(format!("could not restore `{name}` on node {node}"));
    let outcome = Box::pin(run_on(shared, restore.node, Task::Restore(task.clone()))).await.map_err(during)?;
    let mut rollback = v1::VolumeRollback::default();
    if let Some(snapshot) = outcome.snapshots.first() {
        let request =
            v1::RollBackVolumeRequest { volume: name.clone(), from_node: restore.node.to_string(), snapshot_id: snapshot.id, all: true };
        rollback = Box::pin(replication::roll_back(shared, &request)).await.map_err(during)?;
    } else if !restore.lost.is_empty() {
        volumes::run(shared, false, |state| restore.adopt(state)).await.map_err(during)?;
    }
    let restored = task.backups.iter().enumerate().map(|(index, backup)| v1::RestoredVolume {
        backup: Some(backup.clone()),
        target: task.targets.get(index).unwrap_or(&backup.name).clone(),
        node: node.clone(),
        kept_volume: outcome.kept_volumes.get(index).cloned().unwrap_or_default(),
        saved: rollback.saved.take(),
        slots: std::mem::take(&mut rollback.slots),
        node_id: rollback.node_id.clone(),
    });
    Ok(v1::RestoredVolumes { volumes: restored.collect(), warnings: rollback.warnings, ..Default::default() })
}
