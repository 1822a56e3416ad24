//! A manager of the cluster, from its start to its end.

use std::{
    path::PathBuf,
    sync::{Arc, Mutex},
};

use rcon_identity::Identity;
use rcon_proto::v1;
use rcon_raft::{Consensus, RaftGate};
use rcon_rpc::{
    Routes,
    v1::{
        alerts_server::AlertsServer, certificate_authority_server::CertificateAuthorityServer, certificates_server::CertificatesServer,
        control_server::ControlServer, node_session_server::NodeSessionServer, repository_server::RepositoryServer,
        secrets_server::SecretsServer, services_server::ServicesServer, session_reports_server::SessionReportsServer,
        stacks_server::StacksServer,
    },
};
use rcon_state::State;
use rcon_types::MutexExt;
use tokio::{sync::broadcast, task::JoinSet};

use crate::{
    alerts::AlertsApi,
    ca_service::AuthorityService,
    certificates::CertificatesApi,
    control_service::ControlService,
    leader::lead_loop,
    observe::{self, Counters},
    replica::Replica,
    reports::{ReportService, report_loop},
    repository::{self, RunDataTask, api::RepositoryApi},
    secrets::SecretsApi,
    services::ServicesApi,
    session_service::SessionService,
    shared::{ManagerGate, Shared},
    stacks::StacksApi,
    task_reports::propose_loop,
};

impl ManagerGate {
    /// What managers serve on 2377/tcp: `Control`, `Services`, `Secrets`, `NodeSession`, `SessionReports`, `CertificateAuthority` and, behind its own gate,
    /// `Raft`. Serve them on every node from the start: they say so while the node is no manager.
    #[must_use]
    pub fn routes(&self, raft: &RaftGate) -> Routes {
        self.local_routes()
            .add_service(NodeSessionServer::new(SessionService::new(self.clone())))
            .add_service(SessionReportsServer::new(ReportService::new(self.clone())))
            .add_service(CertificateAuthorityServer::new(AuthorityService::new(self.clone())))
            .add_service(raft.service())
    }

    /// What managers serve on the unix socket: `Control`, `Services`, `Stacks`, `Alerts`, `Secrets`, `Certificates` and `Repository`.
    #[must_use]
    pub fn local_routes(&self) -> Routes {
        Routes::new(ControlServer::new(ControlService::new(self.clone())))
            .add_service(ServicesServer::new(ServicesApi { gate: self.clone() }))
            .add_service(StacksServer::new(StacksApi { gate: self.clone() }))
            .add_service(AlertsServer::new(AlertsApi { gate: self.clone() }))
            .add_service(SecretsServer::new(SecretsApi { gate: self.clone() }))
            .add_service(CertificatesServer::new(CertificatesApi { gate: self.clone() }))
            .add_service(RepositoryServer::new(RepositoryApi { gate: self.clone() }))
    }
}

/// A manager at work. Dropping it stops its loops; [`Manager::shutdown`] also sends its nodes elsewhere and stops Raft.
pub struct Manager {
    shared: Arc<Shared>,
    gate: ManagerGate,
    work: JoinSet<()>,
    counters: Arc<Mutex<Counters>>,
}

impl Manager {
    /// Puts a manager behind the gate: from now on its services answer. Must be called inside a tokio runtime.
    #[must_use]
    pub fn new(consensus: Consensus, identity: Arc<Identity>, gate: &ManagerGate) -> Self {
        let shared = Arc::new(Shared::new(Replica::new(consensus), identity));
        let mut work = JoinSet::new();
        work.spawn(rcon_spawn::boxed(report_loop(Arc::clone(&shared))));
        work.spawn(rcon_spawn::boxed(lead_loop(Arc::clone(&shared))));
        work.spawn(rcon_spawn::boxed(propose_loop(Arc::clone(&shared))));
        work.spawn(rcon_spawn::boxed(crate::fanout::run(Arc::clone(&shared))));
        work.spawn(rcon_spawn::boxed(crate::reached_addresses::follow_raft(Arc::clone(&shared))));
        work.spawn(rcon_spawn::boxed(crate::floating::run(Arc::clone(&shared))));
        gate.set(Some(Arc::clone(&shared)));
        Self { shared, gate: gate.clone(), work, counters: Arc::default() }
    }

    /// Names this build. From then on, sessions move between managers of the same build without a comparison of whole assignments.
    pub fn set_build(&self, version: &'static str) {
        self.shared.build.get_or_init(|| version);
    }

    /// Names the local socket of this node's daemon, which looks images up and checks tunnels for the manager.
    pub fn set_daemon_socket(&self, path: PathBuf) {
        self.shared.daemon_socket.get_or_init(|| path);
    }

    /// Sends the events of services, secrets, configs, nodes and networks from now on, and counts for [`Manager::metrics`]. Call it once.
    pub fn observe(&mut self, events: broadcast::Sender<v1::HostEvent>) {
        self.work.spawn(rcon_spawn::boxed(observe::run(self.shared.replica.clone(), events, Arc::clone(&self.counters))));
    }

    /// Writes automatic backups through `store` whenever this manager leads. Call it once.
    pub fn back_up_to(&mut self, store: crate::backups::StoreBackup) {
        self.work.spawn(rcon_spawn::boxed(crate::backups::run(Arc::clone(&self.shared), store)));
    }

    /// Says how tasks for snapshots and off-site backups reach their nodes. Call it once.
    pub fn run_data_tasks_with(&self, run: RunDataTask) {
        self.shared.backups.run_task.get_or_init(|| run);
    }

    /// The metrics of services, routes and certificates as this manager has applied them, in Prometheus' text format.
    #[must_use]
    pub fn metrics(&self) -> String {
        let counters = self.counters.locked().clone();
        let state = self.state();
        let standbys = crate::replication::views(&self.shared, &state);
        counters.text(&state)
            + &observe::backup_metrics(&state)
            + &observe::route_metrics(&state, rcon_clock::now_ms())
            + &observe::standbys::text(&standbys)
            + &repository::leader::metrics(&self.shared)
    }

    /// The state as it is applied here.
    #[must_use]
    pub fn state(&self) -> State {
        self.shared.replica.state()
    }

    /// The consensus of this manager.
    #[must_use]
    pub fn consensus(&self) -> &Consensus {
        self.shared.replica.consensus()
    }

    /// Takes the manager from behind its gate, sends its nodes to others, ends its loops and stops Raft.
    pub async fn shutdown(mut self) {
        self.gate.set(None);
        self.shared.sessions.end_all();
        self.work.shutdown().await;
        self.shared.replica.consensus().shutdown().await;
    }
}

impl Drop for Manager {
    fn drop(&mut self) {
        self.gate.set(None);
        self.shared.sessions.end_all();
    }
}
