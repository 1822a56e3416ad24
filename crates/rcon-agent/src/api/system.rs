//! The service `System`: what `rconctl info` shows.

use std::{
    path::PathBuf,
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use rcon_engine::{ContainerRecord, Engine, ListFilter};
use rcon_proto::v1;
use rcon_rpc::{
    failure_to_status,
    tonic::{self, Request, Response, Status},
    v1::system_server::System,
};
use rcon_types::{Failure, FailureKind};
use tokio::sync::watch;
use tracing::info;

use super::events;
use crate::{cluster::membership::Membership, events::EventLog, host::Facts, network::reconcile::Pass, session::ledger::Ledger};

/// Changes what the process logs, by a filter such as `rcon_agent=debug,info`; with an empty one to what it logs by default. Says why it cannot.
pub type SetLogFilter = Arc<dyn Fn(&str) -> Result<(), String> + Send + Sync>;

/// The agent as people see it.
pub struct SystemService {
    /// What the host says of itself.
    pub facts: Facts,
    /// Where everything is kept.
    pub data_dir: PathBuf,
    /// Its containers and images.
    pub engine: Engine,
    /// Its place in a cluster.
    pub membership: Arc<Membership>,
    /// What the cluster wants of it.
    pub ledger: Arc<Ledger>,
    /// What its kernel follows.
    pub passes: watch::Receiver<Pass>,
    /// `1`, `2` or `hybrid`.
    pub cgroup_version: String,
    /// What has happened here.
    pub events: Arc<EventLog>,
    /// Changes what is logged.
    pub set_log_filter: SetLogFilter,
}

#[tonic::async_trait]
impl System for SystemService {
    async fn info(&self, _: Request<v1::InfoRequest>) -> Result<Response<v1::InfoResponse>, Status> {
        let containers = self.engine.list(ListFilter::All);
        let count = |is_meant: fn(&ContainerRecord) -> bool| {
            u32::try_from(containers.iter().filter(|record| is_meant(record)).count()).unwrap_or(u32::MAX)
        };
        let images = self.engine.images();
        let images = tokio::task::spawn_blocking(move || images.list().len()).await.map_err(|e| Status::internal(e.to_string()))?;
        let pass = self.passes.borrow().clone();
        let mut info = v1::InfoResponse {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            hostname: self.facts.hostname.clone(),
            data_dir: self.data_dir.display().to_string(),
            pid: std::process::id(),
            containers_running: count(|record| record.is_alive() && !record.paused),
            containers_paused: count(|record| record.is_alive() && record.paused),
            containers: count(|_| true),
            images: u32::try_from(images).unwrap_or(u32::MAX),
            storage_driver: self.engine.storage_driver().to_string(),
            cgroup_version: self.cgroup_version.clone(),
            kernel: self.facts.kernel.clone(),
            operating_system: self.facts.operating_system.clone(),
            architecture: self.facts.architecture.clone(),
            processors: self.facts.processors,
            memory_bytes: self.facts.memory_bytes,
            revision: self.ledger.current().revision,
            applied_revision: pass.revision.0,
            warnings: pass.problems.iter().map(|problem| problem.failure.to_string().replace('\n', ";")).collect(),
            ..Default::default()
        };
        info.warnings.extend(self.membership.troubles().iter().map(|failure| failure.to_string().replace('\n', ";")));
        info.locked = self.membership.is_locked();
        if let Some(kept) = self.membership.kept_identity().filter(|_| info.locked) {
            info.cluster_id = kept.cluster_id.to_bytes().to_vec().into();
            info.node_id = kept.node_id.to_bytes().to_vec().into();
        }
        if let Some(view) = self.membership.view() {
            let own = view.identity.own();
            info.cluster_id = own.cluster_id.to_bytes().to_vec().into();
            info.node_id = own.node_id.to_bytes().to_vec().into();
            info.role = v1::Role::from(own.role).into();
            info.control_address = view.settings.borrow().advertised.to_string();
            let here = view.link.own().map(|_| info.control_address.clone());
            info.manager_addresses =
                here.into_iter().chain(view.link.candidates().into_iter().map(|candidate| candidate.address)).collect();
            info.connected = view.link.current().is_some();
            if *view.removed.borrow() {
                info.warnings
                    .push("the cluster says that this node is not its member: `rconctl swarm leave --force`, then join again".to_owned());
            }
        }
        Ok(Response::new(info))
    }

    async fn set_log_filter(&self, request: Request<v1::SetLogFilterRequest>) -> Result<Response<v1::SetLogFilterResponse>, Status> {
        let filter = request.into_inner().filter;
        (self.set_log_filter)(&filter).map_err(|why| {
            let failure = Failure::new(FailureKind::InvalidArgument, why).during(format!("`{filter}` is no filter of a log"));
            failure_to_status(failure.hint("error, warn, info, debug or trace, and the same for a part: rcon_agent=debug,info"))
        })?;
        info!(filter, "another filter of the log holds");
        Ok(Response::new(v1::SetLogFilterResponse {}))
    }

    type EventsStream = events::Events;

    async fn events(&self, request: Request<v1::EventsRequest>) -> Result<Response<Self::EventsStream>, Status> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let now_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
        Ok(Response::new(events::stream(self.events.clone(), request.into_inner(), now_ms)))
    }
}
