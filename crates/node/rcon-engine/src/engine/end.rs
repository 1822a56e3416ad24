//! The end of a container: noticing it, clearing up after it, and removing it.

use std::{fs, path::Path, sync::Arc};

use rcon_oci::shim::{Request, Response, RunDirectory};
use rcon_spawn::BoxFuture;
use rcon_types::{ContainerId, cluster::HOST_DOWN};
use tokio::{
    sync::MutexGuard,
    time::{Instant, sleep},
};

use crate::{
    btrfs, cgroup,
    engine::{Engine, Inner, blocking, container::Container, now_ms, stop::SIGKILL, volumes::Doomed},
    error::EngineError,
    event::EventKind,
    host::{CGROUP_ROOT, cgroup_version},
    limits::{KILL_DEADLINE, RECONNECT_INTERVAL},
    mounts::MountPoint,
    overlay::unmount_container,
    paths::trash,
    quota,
    record::{ContainerRecord, Exit},
    recovery::{LOST_EXIT_CODE, Recovery, decide, exit_of},
    remove_tree::remove_tree,
    shim::{ShimConnection, ShimError, observe},
    store::Change,
};

impl Engine {
    /// Waits until a container has ended; at once when it has. One that was never started is waited for. One that is
    /// removed automatically has ended when it is gone.
    ///
    /// # Errors
    /// When it is gone, or goes without having run.
    pub fn wait(&self, id: ContainerId) -> BoxFuture<'_, Result<Exit, EngineError>> {
        Box::pin(async move {
            let container = self.inner.container(id)?;
            container.ended().await.ok_or_else(|| EngineError::Unknown(id.to_string()))
        })
    }

    /// Removes a container and all that is its own; with `force` also one that runs, with `volumes` also its anonymous volumes.
    ///
    /// # Errors
    /// When it runs (without `force`), or something of it cannot be removed; the next opening tries again.
    pub fn remove(&self, id: ContainerId, force: bool, volumes: bool) -> BoxFuture<'_, Result<(), EngineError>> {
        Box::pin(async move {
            let inner = self.inner.clone();
            let container = inner.container(id)?;
            self.inner
                .unhurried(async move {
                    if force {
                        inner.kill_to_remove(&container).await?;
                    } else if container.record().is_alive() {
                        return Err(container.record().refusal("remove"));
                    }
                    let work = container.work.lock().await;
                    if inner.container(id).is_err() {
                        // An automatic removal was quicker.
                        return Ok(());
                    }
                    inner.remove(&container, &work, volumes).await
                })
                .await
        })
    }
}

impl Inner {
    /// Waits for a container's end, and clears up after it.
    pub(super) fn watch(self: &Arc<Self>, container: Arc<Container>) {
        let inner = self.clone();
        self.tasks.spawn(rcon_spawn::boxed(async move {
            let run = inner.run_directory(container.id);
            let mut exit = tokio::select! {
                exit = inner.end_of(&container, &run) => exit,
                // Containers go on; the next daemon watches them.
                () = inner.stopping.cancelled() => return,
            };
            if inner.host_stopping.is_cancelled() && container.id.task().is_some() {
                // A task that exits with 0 on its stop signal has not completed its work.
                exit = Exit { code: LOST_EXIT_CODE, error: HOST_DOWN.to_owned(), ..exit };
            }
            // Waiters, and the agent with its network, need not wait for the clearing up.
            if container.change(|record| record.exited(exit.clone())).is_ok() {
                inner.tell(&container, EventKind::Exited(exit.clone()));
            }
            let work = container.work.lock().await;
            inner.clear_up(&container, exit, work).await;
        }));
    }

    /// How a container ended, once it has.
    async fn end_of(&self, container: &Container, run: &RunDirectory) -> Exit {
        loop {
            let answer = match ShimConnection::open(run).await {
                Ok(mut connection) => self.hear(container, &mut connection).await,
                Err(error) => Err(error),
            };
            match answer {
                Ok(Response::Exited { exit }) => return exit_of(&exit),
                outcome => tracing::debug!(container = %container.name(), ?outcome, "lost the connection to the shim"),
            }
            // It hung up: has it gone, and how?
            if let Recovery::Ended { exit, .. } = decide(&container.record(), &observe(run).await, now_ms()) {
                return exit;
            }
            sleep(RECONNECT_INTERVAL).await;
        }
    }

