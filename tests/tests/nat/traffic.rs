//! Traffic between containers from sockets of the test, and the path that nodes report for it.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, ensure};
use rcon_tests::{Cluster, eventually, eventually_within, inside};

use super::NETWORK;

/// A hole punch that fails on a busy machine is repeated after half a minute, and again after another minute.
pub const PATH_DEADLINE: Duration = Duration::from_secs(150);
/// What every [`Connection`] carries.
pub const CLEARTEXT: &[u8; 16] = b"not for a relay ";
/// Bytes of one exchange in each direction: several full packets, and less than a socket buffers.
pub const EXCHANGE_BYTES: usize = 8192;

/// Both ends of a TCP connection between the containers of [`super::start_container`] on two hosts.
pub struct Connection<'a> {
    cluster: &'a Cluster,
    hosts: [&'a str; 2],
    ends: [TcpStream; 2],
}

impl<'a> Connection<'a> {
    #[track_caller]
    pub fn open(cluster: &'a Cluster, from: &'a str, to: &'a str) -> Self {
        let inspected = cluster.rconctl(to).object(&["inspect", &format!("on-{to}")]).unwrap();
        let address = inspected["NetworkSettings"]["Networks"][NETWORK]["IPAddress"].as_str().unwrap();
        let listener = inside(&namespace(cluster, to, &format!("on-{to}")), || TcpListener::bind((address, 0))).unwrap();
        let (server, source) = (listener.local_addr().unwrap(), namespace(cluster, from, &format!("on-{from}")));
        let client = eventually(&format!("{from} connects to {to}"), || Ok(inside(&source, || connect(server))?));
        let own = client.local_addr().unwrap();
        client.set_read_timeout(Some(PATH_DEADLINE)).unwrap();
        listener.set_nonblocking(true).unwrap();
        let accepted = eventually(&format!("{to} accepts the connection"), || {
            let (accepted, peer) = listener.accept()?;
            ensure!(peer == own, "an attempt that was given up");
            Ok(accepted)
        });
        accepted.set_read_timeout(Some(PATH_DEADLINE)).unwrap();
        Self { cluster, hosts: [from, to], ends: [client, accepted] }
    }

    /// Sends data each way, and panics unless it arrives. `when` is for the message.
    #[track_caller]
    pub fn exchange(&self, when: &str) {
        let sent = CLEARTEXT.repeat(EXCHANGE_BYTES / CLEARTEXT.len());
        for (mut writer, mut reader) in [(&self.ends[0], &self.ends[1]), (&self.ends[1], &self.ends[0])] {
            let mut received = vec![0; sent.len()];
            let carried = writer.write_all(&sent).and_then(|()| reader.read_exact(&mut received));
            assert!(carried.is_ok() && received == sent, "the connection between {:?}, {when}: {carried:?}", self.hosts);
        }
    }

    /// Keeps data flowing until both nodes report the same path, which begins with `start`; returns it.
    #[track_caller]
    pub fn wait_for_path(&self, start: &str) -> String {
        let [one, other] = self.hosts;
        eventually_within(PATH_DEADLINE, &format!("the path between {one} and {other} is `{start}`"), || {
            self.exchange(&format!("on the way to `{start}`"));
            let (there, back) = (path(self.cluster, one, other)?, path(self.cluster, other, one)?);
            ensure!(there == back && there.starts_with(start), "`{there}` and `{back}`");
            Ok(there)
        })
    }
}

/// The network namespace of a running container.
pub fn namespace(cluster: &Cluster, host: &str, container: &str) -> PathBuf {
    cluster.network_of(host, &cluster.rconctl(host).run(&["inspect", "--format", "{{.Id}}", container]).unwrap())
}

/// One attempt, which is given up soon: TCP's own retries back off.
pub fn connect(address: SocketAddr) -> std::io::Result<TcpStream> {
    TcpStream::connect_timeout(&address, Duration::from_secs(2))
}

/// The column PATH of `network top` on a host, by node.
pub fn paths(cluster: &Cluster, host: &str) -> anyhow::Result<BTreeMap<String, String>> {
    let rows = cluster.rconctl(host).rows(&["network", "top", "--no-stream"])?;
    let nodes = rows.iter().filter(|row| row["Kind"] == "node");
    Ok(nodes.filter_map(|row| Some((row["Name"].as_str()?.to_owned(), row["Path"].as_str()?.to_owned()))).collect())
}

/// The path on which one node sends to another.
pub fn path(cluster: &Cluster, from: &str, to: &str) -> anyhow::Result<String> {
    paths(cluster, from)?.remove(to).with_context(|| format!("{from} shows no path to {to}"))
}
