//! What all connections of the process share, and how it is changed.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use arc_swap::ArcSwap;
use rcon_types::{Failure, FailureKind, MutexExt};
use tokio::{sync::Notify, time::sleep};
use tokio_rustls::TlsAcceptor;

use crate::{
    access_log::AccessLog,
    backend::Pool,
    client::Admission,
    control::{Applied, Status, Tables},
    keys::KeyStore,
    limits,
    options::Verifier,
    rules::refusal::Refusal,
    table::Table,
};

pub(crate) struct Proxy {
    pub(crate) table: ArcSwap<Table>,
    /// Notified when the table has been replaced.
    pub(crate) new_table: Notify,
    pub(crate) keys: Arc<KeyStore>,
    pub(crate) tls: TlsAcceptor,
    pub(crate) admission: Admission,
    /// What is left of [`limits::WINDOW_BUDGET`].
    pub(crate) window_budget: AtomicUsize,
    pub(crate) verifier: Verifier,
    pub(crate) access_log: Option<AccessLog>,
    /// How long [`limits::TICK`] takes. Tests shorten or lengthen it, and with it all time limits for clients.
    pub(crate) tick: Duration,
    /// The listeners are closed or handed over: each HTTP/1.1 connection ends with its next response.
    pub(crate) is_leaving: AtomicBool,
    /// All connections are told to close.
    pub(crate) is_ending: AtomicBool,
    /// Pools that had requests when they were retired, each with the time until which those are waited for.
    retired: Mutex<Vec<(Arc<Pool>, Instant)>>,
    refusals: Mutex<BTreeMap<Refusal, u64>>,
}

impl Proxy {
    /// A proxy without routes, for at most `capacity` connections.
    pub(crate) fn new(capacity: usize, access_log: Option<AccessLog>) -> Result<Self, Failure> {
        let keys = Arc::new(KeyStore::default());
        let tls = Arc::clone(&keys).server_config().map_err(|error| Failure::from_error(FailureKind::Internal, &error))?;
        Ok(Self {
            table: ArcSwap::default(),
            new_table: Notify::new(),
            keys,
            tls: TlsAcceptor::from(Arc::new(tls)),
            admission: Admission::new(capacity),
            window_budget: AtomicUsize::new(limits::WINDOW_BUDGET),
            verifier: Verifier::new().ok_or_else(|| Failure::new(FailureKind::Internal, "the kernel gave no random numbers"))?,
            access_log,
            tick: limits::TICK,
            is_leaving: AtomicBool::new(false),
            is_ending: AtomicBool::new(false),
            retired: Mutex::default(),
            refusals: Mutex::default(),
        })
    }

    /// The real length of a time limit for clients.
    pub(crate) fn scaled(&self, limit: Duration) -> Duration {
        self.tick * limit.as_millis() as u32 / limits::TICK.as_millis() as u32
    }

    /// Puts tables in force. The result says nothing about ports.
    pub(crate) fn set_tables(&self, mut tables: Tables) -> Applied {
        // The lock also keeps two changes apart.
        let mut retired = self.retired.locked();
        self.keys.await_first_orders(&tables);
        let mut applied = self.keys.set(std::mem::take(&mut tables.certificates));
        let (table, unused) = self.table.load().followed_by(tables);
        applied.missing.extend(table.source.users.iter().filter(|(_, file)| file.is_none()).map(|(id, _)| id.clone()));
        // In this order, a request that meets a retired pool finds the new table.
        self.table.store(Arc::new(table));
        self.new_table.notify_one();
        let now = Instant::now();
        for pool in unused {
            pool.retire();
            retired.push((pool, now + limits::RETIRE));
        }
        retired.retain(|(pool, until)| pool.is_busy() && now < *until);
        Applied { is_draining: !retired.is_empty(), ..applied }
    }

    /// Waits for the requests on the pools that have been retired so far.
    pub(crate) async fn drain(&self) {
        let retired = self.retired.locked().clone();
        while retired.iter().any(|(pool, until)| pool.is_busy() && Instant::now() < *until) {
            sleep(limits::DRAIN_POLL).await;
        }
    }

    pub(crate) fn export(&self) -> Tables {
        Tables { certificates: self.keys.export(), ..self.table.load().source.clone() }
    }

    pub(crate) fn count(&self, refusal: Refusal) {
        *self.refusals.locked().entry(refusal).or_default() += 1;
    }

    /// The state, without the ports.
    pub(crate) fn status(&self) -> Status {
        Status {
            pid: std::process::id(),
            listening: Vec::new(),
            connections: self.admission.connections() as u64,
            requests: self.admission.requests.load(Relaxed) as u64,
            routes: self.table.load().statuses(),
            refusals: self.refusals.locked().iter().map(|(refusal, count)| (refusal.label().to_owned(), *count)).collect(),
            access_log_drops: self.access_log.as_ref().map_or(0, AccessLog::drops),
        }
    }
}
