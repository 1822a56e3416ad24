//! `rcond ingress`, the proxy for routes: it runs only on an ingress node of a cluster that has a route.
//!
//! The reconcile loop says what it is to serve, once the kernel has the way to the backends. A loop of its own passes that on, and reports a
//! revision as applied only when the proxy follows it too. Keys and htpasswd files come from the managers, and are kept in memory only.

mod process;
mod run;
mod tables;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use rcon_ingress::control::{Client, Status};
use rcon_proto::v1;
use rcon_session::limits;
use rcon_types::{Failure, Revision};
use tokio::sync::{Notify, watch};

pub(crate) use self::tables::Wanted;
use self::tables::key_id;
use crate::helpers::Helper;

/// The proxy of this host.
pub struct Ingress {
    helper: Arc<Helper>,
    /// The outer `None`: no reconciliation has ended yet, and a proxy that has outlived the previous daemon goes on as it is.
    wanted: watch::Sender<Option<Option<Arc<Wanted>>>>,
    /// By [`key_id`]. With them, a proxy that has crashed serves again without a manager.
    keys: watch::Sender<BTreeMap<String, v1::CertificateKey>>,
    /// The certificates whose keys neither the proxy nor this process has.
    missing: watch::Sender<Vec<v1::AssignedCertificate>>,
    applied: watch::Sender<Revision>,
    is_host_stopping: watch::Sender<bool>,
    /// Notified when the loop has tried to tell the proxy that the host stops.
    stop_announced: Notify,
    /// Notified when the proxy has been given tables.
    new_tables: Notify,
}

impl Ingress {
    /// Nothing is started yet.
    #[must_use]
    pub fn new(helper: Arc<Helper>) -> Self {
        Self {
            helper,
            wanted: watch::Sender::default(),
            keys: watch::Sender::default(),
            missing: watch::Sender::default(),
            applied: watch::Sender::new(Revision(0)),
            is_host_stopping: watch::Sender::new(false),
            stop_announced: Notify::new(),
            new_tables: Notify::new(),
        }
    }

    /// Says what the proxy is to serve. Call it before the revision that asks for this is published as reconciled.
    pub(crate) fn want(&self, wanted: Option<Wanted>) {
        self.wanted.send_replace(Some(wanted.map(Arc::new)));
    }

    /// Makes the proxy fail the health checks of load balancers until the next daemon starts. It still serves its routes.
    pub async fn announce_host_shutdown(&self) {
        self.is_host_stopping.send_replace(true);
        if tokio::time::timeout(limits::WITHDRAWAL, self.stop_announced.notified()).await.is_err() {
            tracing::warn!("could not tell the proxy for routes that the host is going down");
        }
    }

    /// Waits until this node is to run a proxy.
    pub async fn until_wanted(&self) {
        // The sender is in `self`.
        drop(self.wanted.subscribe().wait_for(|wanted| matches!(wanted, Some(Some(_)))).await);
    }

    /// Waits until the proxy has been given tables since the last such wait. It is for one caller.
    pub async fn until_new_tables(&self) {
        self.new_tables.notified().await;
    }

    /// The latest revision that both the kernel and the proxy follow.
    #[must_use]
    pub fn applied(&self) -> watch::Receiver<Revision> {
        self.applied.subscribe()
    }

    /// The certificates that must be fetched from a manager.
    #[must_use]
    pub fn missing(&self) -> watch::Receiver<Vec<v1::AssignedCertificate>> {
        self.missing.subscribe()
    }

    /// Takes keys that a manager has sent.
    pub fn add_keys(&self, fetched: Vec<v1::CertificateKey>) {
        let entry = |key: v1::CertificateKey| (key_id(&key.id, key.version), key);
        self.keys.send_modify(|keys| keys.extend(fetched.into_iter().map(entry)));
    }

    /// Why the proxy does not serve all that it should; `None` if it does, or need not.
    #[must_use]
    pub fn problem(&self) -> watch::Receiver<Option<Failure>> {
        self.helper.problem()
    }

    /// What the proxy reports; `None` if it does not run or answer.
    pub async fn status(&self) -> Option<Status> {
        Client::new(self.helper.running().await?).status().await.ok()
    }

    /// Forgets the keys of certificates that are no longer assigned. That wakes nobody.
    fn keep_only_keys_of(&self, wanted: Option<&Wanted>) {
        let ids: BTreeSet<String> =
            wanted.iter().flat_map(|wanted| &wanted.certificates).map(|assigned| key_id(&assigned.id, assigned.version)).collect();
        self.keys.send_if_modified(|keys| {
            keys.retain(|id, _| ids.contains(id.as_str()));
            false
        });
    }
}
