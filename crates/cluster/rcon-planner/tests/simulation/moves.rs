//! `volume move`, in the steps of the agent's `slot_move`. With faults it is cancelled, or its process ends, before any of them.

use rcon_planner::volumes::{begin_move, end_move, recorded_copies};
use rcon_proto::{
    v1::{self, VolumeMovePhase, op::Op},
    volumes::UNFINISHED_MOVE,
};
use rcon_types::{Failure, NodeId};

use super::{host::Volume, situations::Situation, world::World};
use crate::harness::log::node_id;

pub struct Move {
    volume: String,
    from: String,
    plan: v1::VolumeMove,
    stage: Stage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    WaitUntilUnused,
    /// Of the volume at this position in the plan.
    Copy(usize),
    Commit,
    Cancel,
}

impl Move {
    fn nodes(&self) -> [Option<NodeId>; 2] {
        [&self.plan.from_node_id, &self.plan.to_node_id].map(|id| NodeId::from_slice(id).ok())
    }
}

impl World {
    pub fn begin_move(&mut self, name: &str, from: &str, to: NodeId) -> Result<(), Failure> {
        self.note(|| format!("volume move --from '{from}' {name} {to}"));
        let decision = begin_move(&self.log.state, name, from, to, self.log.now_ms)?;
        self.edit_volumes(decision.edit);
        let stage = match decision.answer.phase() {
            VolumeMovePhase::Copy => Stage::WaitUntilUnused,
            VolumeMovePhase::Committed => return Ok(()),
            VolumeMovePhase::Replicated => unreachable!("these episodes have no standbys"),
            VolumeMovePhase::Unrecorded => {
                self.move_unrecorded(name, from, to);
                return Ok(());
            }
        };
        self.moves.push(Move { volume: name.to_owned(), from: from.to_owned(), plan: decision.answer, stage });
        Ok(())
    }

    /// A volume that no slot has is moved by the two nodes alone, which is one step here. `None` if they refuse it.
    fn move_unrecorded(&mut self, name: &str, from: &str, to: NodeId) -> Option<()> {
        let state = &self.log.state;
        let is_meant = |node: &NodeId| from.is_empty() || state.node_by_reference(from).is_ok_and(|(named, _)| named == *node);
        let [source] = state.unrecorded_volumes(name).filter(is_meant).collect::<Vec<_>>()[..] else { return None };
        let (from, to) = (self.reachable_host(source)?, self.reachable_host(to)?);
        let original = self.hosts[&from].volumes.get(name).cloned().filter(|_| !self.hosts[&to].volumes.contains_key(name))?;
        self.host(from).remove_volume(name).then_some(())?;
        self.host(to).volumes.insert(name.to_owned(), original);
        self.data.count_command(name);
        self.publish_volumes(to);
        self.publish_volumes(from);
        Some(())
    }

    pub fn advance_moves(&mut self, faults: bool) {
        for mut moving in std::mem::take(&mut self.moves) {
            let odds = if moving.stage == Stage::WaitUntilUnused { 100 } else { 24 };
            let next = match if faults { self.random.below(odds) } else { u64::MAX } {
                0 => None,
                1 => Some(Stage::Cancel),
                2..12 => Some(moving.stage),
                _ => self.advance_move(&mut moving),
            };
            if next != Some(moving.stage) {
                self.note(|| format!("move {} of {}: {next:?}", moving.plan.id, moving.volume));
            }
            self.moves.extend(next.map(|stage| Move { stage, ..moving }));
        }
    }

