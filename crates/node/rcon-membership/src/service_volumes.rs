//! Asks the managers which of this host's volumes services need, and on which nodes the volumes of services are.

use std::{collections::BTreeMap, sync::Arc};

use rcon_engine::{Engine, VolumeContent};
use rcon_proto::{Bytes, convert::id_bytes, v1};
use rcon_types::{Failure, FailureKind};
use tokio::time::timeout;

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
            let found = ask(&view, v1::FindNeededVolumesRequest { names: batch.to_vec(), ..Default::default() }).await?;
            needed.extend(found.volumes.into_iter().map(|volume| (volume.name.clone(), volume)));
        }
        Ok(Some(needed))
    }

    /// Where slots use a volume of this name, unless this host has the same files. A worker learns that only of volumes that it has.
    pub async fn elsewhere(&self, name: &str) -> Result<Option<Elsewhere>, Failure> {
        Ok(self.copies(name).await?.and_then(|(copies, own)| Elsewhere::among(copies, &own)))
    }

    /// The warning for a command that reads this host's volume, if slots use other copies instead of it, or if that is unknown.
    /// Unless the user has chosen this node, it also names the copies that slots use besides it.
    pub async fn source_warning(&self, name: &str, hostname: &str, is_chosen: bool) -> Option<String> {
        let (mut copies, own) = match self.copies(name).await {
            Ok(found) => found?,
            Err(failure) => return Some(failed_lookup_warning(name, hostname, &failure)),
        };
        let is_used_here = copies.iter().any(|copy| copy.node_id == own && !copy.slots.is_empty());
        copies.retain(|copy| copy.node_id != own);
        let others = Elsewhere::among(copies, &own).filter(|_| !(is_used_here && is_chosen))?;
        Some(if is_used_here { format!("{}; {}", others.message, only_here(hostname)) } else { others.warning() })
    }

    /// The recorded copies of a volume, and this node's id.
    async fn copies(&self, name: &str) -> Result<Option<(Vec<v1::VolumeView>, Bytes)>, Failure> {
        if name.is_empty() {
            return Ok(None);
        }
        let content = self.engine.volume_content(name).await?;
        if content == Some(VolumeContent::External) {
            return Ok(None);
        }
        let Some(view) = self.view()? else { return Ok(None) };
        let copies = match content {
            _ if self.is_manager() => in_time(Box::pin(self.control.recorded_volumes(name))).await?,
            Some(_) => ask(&view, v1::FindNeededVolumesRequest { locate: name.to_owned(), ..Default::default() }).await?.copies,
            None => Vec::new(),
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

    /// The warning for a command that uses this host's volume of a name, if a service's data is not in it. A worker asks nobody.
    pub async fn warning(&self, name: &str) -> Option<String> {
        self.membership.view()?;
        let elsewhere = if self.is_manager() { self.elsewhere(name).await } else { Ok(None) };
        match (elsewhere, self.engine.volume_content(name).await.ok()??) {
            (Ok(Some(elsewhere)), _) => Some(elsewhere.warning()),
            (_, VolumeContent::Lost) => {
                Some(format!("the files of volume `{name}` are missing; services use new ones only after `rconctl volume adopt`"))
            }
            (Ok(None), _) | (_, VolumeContent::Data | VolumeContent::Filling) => None,
            (Err(failure), _) => Some(format!("volume `{name}` is empty, and a service may have it on another node: {}", failure.message)),
        }
    }
}

impl Elsewhere {
    /// The message for a command that goes on with this host's volume.
    pub fn warning(&self) -> String {
        format!("{}; this command uses a different volume of that name", self.message)
    }

    fn among(mut copies: Vec<v1::VolumeView>, own: &[u8]) -> Option<Self> {
        copies.retain(|copy| !copy.slots.is_empty());
        let first = copies.first().filter(|_| copies.iter().all(|copy| copy.node_id[..] != *own))?;
        let place = |copy: &v1::VolumeView| {
            let condition = if copy.condition.is_empty() { String::new() } else { format!(" ({})", copy.condition) };
            format!("of {} is on node {}{condition}", copy.slots[..copy.slots.len().min(NAMED)].join(", "), copy.node)
        };
        let places = Vec::from_iter(copies.iter().take(NAMED).map(place)).join(", and that ");
        Some(Self { message: format!("volume `{}` {places}", first.name), node: first.node.clone() })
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
        assert_eq!(Elsewhere::among(copies.clone(), &[1]), Some(Elsewhere { message, node: "h2".into() }));
        assert_eq!(Elsewhere::among(copies[..1].to_vec(), &[2]), None);
        assert_eq!(Elsewhere::among(copies, &[3]), None);
    }
}
