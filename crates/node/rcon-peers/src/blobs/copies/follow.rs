//! A manager's loop that follows the services, fetches the images that no registry has, and has those of running services copied.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::pending,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::join_all;
use rcon_image::{ImageName, RepositoryDigest};
use rcon_membership::members::Member;
use rcon_proto::{replication::STANDBY_EVENT, v1};
use rcon_rpc::{batches::collect, tonic::Response};
use rcon_types::{Failure, NodeId};
use tokio::{
    sync::broadcast::{
        Receiver,
        error::{RecvError, TryRecvError},
    },
    time::sleep,
};
use tracing::{debug, warn};

use super::{
    ImageCopies, Others,
    schedule::{Outcome, RECHECK, RETRY, Schedule},
};

/// Changes within this time are handled together.
const SETTLE: Duration = Duration::from_secs(1);
/// The workers that one check asks for an image. Each further check asks the next ones.
const SEARCHED_WORKERS: usize = 16;

/// An image, and the nodes of which one must have it: see [`v1::WantedImageCopy`].
type WantedCopy = (String, Vec<NodeId>);

impl ImageCopies {
    /// Follows the services whenever this node is a manager, for ever. `events` are those of the manager in this process.
    pub async fn run(self, mut events: Option<Receiver<v1::HostEvent>>) {
        let (mut schedule, mut copies, mut assignments) = (Schedule::default(), Schedule::default(), self.ledger.watch());
        loop {
            let managers = assignments.borrow_and_update().managers.clone();
            let pause = Box::pin(self.check_due(&mut schedule, &mut copies)).await.unwrap_or_else(|failure| {
                debug!(%failure, "could not list the images of services");
                RETRY
            });
            let managers_changed = async { assignments.wait_for(|set| set.managers != managers).await.is_ok() };
            let nodes_changed = tokio::select! {
                () = sleep(pause) => false,
                is_of_node = next_change(&mut events) => is_of_node,
                true = managers_changed => true,
            };
            sleep(SETTLE).await;
            if events.as_mut().is_some_and(drain) || nodes_changed {
                schedule.nodes_changed(Instant::now());
                copies.nodes_changed(Instant::now());
            }
        }
    }

    /// Checks the images that are due, one at a time. Returns the time until the next one is.
    async fn check_due(&self, schedule: &mut Schedule<String>, copies: &mut Schedule<WantedCopy>) -> Result<Duration, Failure> {
        let managers = self.managers();
        let Some(view) = self.members.view() else {
            // Stored assignments may be there before the node has resumed its membership, or is unlocked.
            return Ok(if managers.is_empty() { RECHECK } else { RETRY });
        };
        if !managers.contains(&view.identity.node_id()) {
            return Ok(RECHECK);
        }
        let list = view.link.ask("for the images of services", v1::ListServiceImagesRequest {}, |mut manager, request| async move {
            collect(manager.list_service_images(request)).await.map(Response::new)
        });
        let list = list.await?;
        let due = schedule.due(list.images, Instant::now());
        if !due.is_empty() {
            self.members.refreshed().await;
            let Some(mut others) = self.others().await else { return Ok(RETRY) };
            for (image, failures) in due {
                let outcome = Box::pin(self.check(&image, failures, &mut others)).await.unwrap_or_else(|failure| {
                    warn!(%failure, image, "could not copy the image of a service that no registry has; retrying");
                    Outcome::Failed
                });
                schedule.record(&image, outcome, Instant::now());
            }
        }
        Box::pin(self.make_copies(list.copies, copies, view.identity.node_id())).await;
        Ok(schedule.pause(Instant::now()).min(copies.pause(Instant::now())))
    }

