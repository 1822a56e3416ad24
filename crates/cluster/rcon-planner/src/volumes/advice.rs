//! Says why its volumes keep a task pending. Each message ends in commands that get it running.

use std::collections::BTreeSet;

use rcon_proto::{
    binds::is_path,
    v1::{self, Availability, PendingDetail},
    volumes::MAY_BE_EMPTY_LABEL,
};
use rcon_state::State;
use rcon_types::NodeId;

use super::{
    commands::{copy_and_adopt, is_unavailable, removal},
    listing::{node_list, node_name},
    needs::{Need, Needs, Obstacle, Place},
    survey::former_node,
    tasks::is_down,
};
use crate::{
    constraint, outdated,
    pending_detail::{no_node, waiting},
    scheduler::check_node,
};

/// The most nodes for which a message tries whether a move or an `adopt` would be accepted.
const TRIED_DESTINATIONS: usize = 8;

pub(crate) struct Advice<'a> {
    pub state: &'a State,
    pub template: &'a v1::Template,
    /// The nodes that could take the task, were it not for its volumes.
    pub fitting: &'a dyn Fn() -> Vec<NodeId>,
}

impl Advice<'_> {
    /// `None` for what the leader is about to resolve.
    pub fn on_obstacle(&self, obstacle: &Obstacle) -> Option<PendingDetail> {
        Some(match obstacle {
            Obstacle::Replication { name, node, .. } if self.is_gone(*node) => self.on_lost_node(name, *node),
            Obstacle::Replication { why, .. } if why.is_empty() => return None,
            Obstacle::Replication { name, why, .. } => waiting(format!("volume `{name}` {why}")),
            Obstacle::Moving { name, from, .. } if self.is_gone(*from) => self.on_lost_node(name, *from),
            Obstacle::Moving { name, from, to } => self.on_move(name, *from, *to),
            Obstacle::Missing { name, node } if self.template.mode().is_global() => {
                let node = self.name(name, *node);
                no_node(
                    &format!("volume `{name}` is missing on node {node}: its files are gone, or its file system is not mounted"),
                    format!(
                        "mount it, restore a backup with `rconctl volume import --node {node} {name} FILE`, or start empty with \
                         `rconctl volume rm --force --node {node} {name}`; if the service empties it itself, give the mount's volume the label \
                         `{MAY_BE_EMPTY_LABEL}=true`"
                    ),
                )
            }
            Obstacle::Missing { name, node } if is_path(name) => no_node(
                &format!("directory `{name}` on node {} has lost its files", self.name(name, *node)),
                format!("mount its file system, put the files back, or {}", self.replacement(name, *node)),
            ),
            Obstacle::Missing { name, node } => {
                let mut remedy = self.replacement(name, *node);
                let found = self.state.volume_copy(name, *node).zip(self.state.reported_volume(name, *node));
                if found.is_some_and(|(copy, volume)| copy.id != 0 && !copy.may_be_empty && self.state.is_same_copy(copy, *node, volume)) {
                    remedy += &format!("; if the service empties it itself, give the mount's volume the label `{MAY_BE_EMPTY_LABEL}=true`");
                }
                no_node(&format!("volume `{name}` is missing on node {}", self.name(name, *node)), remedy)
            }
            Obstacle::LeftBehind { name, node } => {
                let stack = self.state.spec_named(&self.template.service_name).and_then(v1::ServiceSpec::stack).unwrap_or("STACK");
                let give_up = if self.state.volume_copy(name, *node).is_some() { "forget --from" } else { "rm --force --node" };
                let node = self.name(name, *node);
                no_node(
                    &format!("the last task has written to volume `{name}` on node {node}, which other files have replaced"),
                    format!(
                        "return to that data with `rconctl stack rollback {stack}`, or start without it with \
                         `rconctl volume {give_up} {node} {name}`"
                    ),
                )
            }
            Obstacle::Renamed { name, node } => no_node(
                &format!("the slot's data is in volume `{name}`, but its mount has another name on node {} now", self.name(name, *node)),
                format!("give the mount that name, or start empty with `rconctl volume forget {name}`"),
            ),
            Obstacle::Unreported { name, nodes } if is_path(name) => waiting(format!(
                "waiting for {} to look for `{name}`, which an outdated node does after its upgrade; `rconctl node ls` shows the nodes",
                node_list(self.state, name, nodes)
            )),
            Obstacle::Unreported { name, nodes } => {
                // With a recorded copy, `forget` would give up that one.
                let is_recorded = self.state.volume_copies(name).any(|(_, copy)| copy.is_current());
                let forget = if is_recorded { String::new() } else { format!(", or start empty with `rconctl volume forget {name}`") };
                waiting(format!(
                    "volume `{name}` may be on {}, whose volumes are not known yet; start rcond there, or remove a node that is gone for \
                     good with `rconctl node rm --force {}`{forget}",
                    node_list(self.state, name, nodes),
                    self.name(name, *nodes.first()?)
                ))
            }
            Obstacle::Unconfirmed { name, claimed, nodes } => waiting(format!(
                "the cluster was restored, and waits for {} to report whether the copy of volume `{name}` on node {} was replaced after \
                 the backup; `rconctl node ls` shows the nodes",
                node_list(self.state, name, nodes),
                self.name(name, *claimed)
            )),
            Obstacle::Outdated { name, claimed, later } => self.on_outdated(name, *claimed, *later),
            Obstacle::Absent { name } => {
                let node = (self.fitting)().first().map_or_else(|| "NODE".to_owned(), |node| self.name(name, *node));
                no_node(
                    &format!("volume `{name}` is external, and no node has it"),
                    format!(
                        "check its name with `rconctl volume ls --cluster`, restore it with `rconctl volume import --node {node} {name} FILE`, \
                         or create it with `rconctl volume create --node {node} {name}`"
                    ),
                )
            }
            Obstacle::Ambiguous { name, nodes } => {
                let with_files = || nodes.iter().filter(|node| !self.is_empty(name, **node));
                let accepted = with_files().take(TRIED_DESTINATIONS).find(|node| super::adopt(self.state, name, **node, "").is_ok());
                let remedy = match accepted.or_else(|| with_files().next()) {
                    Some(node) => format!("choose one, as with `rconctl volume adopt {name} {}`", self.name(name, *node)),
                    None => format!(
                        "none has files; give one up with `rconctl volume forget{} {name}`",
                        self.copy_option(name, *nodes.first()?)
                    ),
                };
                no_node(
                    &format!("volume `{name}` exists on {}, and the right copy is not known", node_list(self.state, name, nodes)),
                    remedy,
                )
            }
            Obstacle::LostWriter { name, node } => self.on_lost_writer(name, *node),
            Obstacle::InUse { name, node } if is_down(self.state, *node) && self.state.volume_copy(name, *node).is_some() => {
                self.on_lost_node(name, *node)
            }
            Obstacle::InUse { name, node } if is_down(self.state, *node) => {
                let node = self.name(name, *node);
                waiting(format!(
                    "the slot's last task may still run on node {node}; if that node is gone for good: `rconctl node rm {node}`"
                ))
            }
            Obstacle::InUse { name, node } => {
                let node = self.name(name, *node);
                waiting(format!(
                    "the slot's last task is still stopping on node {node}, and uses volume `{name}`; `rconctl ps --node {node}` shows it"
                ))
            }
        })
    }

    /// For needs that no fitting node meets. `unfit` says why a node cannot take the task. `None` if the volumes are not the reason.
    pub fn on_needs(&self, needs: &Needs, unfit: &dyn Fn(NodeId) -> Option<String>) -> Option<PendingDetail> {
        let fitting = (self.fitting)();
        let holders = |need: &Need| need.place.nodes().filter(|_| !matches!(need.place, Place::External(_)));
        // A node that is gone comes first: nothing can be moved away from it.
        let is_gone = |node: &NodeId| self.is_gone(*node);
        let lost = needs.volumes.iter().filter_map(|need| Some((need, holders(need).filter(|nodes| nodes.iter().all(is_gone))?)));
        if let Some((need, nodes)) = lost.min_by_key(|(need, _)| !self.state.volume_copies(&need.name).any(|(_, copy)| copy.had_files)) {
            return Some(self.on_lost_node(&need.name, *nodes.first()?));
        }
        let mut remaining: BTreeSet<NodeId> = fitting.iter().copied().collect();
        let mut by_rigidity: Vec<&Need> = needs.volumes.iter().collect();
        by_rigidity.sort_by_key(|need| holders(need).is_none());
        for need in by_rigidity {
            if remaining.iter().any(|node| need.place.allows(*node)) {
                remaining.retain(|node| need.place.allows(*node));
                continue;
            }
            return match &need.place {
                Place::External(_) => remaining.first().map(|node| self.on_external(&need.name, *node)),
                Place::New { .. } => remaining.first().map(|node| self.on_excluded(&need.name, *node)),
                place => {
                    let node = place.nodes()?.into_iter().find(|node| !is_gone(node))?;
                    Some(self.on_unfit_node(need, node, unfit(node).as_deref(), &remaining))
                }
            };
        }
        None
    }

    fn on_lost_writer(&self, name: &str, node: NodeId) -> PendingDetail {
        let host = self.name(name, node);
        let remedy = format!(
            "start that node, or make sure that its host is off and run `rconctl volume promote --from-node {host} --host-is-off`, or \
             remove it for good with `rconctl node rm --force {host}`"
        );
        let summary = format!("the only replica may still be writing to the shared volume `{name}` on node {host}, which is down");
        PendingDetail { remedy, ..waiting(summary) }
    }

    fn on_move(&self, name: &str, from: NodeId, to: NodeId) -> PendingDetail {
        let (source, target) = (self.name(name, from), self.name(name, to));
        let [cancel, finish] =
            [&source, &target].map(|node| format!("`rconctl volume move{} {name} {node}`", self.copy_option(name, from)));
        if self.is_gone(to) {
            return waiting(format!("volume `{name}` is being moved to node {target}, which is gone; cancel that with {cancel}"));
        }
        let can_finish = super::begin_move(self.state, name, &from.to_string(), to, 0).is_ok();
        let finish = if can_finish { format!("finish it with {finish}, or") } else { "it cannot be finished:".to_owned() };
        waiting(format!(
            "volume `{name}` is being moved from node {source} to {target}; if that was interrupted, {finish} cancel it with {cancel}"
        ))
    }

    fn on_outdated(&self, name: &str, claimed: Option<NodeId>, later: NodeId) -> PendingDetail {
        let (host, option) = (self.name(name, later), claimed.map(|node| format!(" --from {}", self.name(name, node))).unwrap_or_default());
        let keep = claimed.filter(|node| self.state.volume_copy(name, *node).is_some_and(|copy| !is_unavailable(self.state, copy)));
        let keep = keep.filter(|node| super::adopt(self.state, name, *node, "").is_ok()).map_or_else(String::new, |node| {
            format!("keep the one of the backup with `rconctl volume adopt {name} {}`, or ", self.name(name, node))
        });
        let otherwise = if self.is_empty(name, later) {
            format!("start empty with `rconctl volume forget{option} {name}`")
        } else {
            format!("go on with the later copy with `rconctl volume adopt{option} {name} {host}`")
        };
        no_node(
            &format!("the cluster was restored, and after its backup volume `{name}` was used on node {host}"),
            format!("{keep}{otherwise}"),
        )
    }

    fn on_lost_node(&self, name: &str, node: NodeId) -> PendingDetail {
        let (host, remedy) = (self.name(name, node), self.replacement(name, node));
        match self.state.node(node) {
            Some(_)
                if !self.is_cloned(name, node)
                    && self.state.reported_volumes(name).any(|(other, _)| former_node(self.state, name, other) == Some(node)) =>
            {
                no_node(
                    &format!("volume `{name}` is on node {host}, which is down"),
                    format!(
                        "if that host has joined again, remove its old entry with `rconctl node rm --force {node}`; otherwise \
                     start it, or {remedy}"
                    ),
                )
            }
            Some(_) => no_node(&format!("volume `{name}` is on node {host}, which is down"), format!("start that node, or {remedy}")),
            None => no_node(&format!("volume `{name}` is on node {host}, which was removed"), remedy),
        }
    }

    /// Without a `why` the node fits, and the slot's other volumes are on the `targets`.
    fn on_unfit_node(&self, need: &Need, node: NodeId, why: Option<&str>, targets: &BTreeSet<NodeId>) -> PendingDetail {
        let (state, name, service) = (self.state, &need.name, &self.template.service_name);
        let (host, option) = (self.name(name, node), self.copy_option(name, node));
        // A move is refused while it would strand a task of another service.
        let others: BTreeSet<&str> =
            state.claims_on(name, Some(node)).map(|claim| claim.service.as_str()).filter(|other| other != service).collect();
        let suits_others = |target: &NodeId| {
            let templates = others.iter().filter_map(|other| super::mounts::current_template(state, other));
            state.node(*target).is_some_and(|target| templates.into_iter().all(|template| check_node(state, template, target).is_ok()))
        };
        let is_movable = !is_path(name) && state.claims_on(name, Some(node)).all(|claim| claim.pattern.is_empty());
        // The move takes the slot's other volumes along, and any of them may be a reason to refuse it.
        let is_accepted = |target: &NodeId| super::begin_move(state, name, &node.to_string(), *target, 0).is_ok();
        let is_free = |target: &NodeId| {
            let can_fill =
                |there: &v1::NodeVolume| !there.has_data() || state.volume_copy(name, *target).is_some_and(super::moves::is_original);
            is_movable
                && state.reported_volume(name, *target).is_none_or(|there| can_fill(there) && state.volume_copy(name, node).is_some())
                && suits_others(target)
        };
        let target = targets.iter().copied().filter(is_free).take(TRIED_DESTINATIONS).find(is_accepted);
        let mut remedies = Vec::new();
        if state.node(node).is_some_and(|node| outdated::is_outdated(state, node)) {
            remedies.push(outdated::remedy(state, &[host.as_str()]));
        }
        let is_automatic = |record: &v1::Replication| record.settings.is_none_or(|settings| settings.failover() != v1::Failover::Manual);
        let moves_by_itself = state.replication_of(name, node).is_some_and(|record| record.standby().is_some() && is_automatic(record));
        if moves_by_itself && state.node(node).is_some_and(|node| node.availability() == Availability::Drain) {
            remedies.push("wait until the volume has moved to its standby".to_owned());
        }
        if state.node(node).is_some_and(|node| matches!(node.availability(), Availability::Pause | Availability::Drain)) {
            remedies.push(format!("use that node again with `rconctl node update --availability active {host}`"));
        }
        remedies
            .extend(target.map(|target| format!("move the volume with `rconctl volume move{option} {name} {}`", self.name(name, target))));
        if let Some(other) = targets.iter().find(|other| is_path(name) && suits_others(other)) {
            remedies.push(copy_and_adopt(name, &option, &self.name(name, *other)));
        }
        if matches!(need.place, Place::Among { .. }) && state.claims_on(name, Some(node)).any(|claim| claim.service == *service) {
            remedies.push("give each replica its own files with {{.Task.Slot}} in the mount's source".to_owned());
        }
        let removals = state.node(node).map(|node| constraint::removal_flags(self.template.task.as_ref(), node)).unwrap_or_default();
        if !removals.is_empty() {
            remedies.push(format!("let the service run there with `rconctl service update{removals} {service}`"));
        }
        let is_obsolete = |other: &&NodeId| {
            state.reported_volume(name, **other).is_some()
                && state.volume_copy(name, **other).is_some_and(|copy| state.is_copy_closed(copy) && !copy.is_current())
        };
        if let Some(other) = targets.iter().find(is_obsolete).filter(|_| target.is_none() && is_movable) {
            let other = self.name(name, *other);
            remedies.push(format!("make room for a move by deleting the old copy with `rconctl volume rm --node {other} {name}`"));
        }
        if target.is_none() && !targets.is_empty() && (!others.is_empty() || why.is_none()) {
            remedies.push(format!("give this service a new, empty volume with `rconctl volume forget{option} --service {service} {name}`"));
        }
        if remedies.is_empty() {
            remedies.push(format!("compare the service with the node: `rconctl node inspect --pretty {host}`"));
        }
        let why = why.unwrap_or("the slot's other volumes are on another node");
        no_node(&format!("volume `{name}` is on node {host}; {why}"), remedies.join(", or "))
    }

    fn on_external(&self, name: &str, fitting: NodeId) -> PendingDetail {
        if is_path(name) {
            let is_mounted = self.state.reported_volumes(name).any(|(_, there)| there.is_external());
            let holders = self.state.reported_volumes(name).filter(|(_, there)| !is_mounted || there.is_external());
            let nodes = node_list(self.state, name, &holders.map(|(node, _)| node).collect::<Vec<_>>());
            let (state, remedy) = if is_mounted { ("is on a file server", "mount it") } else { ("exists", "copy it") };
            return no_node(
                &format!("`{name}` {state} only on {nodes}, where the task does not fit"),
                format!("{remedy} to the same path on node {}; `rconctl node ls` shows the nodes", self.name(name, fitting)),
            );
        }
        no_node(
            &format!("volume `{name}` has a plugin or driver options, and no node that fits has it"),
            format!(
                "create it with the same options: `rconctl volume create --node {} --driver DRIVER --opt KEY=VALUE {name}`",
                self.name(name, fitting)
            ),
        )
    }

    fn on_excluded(&self, name: &str, node: NodeId) -> PendingDetail {
        let host = self.name(name, node);
        if self.state.volume_inventory(node).is_none() {
            return no_node(
                &format!("the slot needs a new volume `{name}`, and node {host} may still have an old one"),
                "start rcond there, so that it reports its volumes: `rconctl node ls` shows its status".to_owned(),
            );
        }
        if self.state.reported_volume(name, node).is_none_or(|there| !there.has_files())
            && self.state.volume_copy(name, node).is_some_and(|copy| copy.awaits_report)
        {
            return waiting(format!(
                "the slot needs a new volume `{name}`, and waits for node {host} to report whether it has an old one; \
                 `rconctl volume ls --cluster` lists the copies"
            ));
        }
        if let Some(old) = former_node(self.state, name, node).filter(|old| is_down(self.state, *old) && !self.is_cloned(name, *old)) {
            return no_node(
                &format!("node {host} has joined again, and its volume `{name}` is recorded under its old entry"),
                format!("remove that with `rconctl node rm --force {old}`"),
            );
        }
        let may_adopt = super::adopt(self.state, name, node, "").is_ok();
        if self.state.volume_copy(name, node).is_some_and(v1::VolumeCopy::is_current) {
            let otherwise = if may_adopt {
                format!("share that copy with `rconctl volume adopt {name} {host}`")
            } else if let Some((lost, _)) =
                self.state.volume_copies(name).find(|(_, copy)| copy.is_current() && is_unavailable(self.state, copy))
            {
                format!("first replace the unavailable copy on node {}: {}", self.name(name, lost), self.replacement(name, lost))
            } else {
                "free one of the copies that `rconctl volume ls --cluster` lists".to_owned()
            };
            return no_node(
                &format!("the slot needs a new volume `{name}`, and node {host} has one that other slots use"),
                format!("add a node, or {otherwise}"),
            );
        }
        let adopt = if may_adopt { format!(", or use it with `rconctl volume adopt {name} {host}`") } else { String::new() };
        no_node(
            &format!("the slot needs a new volume `{name}`, and node {host} still has an old one"),
            format!("{}{adopt}", removal(name, &host)),
        )
    }

    /// How to go on without the copy on this node.
    fn replacement(&self, name: &str, lost: NodeId) -> String {
        let state = self.state;
        if let Some(advice) = super::standby::promotion_advice(state, name, lost) {
            return advice;
        }
        let option = self.copy_option(name, lost);
        let elsewhere =
            state.unrecorded_volumes(name).filter(|node| *node != lost && former_node(state, name, *node).is_none_or(|old| old == lost));
        let in_its_place = Some(lost).filter(|node| !self.is_gone(*node));
        let found = elsewhere.chain(in_its_place).find(|node| state.reported_volume(name, *node).is_some_and(v1::NodeVolume::has_files));
        let restore = if let Some(node) = found {
            let node = self.name(name, node);
            format!("use the copy on node {node} with `rconctl volume adopt{option} {name} {node}`")
        } else if let Some(advice) = super::listing::restore_advice(state, name, lost) {
            advice
        } else {
            let is_free = |node: &NodeId| {
                state.volume_inventory(*node).is_some()
                    && state.reported_volume(name, *node).is_none_or(|there| !state.may_have_data(there))
            };
            let free = (self.fitting)().into_iter().find(is_free);
            let node = free.map_or_else(|| "NODE".to_owned(), |node| self.name(name, node));
            if is_path(name) {
                copy_and_adopt(name, &option, &node)
            } else {
                format!(
                    "restore a backup with `rconctl volume import --node {node} {name} FILE` and `rconctl volume adopt{option} {name} {node}`"
                )
            }
        };
        format!("{restore}, or start empty with `rconctl volume forget{option} {name}`")
    }

    /// The option that names one copy, where there are several.
    fn copy_option(&self, name: &str, node: NodeId) -> String {
        let state = self.state;
        let is_one_of_several = state.volume_copies(name).any(|(other, copy)| other != node && copy.is_current())
            || (state.volume_copy(name, node).is_none() && state.unrecorded_volumes(name).any(|other| other != node));
        if is_one_of_several { format!(" --from {}", self.name(name, node)) } else { String::new() }
    }

    fn is_empty(&self, name: &str, node: NodeId) -> bool {
        self.state.reported_volume(name, node).is_none_or(|volume| !volume.has_files() && !volume.is_external())
    }

    fn is_cloned(&self, name: &str, node: NodeId) -> bool {
        self.state.volume_copy(name, node).is_some_and(|copy| copy.cloned)
    }

    fn is_gone(&self, node: NodeId) -> bool {
        self.state.node(node).is_none() || is_down(self.state, node)
    }

    fn name(&self, volume: &str, node: NodeId) -> String {
        node_name(self.state, volume, node)
    }
}
