//! The life of the process: it enters its namespace, takes over from a predecessor, gives up its privileges, serves, and drains.

mod listeners;
mod server;

use std::{
    fs::{self, File},
    io,
    os::{
        fd::AsFd,
        unix::net::{UnixListener, UnixStream},
    },
    path::{Path, PathBuf},
};

use rcon_helper::{Allowed, Starting, handover::Handed};
use rcon_types::{Failure, FailureKind};
use rustix::{
    process::{Resource, getrlimit},
    thread::{LinkNameSpaceType, move_into_link_name_space},
};
use tokio::runtime::Builder;

pub use self::listeners::bind;
pub(crate) use self::server::Server;
use crate::{
    access_log::AccessLog,
    control::{Port, Reply},
    limits,
    proxy::Proxy,
};

/// Where the proxy runs and is controlled.
#[derive(Debug, Clone)]
pub struct Options {
    /// The control socket; its directory must exist.
    pub socket: PathBuf,
    /// The network namespace from which backends are reached.
    pub namespace: PathBuf,
    /// The directory of the access log, if one is written.
    pub access_log: Option<PathBuf>,
}

/// What a process has when it has started, outside any runtime.
pub(crate) struct Started {
    control: UnixListener,
    listeners: Vec<Handed<Port, 1>>,
    /// The connection on which a predecessor gets the tables while it drains.
    predecessor: Option<UnixStream>,
    starting: Starting,
}

/// Serves until it is told to stop or a successor has taken over, and then until its connections have ended.
///
/// The calling thread changes its namespace and gives up its privileges for good. So call it in a process that has no other thread.
///
/// # Errors
/// When the namespace or the control socket cannot be opened, a predecessor does not hand over, or privileges cannot be dropped.
pub fn run(options: &Options) -> Result<(), Failure> {
    rcon_helper::raise_descriptor_limit();
    let threads = std::thread::available_parallelism().map_or(1, usize::from).min(limits::THREADS);
    enter(&options.namespace).map_err(|error| internal(&error, format!("could not enter `{}`", options.namespace.display())))?;
    let open_log = |path: &Path| AccessLog::open(path).map_err(|error| internal(&error, format!("could not open `{}`", path.display())));
    let proxy = Proxy::new(capacity(), options.access_log.as_deref().map(open_log).transpose()?)?;
    let cannot_start = |error: io::Error| internal(&error, "could not start the proxy");
    let started = start(&options.socket, &proxy)?;
    let allowed = Allowed { connect: true, directory: proxy.access_log.as_ref().map(AccessLog::directory), ..Allowed::default() };
    rcon_helper::confine(allowed).map_err(cannot_start)?;
    let runtime = Builder::new_multi_thread().worker_threads(threads).enable_all().build().map_err(cannot_start)?;
    runtime.block_on(Server::run(proxy, started)).map_err(cannot_start)
}

/// Takes a predecessor's tables and ports, and the control socket's place. Blocks.
pub(crate) fn start(socket: &Path, proxy: &Proxy) -> Result<Started, Failure> {
    let mut starting = Starting::begin(socket)?;
    let predecessor = match starting.export()? {
        Some((Reply::Exported(tables), link)) => {
            proxy.set_tables(tables);
            Some(link)
        }
        Some(_) => return Err(rcon_helper::control::unexpected("ingress")),
        None => None,
    };
    Ok(Started { listeners: starting.take_over()?, control: starting.listen()?, predecessor, starting })
}

fn enter(namespace: &Path) -> io::Result<()> {
    move_into_link_name_space(File::open(namespace)?.as_fd(), Some(LinkNameSpaceType::Network))?;
    // A backend that closes after each response would otherwise use up the ports at 470 requests a second.
    if let Err(error) = fs::write("/proc/sys/net/ipv4/tcp_tw_reuse", "1") {
        tracing::warn!(%error, "could not allow the reuse of ports in TIME-WAIT");
    }
    Ok(())
}

/// A client takes one descriptor and its request another; the last third is for idle connections to backends.
fn capacity() -> usize {
    let descriptors = getrlimit(Resource::Nofile).current.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX);
    limits::CONNECTIONS.min(descriptors / 3)
}

fn internal(error: &io::Error, during: impl Into<String>) -> Failure {
    Failure::from_error(FailureKind::Internal, error).during(during)
}
