//! Keeps `rcond dns` up to date: with updates while it runs, and with the snapshot's file when it starts or an update is not enough.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use rcon_helper::control;
use rcon_net::HostNet;
use rcon_netplan::{
    changes::differing_keys,
    dns::{DnsReply, DnsRequest, DnsSnapshot, DnsUpdate, SNAPSHOT_FILE},
};
use rcon_proto::v1::Assignments;
use rcon_session::file::{self, Durability};
use rcon_types::{ContainerId, Failure, FailureKind};
use tokio::{net::UnixStream, sync::Mutex};
use tracing::debug;

use super::{Sources, snapshot, update::update};
use crate::{
    attachments::{Attachments, Table},
    helpers::Helper,
    limits,
    local::LocalTable,
    name_settings::Resolvers,
};

/// How long the name server may take to serve a new snapshot.
const RELOAD: Duration = Duration::from_secs(5);

/// The containers' name server.
pub struct NameServer {
    helper: Arc<Helper>,
    attachments: Arc<Attachments>,
    snapshot: PathBuf,
    served: Mutex<Served>,
}

/// What the server was told last.
#[derive(Default)]
struct Served {
    snapshot: DnsSnapshot,
    /// `None` where the server may have something else: at first, and after a failure.
    inputs: Option<Inputs>,
    /// When the first update was sent that the file does not have.
    file_lags_since: Option<Instant>,
}

/// What a snapshot was computed from.
struct Inputs {
    set: Arc<Assignments>,
    table: Arc<Table>,
    locals: Arc<LocalTable>,
    resolvers: Resolvers,
}

impl NameServer {
    /// The name server of a host; started when a container first needs it.
    #[must_use]
    pub fn new(data_dir: &Path, helper: Arc<Helper>, attachments: Arc<Attachments>) -> Self {
        let snapshot = data_dir.join(SNAPSHOT_FILE);
        let stored = fs::read(&snapshot).ok().and_then(|bytes| serde_json::from_slice::<DnsSnapshot>(&bytes).ok());
        let mut served = Served::default();
        served.snapshot.revision = stored.map_or(0, |stored| stored.revision);
        Self { helper, attachments, snapshot, served: Mutex::new(served) }
    }

    /// Waits until the server ends though it should run, or is to be replaced.
    pub(crate) async fn ended(&self) {
        if self.served.lock().await.snapshot.containers.is_empty() {
            return std::future::pending().await;
        }
        self.helper.outdated().await;
    }

    /// Whether the server has taken what it was sent last.
    pub async fn is_current(&self) -> bool {
        self.served.lock().await.inputs.is_some()
    }

    /// Makes the server answer what the assignments and the containers say, and waits until it does. Quick where nothing changed.
    ///
    /// # Errors
    /// When the snapshot cannot be written, or the server does not take it.
    pub async fn publish(
        &self,
        set: &Arc<Assignments>,
        table: &Arc<Table>,
        locals: &Arc<LocalTable>,
        net: &HostNet,
    ) -> Result<(), Failure> {
        let mut served = self.served.lock().await;
        // A slow pass must not bring back a name that was withdrawn since it read the table.
        let ended: BTreeSet<ContainerId> = self
            .attachments
            .read(|now| differing_keys(table, now).into_iter().filter(|id| table.contains_key(id) && !now.contains_key(id)).collect());
        let remaining: Option<Arc<Table>> = (!ended.is_empty())
            .then(|| Arc::new(table.iter().filter(|(id, _)| !ended.contains(id)).map(|(id, held)| (*id, Arc::clone(held))).collect()));
        let (table, resolvers) = (remaining.as_ref().unwrap_or(table), Resolvers::of_host());
        let namespace = |id| net.container_namespace(id);
        let is_recent = served.file_lags_since.is_none_or(|since| since.elapsed() < limits::RESYNC);
        let incremental = served.inputs.take().filter(|_| is_recent).and_then(|inputs| {
            let old = Sources { set: &inputs.set, table: &inputs.table, locals: &inputs.locals, resolvers: &inputs.resolvers };
            let new = Sources { set, table, locals, resolvers: &resolvers };
            update(&served.snapshot, [old, new], &differing_keys(old.table, table), namespace)
        });
        let updated = match incremental {
            Some(update) => self.send_update(&mut served, update).await,
            None => None,
        };
        let reply = match updated {
            Some(reply) => reply,
            None => self.send_snapshot(&mut served, snapshot(set, table, locals, &resolvers, namespace)).await?,
        };
        served.inputs = Some(Inputs { set: Arc::clone(set), table: Arc::clone(table), locals: Arc::clone(locals), resolvers });
        // A container that has ended since the table was read has no namespace to be served in.
        match reply.failed.into_iter().find(|(container, _)| net.container_namespace(*container).exists()) {
            Some((container, why)) => {
                Err(Failure::new(FailureKind::Internal, why).during(format!("DNS is not served to container {}", container.short())))
            }
            None => Ok(()),
        }
    }

    /// `None` where the server needs the whole snapshot: it does not run, has restarted, or is to be replaced.
    async fn send_update(&self, served: &mut Served, update: DnsUpdate) -> Option<DnsReply> {
        if served.snapshot.containers.is_empty() {
            // The server may have to be started, or replaced after an upgrade.
            return update.is_empty().then(DnsReply::default);
        }
        let stream = self.helper.running().await.filter(|_| !self.helper.is_retry_due())?;
        if update.is_empty() {
            return Some(DnsReply::default());
        }
        let sent = ask(stream, DnsRequest::Update, Some(&update)).await;
        let reply = sent.inspect_err(|failure| debug!(%failure, "sending the DNS server all records instead of an update")).ok()?;
        served.snapshot.apply(update);
        served.file_lags_since.get_or_insert_with(Instant::now);
        Some(reply)
    }

    /// Writes the file and has the server read it, which is started where it does not run.
    async fn send_snapshot(&self, served: &mut Served, mut snapshot: DnsSnapshot) -> Result<DnsReply, Failure> {
        snapshot.revision = served.snapshot.revision;
        let mut reply = DnsReply::default();
        if !snapshot.containers.is_empty() || !served.snapshot.containers.is_empty() {
            snapshot.revision += 1;
            let bytes = serde_json::to_vec(&snapshot).map_err(|e| Failure::from_error(FailureKind::Internal, &e))?;
            file::replace(&self.snapshot, &bytes, Durability::Cached)
                .map_err(|e| Failure::new(FailureKind::Internal, e.to_string()).during("could not write the DNS records of containers"))?;
            reply = ask(self.helper.connect().await?, DnsRequest::Reload, None).await?;
        }
        (served.snapshot, served.file_lags_since) = (snapshot, None);
        Ok(reply)
    }
}

async fn ask(mut stream: UnixStream, request: DnsRequest, update: Option<&DnsUpdate>) -> Result<DnsReply, Failure> {
    let reply: DnsReply = match update {
        Some(update) => {
            control::write(&mut stream, &request).await.map_err(|error| control::unavailable("dns", &error))?;
            control::ask("dns", &mut stream, update, RELOAD).await?
        }
        None => control::ask("dns", &mut stream, &request, RELOAD).await?,
    };
    if let Some(error) = reply.error {
        return Err(Failure::new(FailureKind::Internal, error).during("the DNS server could not load the new records"));
    }
    debug!(revision = reply.revision, containers = reply.containers, "DNS records loaded");
    Ok(reply)
}
