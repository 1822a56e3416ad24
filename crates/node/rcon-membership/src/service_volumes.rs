//! Asks the managers which of this host's volumes services need, and on which nodes the volumes of services are.

mod twins;

use std::{collections::BTreeMap, sync::Arc};

use rcon_engine::{Engine, VolumeContent, volume_labels};
use rcon_proto::{
    Bytes,
    convert::id_bytes,
    v1,
    volumes::{NODE_REMOVED, OBSOLETE, UNFINISHED_MOVE, local_name},
};
use rcon_types::{Failure, FailureKind};
use tokio::time::timeout;

pub use self::twins::SEPARATE_COPY_LABEL;
use super::{control::Control, membership::Membership, view::View};
use crate::limits::{VOLUME_LOOKUP, VOLUME_LOOKUP_BATCH};

/// The most copies, and the most slots of each, that a message names.
const NAMED: usize = 5;

/// What the cluster knows of this host's volumes.
#[derive(Clone)]
pub struct ServiceVolumes {
    engine: Engine,
    membership: Arc<Membership>,
    control: Control,
}

/// Where services have a volume of which they do not use this host's copy.
#[derive(Debug, PartialEq, Eq)]
pub struct Elsewhere {
    /// A sentence that names the slots and their nodes.
    pub message: String,
    /// The first of those nodes.
    pub node: String,
    /// All of them were removed from the cluster.
    is_lost: bool,
    /// This host has a copy that the slots have given up, or that a move has not finished.
    is_stale_here: bool,
}

impl ServiceVolumes {
    /// Those of whatever cluster this host is in.
    pub fn new(engine: Engine, membership: Arc<Membership>, control: Control) -> Self {
        Self { engine, membership, control }
    }

    /// Those of `names` that an existing service would use again. None on a host that is in no cluster.
    pub async fn needed(&self, names: &[String]) -> Result<Option<BTreeMap<String, v1::NeededVolume>>, Failure> {
        let Some(view) = self.view()? else { return Ok(None) };
        let mut needed = BTreeMap::new();
        for batch in names.chunks(VOLUME_LOOKUP_BATCH) {
            let global_services = batch.iter().filter_map(|name| Some((name.clone(), self.global_service(name)?))).collect();
            let found = ask(&view, v1::FindNeededVolumesRequest { names: batch.to_vec(), global_services, ..Default::default() }).await?;
            needed.extend(found.volumes.into_iter().map(|volume| (volume.name.clone(), volume)));
        }
        Ok(Some(needed))
    }

    /// The global service for which this host has kept an anonymous volume. The cluster has no claim on that.
    fn global_service(&self, name: &str) -> Option<String> {
        let mut labels = self.engine.volume(name).ok()?.record.labels;
        labels.remove(volume_labels::SLOT).filter(|slot| slot == volume_labels::GLOBAL_SLOT)?;
        labels.remove(volume_labels::SERVICE)
    }

    /// Where slots use a volume of this name, unless this host has the same files.
    pub async fn elsewhere(&self, name: &str) -> Result<Option<Elsewhere>, Failure> {
        Ok(self.copies(name).await?.and_then(|(copies, own)| Elsewhere::among(copies, &own)))
    }

    /// The warning for a command that reads this host's volume, if slots use other copies instead of it, or if that is unknown.
    /// Unless the user has chosen this node, it also names the copies that slots use besides it.
    ///
    /// # Errors
    /// When this host's copy is stale, and the command has not named its node.
    pub async fn check_source(&self, name: &str, hostname: &str, is_addressed: bool) -> Result<Option<String>, Failure> {
        let (mut copies, own) = match self.copies(name).await {
            Ok(Some(found)) => found,
            Ok(None) => return Ok(None),
            Err(failure) => return Ok(Some(failed_lookup_warning(name, hostname, &failure))),
        };
        if let Some(elsewhere) = Elsewhere::among(copies.clone(), &own) {
            return if elsewhere.is_stale_here && !is_addressed { Err(elsewhere.stale(name)) } else { Ok(Some(elsewhere.warning())) };
        }
        copies.retain(|copy| copy.node_id != own);
        // On a worker, the user has chosen the node by logging in to it.
        let others = Elsewhere::among(copies, &own).filter(|_| !is_addressed && self.is_manager());
        Ok(others.map(|others| format!("{}; {}", others.message, only_here(hostname))))
    }

    /// The recorded copies of a volume, and this node's id.
    async fn copies(&self, name: &str) -> Result<Option<(Vec<v1::VolumeView>, Bytes)>, Failure> {
        if name.is_empty() {
            return Ok(None);
        }
        if self.engine.volume_content(&local_name(name)).await? == Some(VolumeContent::External) {
            return Ok(None);
        }
        let Some(view) = self.view()? else { return Ok(None) };
        let copies = if self.is_manager() {
            in_time(Box::pin(self.control.recorded_volumes(name))).await?
        } else {
            ask(&view, v1::FindNeededVolumesRequest { locate: name.to_owned(), ..Default::default() }).await?.copies
        };
        Ok(Some((copies, id_bytes(view.identity.node_id()))))
    }

