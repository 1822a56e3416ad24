//! The gRPC client of the benchmarks `raft` and `scale.cluster`.
//!
//! - `writes rcon|etcd DATA_DIR ADDRESS SECONDS`: writes of 512 bytes to a leader over one TLS connection, with the identity of the
//!   manager in DATA_DIR. Prints a line for 1 and for 64 writes in flight.
//! - `writes labels SOCKET NODES RATE`: sets a label of one simulated node after the other, RATE times a second, until the input ends.
//!   Prints each write's milliseconds, counted from when it was due, so that a stall counts for every write that it delays.

mod etcd;

use std::{
    error::Error,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};

use rcon_identity::{Identity, IdentityStore};
use rcon_proto::{Bytes, v1};
use rcon_rpc::{
    Channel, status_to_failure,
    v1::{control_client::ControlClient, raft_client::RaftClient},
};
use tokio::{io::AsyncReadExt, task::JoinSet, time::Instant};

type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// The size of a write: etcd's value, or rcon's transaction.
const WRITE_BYTES: usize = 512;
/// What a transaction has besides its text.
const TXN_OVERHEAD: usize = 50;
/// The node that the transactions write; it has no host.
const NODE: Bytes = Bytes::from_static(&[1; 16]);
/// The most writes of labels that may be unanswered; beyond it the managers do not keep up.
const MAX_UNANSWERED: usize = 4_096;

/// Proposes one operation, as a follower would.
async fn propose(channel: Channel, op: v1::op::Op) -> Outcome<v1::txn_outcome::Outcome> {
    static PROPOSED: AtomicU64 = AtomicU64::new(0);
    let now = SystemTime::UNIX_EPOCH.elapsed()?;
    let id = (now.as_nanos() << 64 | u128::from(PROPOSED.fetch_add(1, Ordering::Relaxed))).to_be_bytes().to_vec().into();
    let txn = v1::Txn { id, time_ms: now.as_millis().try_into()?, preconditions: Vec::new(), ops: vec![v1::Op { op: Some(op) }] };
    let answer = RaftClient::new(channel).propose(v1::ProposeRequest { txn: Some(txn) }).await.map_err(status_to_failure)?.into_inner();
    Ok(answer.outcome.and_then(|outcome| outcome.outcome).ok_or_else(|| format!("refused: {:?}", answer.refusal))?)
}

async fn write(channel: Channel, is_etcd: bool) -> Outcome<()> {
    if is_etcd {
        return etcd::put(channel, b"bench", &[b'x'; WRITE_BYTES]).await;
    }
    let set = v1::SetNodeState { node_id: NODE, state: v1::NodeState::Down.into(), message: "x".repeat(WRITE_BYTES - TXN_OVERHEAD) };
    match propose(channel, v1::op::Op::SetNodeState(set)).await? {
        v1::txn_outcome::Outcome::Applied(_) => Ok(()),
        v1::txn_outcome::Outcome::Rejected(rejected) => Err(rejected.message.into()),
    }
}

async fn throughput(is_etcd: bool, data_directory: &Path, address: &str, time: Duration) -> Outcome<()> {
    let membership = IdentityStore::open(data_directory)?.load()?.ok_or("that data directory has no identity")?;
    let channel = rcon_rpc::connect(&address.parse()?, &Arc::new(Identity::new(membership)?), None)?;
    if !is_etcd {
        let description = Some(v1::NodeDescription { hostname: "written".to_owned(), ..Default::default() });
        let node =
            v1::Node { id: NODE, role: v1::Role::Worker.into(), description, public_key_digest: vec![1; 32].into(), ..Default::default() };
        // Rejected if an earlier run has created it.
        propose(channel.clone(), v1::op::Op::CreateNode(node)).await?;
    }
    write(channel.clone(), is_etcd).await?;
    for in_flight in [1, 64] {
        let (begin, mut writers) = (Instant::now(), JoinSet::new());
        for channel in std::iter::repeat_n(channel.clone(), in_flight) {
            writers.spawn(async move {
                let mut written = 0_u32;
                while begin.elapsed() < time {
                    write(channel.clone(), is_etcd).await?;
                    written += 1;
                }
                Outcome::Ok(written)
            });
        }
        let written = writers.join_all().await.into_iter().sum::<Outcome<u32>>()?;
        println!("{in_flight:>4} in flight: {:>8.0}/s", f64::from(written) / begin.elapsed().as_secs_f64());
    }
    Ok(())
}

async fn labels(socket: &Path, nodes: u64, rate: u32) -> Outcome<()> {
    let client = ControlClient::new(rcon_rpc::connect_unix(socket));
    let mut due = tokio::time::interval(Duration::from_secs(1) / rate);
    let (mut input, mut writes, mut latencies) = (tokio::io::stdin(), JoinSet::new(), Vec::new());
    let ended = tokio::spawn(async move { input.read_u8().await.is_err() });
    for number in (0..).take_while(|_| !ended.is_finished()) {
        let (due, mut client) = (due.tick().await, client.clone());
        let labels_add = [("written".to_owned(), number.to_string())].into();
        let request = v1::UpdateNodeRequest { node: format!("agent{}", number % nodes), labels_add, ..Default::default() };
        writes.spawn(async move { client.update_node(request).await.map(|_| due.elapsed()).map_err(status_to_failure) });
        while let Some(written) = writes.try_join_next() {
            latencies.push(written??);
        }
        if writes.len() > MAX_UNANSWERED {
            return Err("the managers do not keep up with the writes".into());
        }
    }
    for written in writes.join_all().await {
        latencies.push(written?);
    }
    latencies.iter().for_each(|latency| println!("{:.3}", latency.as_secs_f64() * 1e3));
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let outcome = async {
        let words: Vec<String> = std::env::args().skip(1).collect();
        match words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            [kind @ ("rcon" | "etcd"), directory, address, seconds] => {
                throughput(kind == "etcd", Path::new(directory), address, Duration::from_secs(seconds.parse()?)).await
            }
            ["labels", socket, nodes, rate] => labels(Path::new(socket), nodes.parse()?, rate.parse()?).await,
            _ => Outcome::Err("usage: writes rcon|etcd DATA_DIR ADDRESS SECONDS, or writes labels SOCKET NODES RATE".into()),
        }
    };
    if let Err(error) = outcome.await {
        eprintln!("error: {error}");
        // Returning would wait for the thread that reads the input.
        std::process::exit(1);
    }
}
