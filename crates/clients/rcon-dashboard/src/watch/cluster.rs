//! Polls the manager's revision, and reads the cluster's objects when it has changed.

use std::{sync::Arc, time::Duration};

use rcon_clock::now_ms;
use rcon_health::{
    cluster::{Cluster, Host, Node, Status},
    network::Network,
    route::{Certificate, Route},
    service::{Service, Task},
    state,
};
use rcon_types::{Failure, FailureKind};
use tokio::time::{Instant, sleep};

use crate::{daemon::Daemon, hub::Hub, limits, model::events};

pub async fn run(hub: &Hub) {
    let mut poller = Poller { daemon: &hub.daemon, refreshed: Instant::now(), backoff: limits::RETRY };
    loop {
        let (before, begin) = (hub.cluster(), Instant::now());
        let (after, pause) = match Box::pin(poller.poll(&before)).await {
            // The lists of a large cluster must not keep a processor of the manager busy all the time.
            Ok(after) => {
                poller.backoff = limits::RETRY;
                (after, begin.elapsed().clamp(limits::POLL, limits::MAX_POLL))
            }
            Err(failure) => (Some(before.disconnected(failure.clone())), poller.recover(&failure)),
        };
        if let Some(after) = after.filter(|after| *after != *before) {
            let events = events::of_tasks(&before, &after, now_ms());
            hub.cluster.send_replace(Arc::new(after));
            hub.events.send_modify(|log| events.into_iter().for_each(|event| log.push(event)));
        }
        sleep(pause).await;
    }
}

struct Poller<'a> {
    daemon: &'a Daemon,
    /// When the nodes were last read.
    refreshed: Instant,
    backoff: Duration,
}

impl Poller<'_> {
    /// The cluster as it is now, or `None` if nothing was due. Fails only if the daemon does not answer.
    async fn poll(&mut self, before: &Cluster) -> Result<Option<Cluster>, Failure> {
        if before.has_quorum() {
            match self.daemon.revision().await {
                Ok(revision) if revision == before.revision && self.refreshed.elapsed() < limits::REFRESH => return Ok(None),
                Ok(revision) => {
                    if let Ok(after) = self.read(before, before.host.clone(), revision).await {
                        return Ok(Some(after));
                    }
                }
                // The calls below find out why.
                Err(_) => {}
            }
        }
        let info = self.daemon.info().await?;
        let (status, host) = (Status::of(&info), Host::from(&info));
        if status != Status::Manager {
            return Ok(Some(Cluster { status, host, ..Cluster::default() }));
        }
        let failure = match self.daemon.revision().await {
            // That has confirmed the quorum, so a list that fails leaves the state unknown.
            Ok(revision) => return self.read(before, host, revision).await.map(Some),
            Err(failure) => failure,
        };
        // Without a quorum a manager still lists the nodes that it knows. Services and tasks stay as they were last seen.
        let nodes = self.daemon.nodes().await?.iter().map(Node::from).collect();
        Ok(Some(Cluster { status, host, error: Some(failure.into()), nodes, ..before.clone() }))
    }

    async fn read(&mut self, before: &Cluster, host: Host, revision: u64) -> Result<Cluster, Failure> {
        self.refreshed = Instant::now();
        let views = self.daemon.nodes().await?;
        let nodes = views.iter().map(Node::from).collect();
        let mut after = Cluster { status: Status::Manager, host, error: None, revision, nodes, ..before.clone() };
        if revision != before.revision || !before.has_quorum() || before.tasks.iter().any(Task::is_starting) {
            let (services, tasks, networks) = tokio::try_join!(self.daemon.services(), self.daemon.tasks(), self.daemon.networks())?;
            after.services = services.iter().map(|service| Service::new(service, &views)).collect();
            after.tasks = tasks.iter().map(Task::from).collect();
            after.networks = networks.iter().map(|network| Network::new(network, false)).collect();
        }
        // These also change with the time.
        let (routes, certificates) = tokio::try_join!(self.daemon.routes(), self.daemon.certificates())?;
        after.routes = routes.iter().map(Route::from).collect();
        after.certificates = certificates.iter().map(Certificate::from).collect();
        let states = state::of_services(&after, now_ms());
        after.services.iter_mut().zip(states).for_each(|(service, state)| service.state = state);
        Ok(after)
    }

    /// Prepares the next attempt, and returns the time to wait for it.
    fn recover(&mut self, failure: &Failure) -> Duration {
        // A call that only timed out may be waiting for ssh to ask for a password.
        if failure.kind != FailureKind::DeadlineExceeded {
            self.daemon.reconnect();
        }
        let pause = self.backoff;
        self.backoff = (pause * 3 / 2).min(limits::MAX_RETRY);
        pause
    }
}
