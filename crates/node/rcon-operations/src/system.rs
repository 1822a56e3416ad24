//! The host as a whole: what `rconctl info` shows, disk usage, events and the log filter.

use std::{path::PathBuf, sync::Arc};

use rcon_clock::now_ms;
use rcon_engine::{ContainerRecord, Engine, ListFilter};
use rcon_membership::{host::Facts, membership::Membership};
use rcon_networking::reconcile::Pass;
use rcon_proto::v1;
use rcon_session::{events::EventLog, ledger::Ledger};
use rcon_types::{Failure, FailureKind};
use tokio::sync::watch;
use tracing::info;

use super::{Messages, events, usage};

/// Changes what the process logs, by a filter such as `rcon_networking=debug,info`; with an empty one to what it logs by default. Says why it cannot.
pub type SetLogFilter = Arc<dyn Fn(&str) -> Result<(), String> + Send + Sync>;

/// The agent as people see it.
#[derive(Clone)]
pub struct System {
    /// The version of `rcond`, with its commit.
    pub version: &'static str,
    /// What the host says of itself.
    pub facts: Facts,
    /// The automatic backups that it stores.
    pub backups: super::backups::Backups,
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
    /// The details that do not change while the daemon runs.
    pub details: v1::HostDetails,
    /// What has happened here.
    pub events: Arc<EventLog>,
    /// Changes what is logged.
    pub set_log_filter: SetLogFilter,
}

impl System {
    /// The host, its containers and its place in the cluster.
    pub async fn info(&self) -> Result<v1::InfoResponse, Failure> {
        let containers = self.engine.list(ListFilter::All);
        let count = |is_meant: fn(&ContainerRecord) -> bool| {
            u32::try_from(containers.iter().filter(|record| is_meant(record)).count()).unwrap_or(u32::MAX)
        };
        let images = self.engine.images();
        let images = rcon_spawn::blocking(move || images.list().len()).await;
        let images = images.map_err(|error| Failure::from_error(FailureKind::Internal, &error))?;
        let cdi_dirs = self.engine.cdi_dirs().clone();
        let spec_dirs = cdi_dirs.0.iter().map(|path| path.display().to_string()).collect();
        let catalog = rcon_spawn::blocking(move || cdi_dirs.read()).await;
        let catalog = catalog.map_err(|error| Failure::from_error(FailureKind::Internal, &error))?;
        let cdi = Some(v1::CdiDetails { spec_dirs, devices: catalog.names().cloned().collect() });
        let ipv4_forwarding = std::fs::read_to_string("/proc/sys/net/ipv4/ip_forward").is_ok_and(|value| value.trim() != "0");
        let pass = self.passes.borrow().clone();
        let mut info = v1::InfoResponse {
            version: self.version.to_owned(),
            hostname: self.facts.hostname.clone(),
            data_dir: self.data_dir.display().to_string(),
            pid: std::process::id(),
            containers_running: count(|record| record.is_alive() && !record.paused),
            containers_paused: count(|record| record.is_alive() && record.paused),
            containers: count(|_| true),
            images: u32::try_from(images).unwrap_or(u32::MAX),
            storage_driver: self.engine.storage_driver().to_string(),
            cgroup_version: self.cgroup_version.clone(),
            details: Some(v1::HostDetails { ipv4_forwarding, cdi, time_ms: now_ms(), ..self.details.clone() }),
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
        info.warnings.extend(self.membership.manager_trouble().map(|failure| failure.to_string().replace('\n', ";")));
        info.warnings.extend(self.membership.ingress_problem().map(|failure| failure.to_string().replace('\n', ";")));
        info.warnings.extend(self.membership.helper_warnings().await.iter().map(|failure| failure.to_string().replace('\n', ";")));
        info.warnings.extend(self.engine.replaced_binds().await.iter().map(|failure| failure.to_string().replace('\n', ";")));
        info.warnings.extend(self.engine.kept_files_warning().await.map(|failure| failure.to_string().replace('\n', ";")));
        info.warnings.extend(catalog.problems().iter().map(|problem| format!("CDI: {problem}")));
        info.cluster_error = self.membership.error().map(|failure| failure.to_string().replace('\n', ";")).unwrap_or_default();
        let set_aside = self.engine.set_aside().len();
        if set_aside > 0 {
            info.warnings
                .push(format!("containers, volumes or images without a record are set aside ({set_aside}): `rconctl doctor` lists them"));
        }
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
            info.connected = view.link.current().is_some() && view.link.refusal().is_none();
            if *view.removed.borrow() {
                info.warnings
                    .push("the cluster no longer has this node as a member: run `rconctl swarm leave --force`, then join again".to_owned());
            }
        }
        Ok(info)
    }

    /// An id of this daemon in the form of a UUID, derived from the machine's id, or else its name, and the data directory.
    pub fn daemon_id(&self) -> String {
        let machine = std::fs::read_to_string("/etc/machine-id").ok().filter(|id| !id.trim().is_empty());
        let machine = machine.as_deref().unwrap_or(&self.facts.hostname);
        let hex = rcon_image::Digest::of(format!("rcon daemon {machine} {}", self.data_dir.display()).as_bytes()).hex();
        [0..8, 8..12, 12..16, 16..20, 20..32].map(|digits| &hex[digits]).join("-")
    }

    /// Changes what the daemon logs until it restarts.
    pub fn set_log_filter(&self, filter: &str) -> Result<(), Failure> {
        (self.set_log_filter)(filter).map_err(|why| {
            let failure = Failure::new(FailureKind::InvalidArgument, why).during(format!("`{filter}` is not a valid log filter"));
            failure.hint("use error, warn, info, debug or trace, also per module: rcon_networking=debug,info")
        })?;
        info!(filter, "log filter changed");
        Ok(())
    }

    /// The events that match the filters, as they happen.
    pub fn events(&self, asked: v1::EventsRequest) -> Result<Messages<v1::HostEvent>, Failure> {
        events::stream(self.events.clone(), asked, now_ms())
    }

    /// The disk space that images, containers and volumes take.
    pub async fn disk_usage(&self, asked: v1::MeasureRequest) -> Result<v1::MeasureResponse, Failure> {
        usage::measure(&self.engine, !asked.without_volumes).await
    }
}