    /// Has those copies made that are due. Only the ready manager with the lowest id does so.
    async fn make_copies(&self, wanted: Vec<v1::WantedImageCopy>, schedule: &mut Schedule<WantedCopy>, own: NodeId) {
        let key = |copy: v1::WantedImageCopy| -> WantedCopy {
            (copy.image, copy.node_ids.iter().filter_map(|id| NodeId::from_slice(id).ok()).collect())
        };
        let due = schedule.due(wanted.into_iter().map(key).collect(), Instant::now());
        let members = if due.iter().any(|((_, nodes), _)| !nodes.is_empty()) {
            self.members.refreshed().await;
            self.members.all_or_last().await
        } else {
            Arc::default()
        };
        let ready: BTreeMap<NodeId, &Member> = members.iter().filter(|member| member.is_ready).map(|member| (member.id, member)).collect();
        let is_in_charge = !self.managers().iter().any(|manager| *manager < own && ready.contains_key(manager));
        for (copy, _) in due {
            let nodes: Vec<Member> = copy.1.iter().filter_map(|id| ready.get(id).copied().cloned()).collect();
            let outcome = match copy.0.parse::<ImageName>() {
                Ok(_) if nodes.is_empty() => Outcome::Failed,
                Ok(name) if is_in_charge => match Box::pin(self.copy_to_standby(&nodes, &name)).await {
                    Ok(()) => Outcome::Copied,
                    Err(failure) => {
                        warn!(%failure, image = %name, "could not copy the image of a running service; retrying");
                        Outcome::Failed
                    }
                },
                _ => Outcome::Copied,
            };
            schedule.record(&copy, outcome, Instant::now());
        }
    }

    async fn check(&self, image: &str, failures: u32, others: &mut Others) -> Result<Outcome, Failure> {
        // No node can run it, and its tasks say so.
        let Ok(name) = image.parse::<ImageName>() else { return Ok(Outcome::InRegistry) };
        let digests = match self.transfers.store().resolve(image) {
            Ok(here) => Some(here.digests.clone()),
            Err(_) => self.search(&name, failures, others).await,
        };
        // It may be in a registry, and not pulled yet.
        let Some(digests) = digests else { return Ok(Outcome::Failed) };
        if digests.iter().any(|known| Some(known.digest) == name.digest && known.repository == *name.reference.repository()) {
            return Ok(Outcome::InRegistry);
        }
        self.keep(&name).await?;
        if others.all_managers == 1 && others.exist {
            if others.workers.is_empty() {
                return Ok(Outcome::Failed);
            }
            self.copy_to_standby(&others.workers, &name).await?;
        }
        Ok(Outcome::Copied)
    }

    /// Where registries have an image, by the nodes that have it. None if none of those asked does. Silent nodes are taken from `others`.
    async fn search(&self, name: &ImageName, failures: u32, others: &mut Others) -> Option<Vec<RepositoryDigest>> {
        let count = others.workers.len();
        let first = (failures as usize).wrapping_mul(SEARCHED_WORKERS) % count.max(1);
        let workers = others.workers.iter().cycle().skip(first).take(SEARCHED_WORKERS.min(count));
        let asked: Vec<Member> = others.managers.iter().chain(workers).cloned().collect();
        let mut calls = Vec::new();
        for member in &asked {
            calls.push(self.find(member, name, String::new()));
        }
        let (mut digests, mut silent) = (None::<Vec<RepositoryDigest>>, BTreeSet::<NodeId>::new());
        for (answer, member) in join_all(calls).await.into_iter().zip(&asked) {
            match answer {
                Ok(Some(found)) => digests.get_or_insert_default().extend(found.digests.iter().filter_map(|digest| digest.parse().ok())),
                Ok(None) => {}
                Err(_) => silent.extend([member.id]),
            }
        }
        others.managers.retain(|member| !silent.contains(&member.id));
        others.workers.retain(|member| !silent.contains(&member.id));
        digests
    }
}

/// Waits for an event of a service, a node or a standby, and returns whether it may be of a node.
async fn next_change(events: &mut Option<Receiver<v1::HostEvent>>) -> bool {
    let Some(events) = events else { return pending().await };
    loop {
        match events.recv().await {
            Ok(event) if ["service", "node", STANDBY_EVENT].contains(&event.kind.as_str()) => return event.kind == "node",
            Ok(_) => {}
            Err(RecvError::Lagged(_)) => return true,
            Err(RecvError::Closed) => return pending().await,
        }
    }
}

/// Takes the events that wait, and returns whether one may be of a node.
fn drain(events: &mut Receiver<v1::HostEvent>) -> bool {
    let mut is_of_node = false;
    loop {
        match events.try_recv() {
            Ok(event) => is_of_node |= event.kind == "node",
            Err(TryRecvError::Lagged(_)) => is_of_node = true,
            Err(TryRecvError::Empty | TryRecvError::Closed) => return is_of_node,
        }
    }
}