    /// None on a host that is in no cluster. A locked manager, or a node that could not rejoin, still belongs to its cluster.
    fn view(&self) -> Result<Option<View>, Failure> {
        let Some(view) = self.membership.view() else { return self.membership.troubles().pop().map_or(Ok(None), Err) };
        let is_removed = *view.removed.borrow();
        Ok((!is_removed).then_some(view))
    }

    /// Whether this node is a manager.
    pub fn is_manager(&self) -> bool {
        self.control.is_manager()
    }

    /// The warning for a command that shows this host's volume of a name, if a service's data is not in it. A worker asks nobody.
    pub async fn warning(&self, name: &str) -> Option<String> {
        self.membership.view()?;
        let elsewhere = if self.is_manager() { self.elsewhere(name).await } else { Ok(None) };
        match (elsewhere, self.engine.volume_content(&local_name(name)).await.ok()??) {
            (Ok(Some(elsewhere)), _) => Some(elsewhere.warning()),
            (_, VolumeContent::Lost) => Some(missing_warning(name)),
            (Ok(None), _) | (_, VolumeContent::Data | VolumeContent::Filling) => None,
            (Err(failure), _) => Some(empty_warning(name, &failure)),
        }
    }
}

impl Elsewhere {
    /// The message for a command that goes on with this host's volume.
    pub fn warning(&self) -> String {
        format!("{}; this command uses a different volume of that name", self.message)
    }

    /// Refuses a command that would use this host's stale copy.
    fn stale(&self, name: &str) -> Failure {
        let hint =
            format!("run the command on node {}; on a manager, `rconctl volume export --node NODE {name}` saves either copy", self.node);
        Failure::new(FailureKind::FailedPrecondition, format!("{}; the copy on this node is obsolete", self.message)).hint(hint)
    }

    fn among(mut copies: Vec<v1::VolumeView>, own: &[u8]) -> Option<Self> {
        let is_stale_here = copies.iter().any(|copy| copy.node_id[..] == *own && [OBSOLETE, UNFINISHED_MOVE].contains(&&*copy.condition));
        copies.retain(|copy| !copy.slots.is_empty());
        let first = copies.first().filter(|_| copies.iter().all(|copy| copy.node_id[..] != *own))?;
        let place = |copy: &v1::VolumeView| {
            let condition = if copy.condition.is_empty() { String::new() } else { format!(" ({})", copy.condition) };
            format!("of {} is on node {}{condition}", copy.slots[..copy.slots.len().min(NAMED)].join(", "), copy.node)
        };
        let places = Vec::from_iter(copies.iter().take(NAMED).map(place)).join(", and that ");
        let is_lost = copies.iter().all(|copy| copy.condition == NODE_REMOVED);
        Some(Self { message: format!("volume `{}` {places}", first.name), node: first.node.clone(), is_lost, is_stale_here })
    }
}

async fn ask(view: &View, asked: v1::FindNeededVolumesRequest) -> Result<v1::FindNeededVolumesResponse, Failure> {
    let answer = view
        .link
        .ask("which volumes services need", asked, |mut manager, request| async move { manager.find_needed_volumes(request).await });
    in_time(Box::pin(answer)).await
}

async fn in_time<T>(answer: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let late = |_| Failure::new(FailureKind::DeadlineExceeded, "no manager with a quorum answered");
    timeout(VOLUME_LOOKUP, answer).await.map_err(late)?
}

/// The warning for a command that reads this host's volume although the other copies are unknown.
pub fn failed_lookup_warning(name: &str, hostname: &str, failure: &Failure) -> String {
    format!("could not check whether services use volume `{name}` on other nodes: {}; {}", failure.message, only_here(hostname))
}

fn empty_warning(name: &str, lookup: &Failure) -> String {
    format!("volume `{name}` is empty, and a service may have it on another node: {}", lookup.message)
}

fn missing_warning(name: &str) -> String {
    format!("the files of volume `{name}` are missing; services use new ones only after `rconctl volume adopt`")
}

fn only_here(hostname: &str) -> String {
    format!("this command uses only the copy on node {hostname}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_is_elsewhere_unless_a_slot_uses_the_local_copy() {
        let copy = |node: u8, slot: Option<&str>, condition: &str| v1::VolumeView {
            name: "data".into(),
            node: format!("h{node}"),
            node_id: vec![node].into(),
            slots: slot.map(str::to_owned).into_iter().collect(),
            condition: condition.into(),
            ..Default::default()
        };
        let copies = vec![copy(1, None, "obsolete"), copy(2, Some("db.1"), ""), copy(3, Some("db.2"), "node down")];
        let message = "volume `data` of db.1 is on node h2, and that of db.2 is on node h3 (node down)".to_owned();
        assert_eq!(
            Elsewhere::among(copies.clone(), &[1]),
            Some(Elsewhere { message, node: "h2".into(), is_lost: false, is_stale_here: true })
        );
        assert_eq!(Elsewhere::among(copies[..1].to_vec(), &[2]), None);
        assert_eq!(Elsewhere::among(copies, &[3]), None);
    }
}
