//! The sockets of the Docker Engine API: which exist, and who may use them.

use std::{
    fs,
    os::unix::fs::{DirBuilderExt, PermissionsExt},
    path::{Path, PathBuf},
};

use anyhow::Context;
use rcon_docker::{Access, Api};
use rcon_operations::Operations;
use rcon_rpc::LocalSocket;
use rcon_types::api_socket::ApiSocket;
use tokio::{net::UnixListener, task::JoinSet};
use tokio_util::sync::CancellationToken;

/// The read-only socket for programs of the host, in the run directory.
const HOST_READ_ONLY_SOCKET: &str = "docker-ro.sock";

/// Sockets that listen. Clients wait in their backlogs until [`Self::serve`].
pub struct DockerSockets(Vec<(UnixListener, Access)>);

impl DockerSockets {
    /// Opens the full socket and that of read-only binds, for root and `group`, and the read-only socket of containers. The host gets a
    /// read-only socket only where there is a `read_only_group`.
    pub fn open(run_dir: &Path, group: Option<u32>, read_only_group: Option<u32>) -> anyhow::Result<Self> {
        let mut sockets = vec![(listen(ApiSocket::Full.path(run_dir), group)?, Access::Full)];
        sockets.push((listen_for_containers(&ApiSocket::ReadOnly.path(run_dir))?, Access::ReadOnly));
        sockets.push((listen(ApiSocket::Inspect.path(run_dir), group)?, Access::Inspect));
        let path = run_dir.join(HOST_READ_ONLY_SOCKET);
        match read_only_group {
            Some(_) => sockets.push((listen(path, read_only_group)?, Access::ReadOnly)),
            None => remove(&path)?,
        }
        Ok(Self(sockets))
    }

    /// No sockets; removes those that an earlier process left.
    pub fn closed(run_dir: &Path) -> anyhow::Result<Self> {
        let paths = [ApiSocket::Full, ApiSocket::Inspect, ApiSocket::ReadOnly].map(|socket| socket.path(run_dir));
        paths.iter().chain([&run_dir.join(HOST_READ_ONLY_SOCKET)]).try_for_each(|path| remove(path))?;
        Ok(Self(Vec::new()))
    }

    /// Serves the API until `stop` is cancelled.
    pub fn serve(self, operations: &Operations, control_socket: &Path, stop: &CancellationToken) -> JoinSet<()> {
        let serve = |(listener, access)| rcon_docker::serve(listener, Api::new(operations.clone(), control_socket, access), stop.clone());
        self.0.into_iter().map(serve).collect()
    }
}

fn listen(path: PathBuf, group: Option<u32>) -> anyhow::Result<UnixListener> {
    Ok(LocalSocket { path, group }.listen()?)
}

/// A socket for any user of a container that has it mounted. On the host, its directory keeps out all but root.
fn listen_for_containers(path: &Path) -> anyhow::Result<UnixListener> {
    let failed = || format!("could not create the socket `{}`", path.display());
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path.parent().with_context(failed)?).with_context(failed)?;
    let listener = listen(path.to_owned(), None)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o666)).with_context(failed)?;
    Ok(listener)
}

fn remove(path: &Path) -> anyhow::Result<()> {
    rcon_disk::ignore_missing(fs::remove_file(path)).with_context(|| format!("could not remove the old socket `{}`", path.display()))
}