    /// Returns the next stage.
    fn advance_move(&mut self, moving: &mut Move) -> Option<Stage> {
        let [from, to] = moving.nodes().map(|node| self.reachable_host(node?));
        match (moving.stage, from.zip(to)) {
            (Stage::Cancel, _) => {
                self.edit_volumes(end_move(&self.log.state, &moving.plan, false).unwrap());
                moving.plan.volumes.iter().try_for_each(|volume| self.remove_attempts(&volume.name, to?, &[moving.plan.id]));
                None
            }
            (Stage::Commit, _) => {
                self.edit_volumes(end_move(&self.log.state, &moving.plan, true).ok()?);
                self.seen.insert(Situation::VolumeMoved);
                let [from, to] = moving.nodes().map(|node| self.node_hosts[&node.unwrap()]);
                for moved in &moving.plan.volumes {
                    self.data.count_command(&moved.name);
                    for (host, is_given_up) in [(from, true), (to, false)] {
                        self.host(host).volumes.get_mut(&moved.name).into_iter().for_each(|volume| volume.is_given_up = is_given_up);
                    }
                }
                None
            }
            (_, None) => Some(Stage::Cancel),
            (Stage::WaitUntilUnused, Some((from, _))) => {
                let now = begin_move(&self.log.state, &moving.volume, &moving.from, moving.nodes()[1]?, self.log.now_ms);
                let now = now.ok().filter(|now| now.answer.phase() == VolumeMovePhase::Copy && now.answer.previous_id == moving.plan.id);
                let Some(now) = now else { return Some(Stage::Cancel) };
                let has_users = moving.plan.volumes.iter().any(|volume| self.hosts[&from].has_users(&volume.name));
                Some(if now.answer.active_tasks == 0 && !has_users { Stage::Copy(0) } else { moving.stage })
            }
            (Stage::Copy(position), Some((from, to))) => {
                let id = moving.plan.id;
                let Some(planned) = moving.plan.volumes.get_mut(position) else {
                    let generation = |name: &str| self.hosts[&from].volumes.get(name).map(|original| original.generation);
                    let has_copy =
                        |name: &str| self.hosts[&to].volumes.get(name).is_some_and(|copy| (copy.created_ms, copy.generation) == (id, id));
                    let is_unchanged = moving.plan.volumes.iter().all(|copied| {
                        generation(&copied.name) == copied.generation && (copied.generation.is_none() || has_copy(&copied.name))
                    });
                    return Some(if is_unchanged { Stage::Commit } else { Stage::Cancel });
                };
                Some(self.copy_volume(planned, from, to, id).map_or(Stage::Cancel, |()| Stage::Copy(position + 1)))
            }
        }
    }

    fn copy_volume(&mut self, planned: &mut v1::MovedVolume, from: u16, to: u16, id: u64) -> Option<()> {
        let Some(original) = self.hosts[&from].volumes.get(&planned.name).cloned() else { return (!planned.must_exist).then_some(()) };
        if self.hosts[&from].has_users(&planned.name) || (original.is_lost && planned.must_exist) {
            return None;
        }
        self.remove_attempts(&planned.name, to, &planned.abandoned_move_ids)?;
        let destination = &self.hosts[&to];
        if destination.has_writer(&planned.name) || destination.volumes.get(&planned.name).is_some_and(|there| there.files.is_some()) {
            return None;
        }
        self.lose_unmounted_files(&planned.name);
        self.host(to)
            .volumes
            .insert(planned.name.clone(), Volume { files: original.files, is_given_up: true, is_imported: true, ..Volume::new(id) });
        self.data.count_command(&planned.name);
        self.publish_volumes(to);
        (planned.generation, planned.created_ms) = (Some(original.generation), id);
        Some(())
    }

    /// Removes the destination's volume, if one of these attempts has made it. `None` if that is refused.
    fn remove_attempts(&mut self, name: &str, to: u16, ids: &[u64]) -> Option<()> {
        if !self.hosts[&to].volumes.get(name).is_some_and(|left| ids.contains(&left.created_ms)) {
            return Some(());
        }
        let node = node_id(self.hosts[&to].node).to_bytes();
        let is_adopted = |copy: &v1::VolumeView| copy.node_id[..] == node && copy.condition != UNFINISHED_MOVE;
        let is_removed = !recorded_copies(&self.log.state, name).iter().any(is_adopted) && self.host(to).remove_volume(name);
        is_removed.then(|| self.publish_volumes(to))
    }

    /// The host of a node, if it answers as that node.
    pub fn reachable_host(&self, node: NodeId) -> Option<u16> {
        let number = self.node_hosts[&node];
        let host = &self.hosts[&number];
        (host.is_connected() && node_id(host.node) == node && self.log.state.node(node).is_some()).then_some(number)
    }

    fn edit_volumes(&mut self, edit: v1::EditVolumes) {
        if edit != v1::EditVolumes::default() {
            self.apply(vec![Op::EditVolumes(edit)]);
        }
    }
}
