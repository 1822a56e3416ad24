//! A link with a long round trip to a daemon's socket. It is a relay in this process, since not every kernel has netem.
//!
//! Only data is delayed: connecting takes no time, and the bandwidth is not limited.

use std::fs;
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::{Duration, Instant};

/// The most reads that are in flight in one direction of a connection.
const CHUNKS: usize = 1024;

/// Accepts connections until it is dropped.
pub struct SlowLink {
    socket: PathBuf,
    is_closed: Arc<AtomicBool>,
}

impl SlowLink {
    /// Listens on `socket`, and relays each connection to `daemon`.
    pub fn open(socket: &Path, daemon: &Path, round_trip: Duration) -> io::Result<Self> {
        let (listener, daemon, is_closed) = (UnixListener::bind(socket)?, daemon.to_owned(), Arc::new(AtomicBool::new(false)));
        let link = Self { socket: socket.to_owned(), is_closed: Arc::clone(&is_closed) };
        thread::spawn(move || {
            for client in listener.incoming().map_while(Result::ok).take_while(|_| !is_closed.load(Ordering::SeqCst)) {
                // The client sees a closed connection if the daemon is away.
                let Ok(server) = UnixStream::connect(&daemon) else { continue };
                let (client, server) = (Arc::new(client), Arc::new(server));
                relay(Arc::clone(&client), Arc::clone(&server), round_trip / 2);
                relay(server, client, round_trip / 2);
            }
        });
        Ok(link)
    }
}

impl Drop for SlowLink {
    fn drop(&mut self) {
        self.is_closed.store(true, Ordering::SeqCst);
        // This wakes the thread that accepts.
        let _ = UnixStream::connect(&self.socket);
        let _ = fs::remove_file(&self.socket);
    }
}

/// Copies one direction until it ends. Reading and writing have a thread each, so that the delays of successive reads overlap.
fn relay(from: Arc<UnixStream>, to: Arc<UnixStream>, delay: Duration) {
    let (sender, receiver) = sync_channel::<(Instant, Vec<u8>)>(CHUNKS);
    thread::spawn(move || {
        let mut buffer = vec![0; 64 * 1024];
        while let Ok(length @ 1..) = (&*from).read(&mut buffer) {
            if sender.send((Instant::now() + delay, buffer[..length].to_vec())).is_err() {
                break;
            }
        }
    });
    thread::spawn(move || {
        for (due, bytes) in receiver {
            while let Some(left) = due.checked_duration_since(Instant::now()) {
                thread::park_timeout(left);
            }
            if (&*to).write_all(&bytes).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Write);
    });
}