    /// The shim's last word of a container; what it says before is told.
    async fn hear(&self, container: &Container, connection: &mut ShimConnection) -> Result<Response, ShimError> {
        let mut told = false;
        let mut answer = connection.ask_patiently(&Request::Watch).await;
        if let Err(ShimError::Refused { .. }) = answer {
            // It was started by a daemon that did not know this request.
            answer = connection.ask_patiently(&Request::Wait).await;
        }
        while let Ok(Response::OutOfMemory) = answer {
            self.out_of_memory(container);
            told = true;
            answer = connection.answer().await;
        }
        if let Ok(Response::Exited { exit }) = &answer {
            if exit.oom_killed && !told {
                self.out_of_memory(container);
            }
            if exit.lost_log_records > 0 {
                tracing::warn!(
                    container = container.name(),
                    lines = exit.lost_log_records,
                    "a container's log has gaps: writing was too slow, or the disk was full"
                );
            }
        }
        answer
    }

    fn out_of_memory(&self, container: &Container) {
        // Nothing refuses it.
        let _ = container.change(|record| Ok(ContainerRecord { oom_killed: true, ..record.clone() }));
        self.tell(container, EventKind::OutOfMemory);
    }

    /// Everything that follows an end: the shim leaves, nothing stays mounted, the record is on disk, and the
    /// container goes where that is automatic. What fails is logged, and done at the next opening.
    pub(super) async fn clear_up(self: &Arc<Self>, container: &Arc<Container>, exit: Exit, _work: MutexGuard<'_, ()>) {
        if container.change(|record| record.exited(exit.clone())).is_ok() {
            self.tell(container, EventKind::Exited(exit));
        }
        let record = container.record();
        let name = &record.name;
        let dismissed = self.dismiss(container.id).await;
        self.unmount_volumes(&record).await;
        if let Err(error) = dismissed {
            tracing::error!(container = %name, error = %error.failure(), "could not clean up after a container");
        } else if record.goes_after_its_end() {
            let noting = container.noting.lock().await;
            let removed = match container.change(ContainerRecord::removing) {
                Ok(_) => self.discard(container, &noting, true).await,
                Err(error) => Err(error),
            };
            if let Err(error) = removed {
                tracing::error!(container = %name, error = %error.failure(), "could not remove a container that has exited");
            }
        } else {
            let root = self.root(&record);
            if let Err(error) = blocking(move || root.keep()).await {
                tracing::error!(container = %name, error = %error.failure(), "the files of a container may not be synced to disk");
            }
            let _noting = container.noting.lock().await;
            match self.put(&container.record()).await {
                // Only now: until the record says so, the exit file does.
                Ok(()) => self.drop_run_directory(container.id).await,
                Err(error) => tracing::error!(container = %name, error = %error.failure(), "could not record the exit of a container"),
            }
        }
        container.settle();
    }

    /// Makes nothing of a run be left but its exit file: no shim, no process, no mount, no cgroup.
    pub(super) async fn dismiss(&self, id: ContainerId) -> Result<(), EngineError> {
        let run = self.run_directory(id);
        match ShimConnection::ask_once(&run, &Request::Shutdown { force: true }).await {
            Ok(_) => {}
            Err(error) => tracing::debug!(%id, %error, "the shim has already exited"),
        }
        let dir = self.paths(id).dir().to_owned();
        let cgroup = self.cgroup(id);
        let deadline = Instant::now() + KILL_DEADLINE;
        loop {
            let cgroup = cgroup.clone();
            let outcome = blocking(move || {
                let directories = cgroup::directories(Path::new(CGROUP_ROOT), cgroup_version(), &cgroup);
                cgroup::kill_all(&directories);
                // What is frozen does not die. It may not be frozen, or gone.
                let _ = cgroup::set_frozen(&directories, false);
                cgroup::remove(&directories).map_err(EngineError::io("remove the cgroup", cgroup))
            });
            match outcome.await {
                Ok(()) => break,
                // A killed process takes a moment to go.
                Err(_) if Instant::now() < deadline => sleep(RECONNECT_INTERVAL / 20).await,
                Err(error) => return Err(error),
            }
        }
        blocking(move || unmount_container(&dir)).await
    }

