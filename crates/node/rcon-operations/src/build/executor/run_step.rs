//! A `RUN` step: the sources of its mounts, and its output.

use std::{
    fs,
    os::unix::fs::{PermissionsExt, chown},
    path::PathBuf,
};

use rcon_build::{
    BuildFailure,
    cache::DirectoryKind,
    graph::{CacheMount, Mount, Permissions, Run},
};
use rcon_build_files::{FileSet, Root};
use rcon_types::Failure;
use tokio::sync::mpsc;

use super::{Executor, Resources, step::KeyedStep};
use crate::build::{
    cache::{DirectoryRequest, Lease},
    exec::{self, MountSource},
    file_error, unless_cancelled,
};

impl Executor<'_> {
    pub(super) async fn run(&self, run: &Run, mut step: KeyedStep<'_>, upper: PathBuf) -> Result<(), BuildFailure> {
        let Resources { runner, cancel, .. } = &**self.resources;
        let leases = self.lease_cache_mounts(run, &mut step).await?;
        let (mut leased, mut sources) = (leases.iter(), Vec::new());
        for mount in &run.mounts {
            sources.push(match mount {
                Mount::Bind { input, .. } => Some(self.mount_source(&step.inputs[input.0]).await?),
                Mount::Cache(_) => leased.next().map(|lease| MountSource::Cache(lease.path())),
                Mount::Tmpfs { .. } | Mount::Secret(_) | Mount::Ssh(_) | Mount::Script { .. } => None,
            });
        }
        let (output, mut pieces) = mpsc::channel(1);
        let layers = self.resources.directories(step.parent);
        let running = rcon_spawn::boxed(runner.run(exec::Step { run, layers, upper, sources, output, cancel: cancel.clone() }));
        let forwarding = async {
            while let Some(piece) = pieces.recv().await {
                self.client.output(step.heading, &piece).await;
            }
        };
        let (outcome, ()) = tokio::join!(running, forwarding);
        self.client.warn(runner.take_warnings()).await;
        match outcome? {
            0 => Ok(()),
            code => Err(BuildFailure::exit(&run.arguments, code)),
        }
    }

    /// One lease for each cache mount, in order.
    async fn lease_cache_mounts(&self, run: &Run, step: &mut KeyedStep<'_>) -> Result<Vec<Lease>, BuildFailure> {
        let mounts = Vec::from_iter(run.mounts.iter().filter_map(|mount| if let Mount::Cache(cache) = mount { Some(cache) } else { None }));
        let requests = mounts.iter().map(|mount| request(mount, &step.digests)).collect();
        let leases = unless_cancelled(&self.resources.cancel, self.resources.cache.lease(requests)).await??;
        for (mount, lease) in mounts.into_iter().zip(&leases) {
            if lease.is_new() {
                let seed = match mount.seed {
                    Some(input) => Some(self.take_files(&mut step.inputs[input.0]).await?),
                    None => None,
                };
                self.initialize(lease.path(), mount.permissions, seed).await?;
                lease.ready();
            }
        }
        Ok(leases)
    }

    async fn initialize(&self, path: PathBuf, Permissions { uid, gid, mode }: Permissions, seed: Option<FileSet>) -> Result<(), Failure> {
        self.blocking(move |resources| match seed {
            Some(files) => Ok(Root::open(&path)?.seed(&files, &resources.is_cancelled())?),
            None => chown(&path, Some(uid), Some(gid))
                .and_then(|()| fs::set_permissions(&path, fs::Permissions::from_mode(mode)))
                .map_err(file_error("set the owner and mode of", &path)),
        })
        .await
    }
}

fn request(mount: &CacheMount, digests: &[String]) -> DirectoryRequest {
    let CacheMount { id, target, sharing, seed, permissions: Permissions { uid, gid, mode }, read_only: _ } = mount;
    let seed = seed.map_or("-", |input| &digests[input.0]);
    DirectoryRequest {
        kind: DirectoryKind::Mount,
        key: format!("{uid} {gid} {mode:o} {seed} {id}"),
        sharing: *sharing,
        description: format!("cached mount {target} with id {id:?}"),
    }
}
