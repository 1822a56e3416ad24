//! Tells sessions when their logs change. All of them share one inotify instance, as a user has only 128 by default.

use std::{
    collections::HashMap,
    io,
    mem::MaybeUninit,
    os::fd::OwnedFd,
    path::Path,
    sync::{Arc, Mutex, OnceLock},
};

use rcon_types::MutexExt;
use rustix::{
    fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags},
    io::Errno,
};
use tokio::{
    io::{Interest, unix::AsyncFd},
    sync::Notify,
};
use tokio_util::sync::CancellationToken;

use crate::limits::POLL_INTERVAL;

/// Creates its inotify instance for the first watch.
pub struct Watcher {
    instance: OnceLock<Option<Arc<Instance>>>,
    stop: CancellationToken,
}

struct Instance {
    fd: AsyncFd<OwnedFd>,
    watches: Mutex<HashMap<i32, Arc<Notify>>>,
}

/// The watch of one directory; without inotify it polls.
pub struct Watch(Option<(Arc<Instance>, i32, Arc<Notify>)>);

impl Watcher {
    /// Notifications end when `stop` is cancelled.
    pub fn new(stop: CancellationToken) -> Self {
        Self { instance: OnceLock::new(), stop }
    }

    pub fn watch(&self, directory: &Path) -> Watch {
        let instance = self.instance.get_or_init(|| {
            let instance = Arc::new(Instance::new().inspect_err(|error| tracing::debug!(%error, "polling forwarded logs")).ok()?);
            rcon_spawn::task(self.stop.clone().run_until_cancelled_owned(instance.clone().dispatch()));
            Some(instance)
        });
        Watch(instance.clone().and_then(|instance| {
            let flags = WatchFlags::MODIFY | WatchFlags::CREATE | WatchFlags::ONLYDIR;
            let descriptor = inotify::add_watch(instance.fd.get_ref(), directory, flags).ok()?;
            let changed = Arc::new(Notify::new());
            instance.watches.locked().insert(descriptor, changed.clone());
            Some((instance, descriptor, changed))
        }))
    }
}

impl Instance {
    #[allow(unsafe_code)]
    fn new() -> io::Result<Self> {
        let fd = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;
        // SAFETY: an `OwnedFd` always returns the same descriptor, which stays open until it is dropped.
        let fd = unsafe { AsyncFd::register_with_interest(fd, Interest::READABLE) }?;
        Ok(Self { fd, watches: Mutex::default() })
    }

    async fn dispatch(self: Arc<Self>) {
        while let Ok(mut ready) = self.fd.readable().await {
            match self.wake_watches() {
                Errno::WOULDBLOCK => ready.clear_ready(),
                _ => {
                    self.watches.locked().values().for_each(|changed| changed.notify_one());
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            }
        }
    }

    /// Reads events until that fails.
    fn wake_watches(&self) -> Errno {
        let mut buffer = [MaybeUninit::uninit(); 4096];
        let mut reader = inotify::Reader::new(self.fd.get_ref(), &mut buffer);
        loop {
            match reader.next() {
                Ok(event) if event.events().contains(ReadFlags::QUEUE_OVERFLOW) => return Errno::OVERFLOW,
                Ok(event) => self.watches.locked().get(&event.wd()).into_iter().for_each(|changed| changed.notify_one()),
                Err(error) => return error,
            }
        }
    }
}

impl Watch {
    /// Returns when the directory may have changed since the last call.
    pub async fn changed(&self) {
        match &self.0 {
            Some((_, _, changed)) => changed.notified().await,
            None => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        if let Some((instance, descriptor, _)) = &self.0 {
            instance.watches.locked().remove(descriptor);
            // The kernel has removed the watch of a deleted directory already.
            let _ = inotify::remove_watch(instance.fd.get_ref(), *descriptor);
        }
    }
}
