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

use rcon_helper::{
    Allowed, Starting,
    handover::{self, Handed, TakingOver},
};
use rcon_types::{Failure, FailureKind};
use rustix::{
    process::{Resource, getrlimit},
    thread::{LinkNameSpaceType, move_into_link_name_space},
};
use tokio::{io::BufReader, runtime::Builder};

pub use self::listeners::bind;
pub(crate) use self::server::Server;
use crate::{
    access_log::AccessLog,
    control::{self, Port, Reply, Request},
    limits,
    proxy::Proxy,
};

/// How often a predecessor may turn out to end just when it is asked.
const ATTEMPTS: usize = 3;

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
    predecessor: Option<Predecessor>,
    lock: Starting,
}

struct Predecessor {
    taking_over: TakingOver,
    listeners: Vec<Handed<Port, 1>>,
    /// The connection on which it gets the tables while it drains.
    link: UnixStream,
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
    // The threads of this runtime end with it.
    let started = Builder::new_current_thread().enable_all().build().map_err(cannot_start)?.block_on(start(&options.socket, &proxy))?;
    let allowed = Allowed { connect: true, directory: proxy.access_log.as_ref().map(AccessLog::directory) };
    rcon_helper::confine(allowed).map_err(cannot_start)?;
    let runtime = Builder::new_multi_thread().worker_threads(threads).enable_all().build().map_err(cannot_start)?;
    runtime.block_on(Server::run(proxy, started)).map_err(cannot_start)
}

/// Gives the proxy a predecessor's tables, and takes the control socket's place.
pub(crate) async fn start(socket: &Path, proxy: &Proxy) -> Result<Started, Failure> {
    let cannot_listen = |error: io::Error| internal(&error, format!("could not listen on `{}`", socket.display()));
    let lock = Starting::lock(socket).await.map_err(cannot_listen)?;
    let mut taken = take_over(socket, proxy).await;
    for _ in 1..ATTEMPTS {
        if taken.is_err() {
            taken = take_over(socket, proxy).await;
        }
    }
    let predecessor = taken.map_err(|error| internal(&error, format!("could not take over from the proxy at `{}`", socket.display())))?;
    let control = rcon_helper::control::listen(socket).and_then(tokio::net::UnixListener::into_std).map_err(cannot_listen)?;
    Ok(Started { control, predecessor, lock })
}

async fn take_over(socket: &Path, proxy: &Proxy) -> io::Result<Option<Predecessor>> {
    let mut link = match tokio::net::UnixStream::connect(socket).await {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused) => return Ok(None),
        connected => BufReader::new(connected?),
    };
    let export = async {
        control::write_line(&mut link, &Request::Export).await?;
        control::read_line::<Reply>(&mut link).await
    };
    let Some(Reply::Exported(tables)) = tokio::time::timeout(limits::CONTROL, export).await?? else {
        return Err(io::Error::other("it did not send its tables"));
    };
    proxy.set_tables(tables);
    let socket = socket.to_owned();
    let taken = tokio::task::spawn_blocking(move || handover::take::<Port, 1>(&socket, &Request::HandOver)).await??;
    let link = link.into_inner().into_std()?;
    Ok(taken.map(|(taking_over, listeners)| Predecessor { taking_over, listeners, link }))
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
