//! Echo servers of the test process in every container of a lab, and a record of what has reached them.
//!
//! A container has its servers as soon as it has a network namespace, which is before it has an interface.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    net::{self, IpAddr, Ipv6Addr},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, mpsc},
    thread,
    time::Duration,
};

use nix::sched::{CloneFlags, setns};
use rcon_lab::Lab;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream, UdpSocket},
    runtime::{Builder, Handle, Runtime},
    task::JoinSet,
};

/// Every server listens on both, with TCP and UDP.
pub const PORTS: [u16; 2] = [7000, 7001];
/// The pause between two searches for new containers.
const SCAN_INTERVAL: Duration = Duration::from_millis(5);

/// The first bytes of a probe, which identify it.
pub type Token = [u8; 8];

/// For each token, the names of the servers that it has reached. The name of a container's servers is its id.
#[derive(Clone, Default)]
struct Arrivals(Arc<Mutex<BTreeMap<Token, BTreeSet<String>>>>);

impl Arrivals {
    fn record(&self, token: Token, server: &str) {
        self.0.lock().unwrap().entry(token).or_default().insert(server.to_owned());
    }
}

/// All servers share one thread, so an echo also shows that earlier arrivals are recorded. They end when this is dropped.
pub struct Servers {
    arrivals: Arrivals,
    outside: Mutex<Vec<JoinSet<()>>>,
    watcher: Option<(mpsc::SyncSender<()>, thread::JoinHandle<()>)>,
    runtime: Runtime,
}

impl Servers {
    /// Serves only where [`Self::add`] says.
    pub fn without_containers() -> Self {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        Self { arrivals: Arrivals::default(), outside: Mutex::default(), watcher: None, runtime }
    }

    /// Serves in all present and future containers. No host may be a virtual machine: its tasks would get no servers, and a new one
    /// would wait for the ports of its service's other tasks.
    pub fn start(lab: &Lab) -> Self {
        let (mut servers, (stop, stopped)) = (Self::without_containers(), mpsc::sync_channel(1));
        let (lab, handle, shared) = (lab.clone(), servers.runtime.handle().clone(), servers.arrivals.clone());
        servers.watcher = Some((stop, thread::spawn(move || follow_containers(&lab, &handle, &shared, &stopped))));
        servers
    }

    /// Also serves on these addresses of a host or of the fabric.
    pub fn add(&self, namespace: &Path, name: &str, addresses: &[IpAddr]) {
        let tasks = serve(namespace, name, addresses, self.runtime.handle(), &self.arrivals).unwrap();
        self.outside.lock().unwrap().push(tasks);
    }

    /// The names of the servers that a token has reached so far.
    pub fn reached_by(&self, token: Token) -> BTreeSet<String> {
        self.arrivals.0.lock().unwrap().get(&token).cloned().unwrap_or_default()
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        let Some((stop, watcher)) = self.watcher.take() else { return };
        let _ = stop.try_send(());
        assert!(watcher.join().is_ok() || thread::panicking(), "the thread that starts the servers has panicked");
    }
}

fn follow_containers(lab: &Lab, runtime: &Handle, arrivals: &Arrivals, stopped: &mpsc::Receiver<()>) {
    let mut hosts: Vec<Option<i32>> = Vec::new();
    // By path and inode: a container that starts again has a new namespace at the same path.
    let mut served: BTreeMap<(PathBuf, u64), JoinSet<()>> = BTreeMap::new();
    while stopped.recv_timeout(SCAN_INTERVAL).is_err() {
        let is_up = |init: &Option<i32>| init.is_some_and(|pid| Path::new(&format!("/proc/{pid}/root")).exists());
        if hosts.is_empty() || !hosts.iter().all(is_up) {
            let all = lab.status().into_iter().flat_map(|status| status.hosts);
            hosts = all.map(|host| host.pid).collect();
        }
        let present: BTreeSet<(PathBuf, u64)> = hosts.iter().flatten().flat_map(|init| namespaces(*init)).collect();
        served.retain(|key, _| present.contains(key));
        for key in present {
            let id = key.0.file_name().unwrap().to_string_lossy().into_owned();
            // The file exists a moment before the namespace is mounted on it.
            if !served.contains_key(&key)
                && let Ok(tasks) = serve(&key.0, &id, &[Ipv6Addr::UNSPECIFIED.into()], runtime, arrivals)
            {
                served.insert(key, tasks);
            }
        }
    }
}

/// The paths and inodes of the network namespaces of a host's containers.
fn namespaces(init: i32) -> Vec<(PathBuf, u64)> {
    let files = fs::read_dir(format!("/proc/{init}/root/run/rcond/netns")).into_iter().flatten().flatten();
    let of_containers = files.filter(|file| !file.file_name().to_string_lossy().starts_with("rcon"));
    of_containers.filter_map(|file| Some((file.path(), fs::metadata(file.path()).ok()?.ino()))).collect()
}

fn serve(namespace: &Path, name: &str, addresses: &[IpAddr], runtime: &Handle, arrivals: &Arrivals) -> anyhow::Result<JoinSet<()>> {
    let there = || -> anyhow::Result<JoinSet<()>> {
        setns(File::open(namespace)?, CloneFlags::CLONE_NEWNET)?;
        let _context = runtime.enter();
        let mut tasks = JoinSet::new();
        for address in addresses.iter().flat_map(|address| PORTS.map(|port| (*address, port))) {
            let (socket, listener) = (net::UdpSocket::bind(address)?, net::TcpListener::bind(address)?);
            socket.set_nonblocking(true)?;
            listener.set_nonblocking(true)?;
            tasks.spawn(echo_datagrams(UdpSocket::from_std(socket)?, name.to_owned(), arrivals.clone()));
            tasks.spawn(accept(TcpListener::from_std(listener)?, name.to_owned(), arrivals.clone()));
        }
        Ok(tasks)
    };
    thread::scope(|scope| scope.spawn(there).join().unwrap())
}

async fn echo_datagrams(socket: UdpSocket, name: String, arrivals: Arrivals) {
    let mut buffer = vec![0; 1 << 16];
    loop {
        if let Ok((length, sender)) = socket.recv_from(&mut buffer).await
            && let Some(token) = buffer[..length].first_chunk()
        {
            arrivals.record(*token, &name);
            // The client notices a missing echo.
            let _ = socket.send_to(&buffer[..length], sender).await;
        }
    }
}

async fn accept(listener: TcpListener, name: String, arrivals: Arrivals) {
    let mut connections = JoinSet::new();
    loop {
        if let Ok((stream, _)) = listener.accept().await {
            connections.spawn(echo_stream(stream, name.clone(), arrivals.clone()));
        }
        while connections.try_join_next().is_some() {}
    }
}

async fn echo_stream(mut stream: TcpStream, name: String, arrivals: Arrivals) -> std::io::Result<()> {
    let mut token = Token::default();
    loop {
        stream.read_exact(&mut token).await?;
        arrivals.record(token, &name);
        stream.write_all(&token).await?;
    }
}
