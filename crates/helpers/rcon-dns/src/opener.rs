//! Opens sockets in containers' network namespaces, for queries that must take a container's own routes and firewall.
//!
//! A socket stays in the namespace where it was created. One thread enters a namespace, creates the socket and returns to the
//! host's, so no thread of the runtime ever moves and no namespace is kept alive between queries.

use std::{
    fs::File,
    io,
    os::fd::AsFd,
    path::{Path, PathBuf},
    thread,
};

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use tokio::sync::{mpsc, oneshot};

use crate::limits;

/// A handle to the thread, which ends with the last clone.
#[derive(Debug, Clone)]
pub(crate) struct Opener(mpsc::Sender<Job>);

struct Job {
    namespace: PathBuf,
    /// Called with the result of entering the namespace.
    work: Box<dyn FnOnce(io::Result<()>) + Send>,
}

impl Opener {
    /// Starts the thread. The caller must be in the host's namespace.
    pub(crate) fn start() -> io::Result<Self> {
        let host = File::open("/proc/thread-self/ns/net")?;
        let (sender, mut jobs) = mpsc::channel::<Job>(limits::MAX_FORWARDED);
        thread::Builder::new().name("dns-sockets".to_owned()).spawn(move || {
            while let Some(Job { namespace, work }) = jobs.blocking_recv() {
                work(File::open(namespace).and_then(|file| enter(&file)));
                if let Err(error) = enter(&host) {
                    tracing::warn!(%error, "could not return to the host's network namespace");
                }
            }
        })?;
        Ok(Self(sender))
    }

    /// Runs `open` in the namespace at a path, or in the host's if there is none.
    pub(crate) async fn open<T: Send + 'static>(
        &self,
        namespace: Option<&Path>,
        open: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let Some(namespace) = namespace else { return open() };
        let (reply, opened) = oneshot::channel();
        let work = Box::new(move |entered: io::Result<()>| {
            // The query may have timed out meanwhile.
            let _ = reply.send(entered.and_then(|()| open()));
        });
        let gone = || io::Error::other("the thread that opens sockets has exited");
        self.0.send(Job { namespace: namespace.to_owned(), work }).await.map_err(|_| gone())?;
        opened.await.map_err(|_| gone())?
    }
}

fn enter(namespace: &File) -> io::Result<()> {
    Ok(move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?)
}