    pub(super) async fn drop_run_directory(&self, id: ContainerId) {
        let path = self.run_directory(id).path().to_owned();
        let removed = blocking(move || remove_all(&path));
        if let Err(error) = removed.await {
            tracing::warn!(%id, error = %error.failure(), "could not remove a shim's directory");
        }
    }

    async fn kill_to_remove(&self, container: &Container) -> Result<(), EngineError> {
        // Also one that rests between two runs.
        self.give_up(container).await?;
        let record = container.record();
        if record.is_alive() {
            // It may end by itself in this moment.
            let _ = self.signal(container, SIGKILL).await;
            self.await_death(container, record.run).await?;
            container.over(record.run).await;
        }
        Ok(())
    }

    /// Removes a container that does not run, with `volumes` its anonymous volumes, too. The caller holds its work.
    pub(super) async fn remove(
        self: &Arc<Self>,
        container: &Arc<Container>,
        _work: &MutexGuard<'_, ()>,
        volumes: bool,
    ) -> Result<(), EngineError> {
        let noting = container.noting.lock().await;
        container.change(ContainerRecord::removing)?;
        self.dismiss(container.id).await?;
        self.discard(container, &noting, volumes).await
    }

    /// The rest of a removal, once nothing of the last run is left.
    async fn discard(self: &Arc<Self>, container: &Arc<Container>, _noting: &MutexGuard<'_, ()>, volumes: bool) -> Result<(), EngineError> {
        let id = container.id;
        self.keep_changed_volumes(&container.record()).await?;
        self.keep_unsent_log(&container.record()).await;
        // One rename takes all of it away at once; whoever starts after us finds the rest by its name.
        let (dir, doomed) = (self.paths(id).dir().to_owned(), trash(&self.options.data_dir, id));
        let (from, to) = (dir.clone(), doomed.clone());
        self.with_reserve(move || rcon_disk::ignore_missing(fs::rename(&from, &to)).map_err(EngineError::io("remove", &from))).await?;
        let mounts = container.record().mounts.clone();
        let names = mounts.iter().filter_map(MountPoint::volume).filter(|_| volumes).cloned().collect();
        let doomed_volumes = self.doom_volumes_of(id, names).await;
        let changes = [Change::remove(id)].into_iter().chain(doomed_volumes.iter().map(Doomed::change)).collect();
        if let Err(error) = self.write(changes).await {
            // It is whole again, and can be removed later.
            self.restore_volumes(doomed_volumes).await;
            let _ = blocking(move || fs::rename(&doomed, &dir).map_err(EngineError::io("restore", dir))).await;
            return Err(error);
        }
        self.let_volumes_go(id, &mounts);
        self.drop_run_directory(id).await;
        self.table().remove(id);
        self.tell(container, EventKind::Removed);
        container.vanish();
        let inner = self.clone();
        self.tasks.spawn(rcon_spawn::boxed(async move {
            inner.bury_volumes_of_container(doomed_volumes).await;
            if let Err(error) = blocking(move || remove_all(&doomed)).await {
                tracing::warn!(%id, error = %error.failure(), "could not delete the files of a removed container; the next start removes them");
            }
        }));
        Ok(())
    }
}

/// Removes a directory with all in it; one that is not there is no error.
pub(super) fn remove_all(path: &Path) -> Result<(), EngineError> {
    crate::zfs::Datasets::remove_container(&path.join("upper"))?;
    // Few have a limit, and one that stays is in nobody's way.
    let _ = quota::release(&path.join("upper"));
    // With btrfs, all of a container's files go at once; where they do not, they go like others.
    let _ = btrfs::remove(&path.join("upper"));
    rcon_disk::ignore_missing(remove_tree(path)).map_err(EngineError::io("remove", path))
}
