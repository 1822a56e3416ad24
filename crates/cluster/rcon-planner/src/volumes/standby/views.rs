//! Standbys as users see them: recovery points, and what is wrong.

use rcon_proto::{
    convert::id_bytes,
    v1::{self, Failover, ReplicationPhase},
};
use rcon_types::NodeId;

use super::{
    GRACE_MS, Standbys,
    failover::{HOLD_DOWN_MS, check_managers},
    first_volume, host,
    labels::ADD_MANAGERS,
    slots, with_nodes,
};
use crate::volumes::{node_name, recorded_copies};

/// The most nodes of which a message says why they cannot be the standby.
const EXPLAINED_NODES: usize = 3;
/// How long the first snapshot, which has all files, may take without being a problem.
const FIRST_COPY_MS: u64 = 3_600_000;
/// How long an automatic failover is shown.
const NOTICE_MS: u64 = 7 * 86_400_000;
/// How long it is shown that snapshots have given way.
const HISTORY_CUT_MS: u64 = 86_400_000;

impl Standbys<'_> {
    /// The replications that have a primary.
    #[must_use]
    pub fn views(self) -> Vec<v1::ReplicationView> {
        self.state.replications().filter(|record| !self.copies(record).is_empty()).map(|record| self.view(record)).collect()
    }

    /// [`recorded_copies`] with their replications, and an entry for each standby.
    #[must_use]
    pub fn list(self, name: &str) -> Vec<v1::VolumeView> {
        let mut rows = recorded_copies(self.state, name);
        let recorded = self.state.replications().filter(|record| record.phase() != ReplicationPhase::Ended);
        for record in recorded.chain(&self.unrecorded()) {
            for row in
                rows.iter_mut().filter(|row| row.node_id == record.primary_id && !row.is_standby && record.volumes.contains(&row.name))
            {
                row.replication = Some(self.view(record));
            }
            let others = self.images(record.id).filter(|(node, image)| {
                image.newest.is_some() && image.live_volumes.is_empty() && ![record.primary(), record.standby()].contains(&Some(*node))
            });
            let others = others.map(|(node, _)| node).filter(|_| self.state.replication(record.id).is_some());
            for node in record.standby().into_iter().chain(others) {
                let view = self.view(&with_nodes(record.clone(), record.primary(), Some(node)));
                let is_current = record.primary().is_some() && record.standby() == Some(node);
                if !is_current && view.lag_ms.is_none() {
                    continue;
                }
                let unknown = if self.reports.contains_key(&node) { "no snapshot yet" } else { "not reported" };
                let lag = view.lag_ms.map_or_else(|| unknown.to_owned(), |lag_ms| format!("{} behind", age(lag_ms)));
                let mut words = vec![if is_current { "standby" } else { "former standby" }, lag.as_str()];
                words.extend(view.armed.then_some("armed"));
                words.extend(self.image(record.id, Some(node)).is_some_and(|image| image.is_damaged).then_some("damaged"));
                words.extend(view.incomplete.then_some("incomplete"));
                words.extend((!self.is_ready(Some(node))).then_some("node down"));
                rows.extend(record.volumes.iter().filter(|volume| name.is_empty() || *volume == name).map(|volume| v1::VolumeView {
                    name: volume.clone(),
                    driver: "local".to_owned(),
                    node: view.standby.clone(),
                    node_id: id_bytes(node),
                    condition: words.join(", "),
                    replication: Some(view.clone()),
                    is_standby: true,
                    ..Default::default()
                }));
            }
        }
        rows
    }

    /// Records for the standbys that only their nodes know of, as after a restore.
    pub(super) fn unrecorded(self) -> Vec<v1::Replication> {
        let images = self.reports.iter().flat_map(|(node, images)| images.iter().map(move |image| (*node, image)));
        let unknown = images.filter(|(_, image)| image.live_volumes.is_empty() && self.state.replication(image.id).is_none());
        unknown
            .filter_map(|(node, image)| {
                let (volumes, standby_id) = (image.newest.as_ref()?.volumes.clone(), id_bytes(node));
                Some(v1::Replication {
                    id: image.id,
                    volumes,
                    settings: image.settings,
                    term: image.term,
                    standby_id,
                    ..Default::default()
                })
            })
            .collect()
    }

    pub(super) fn view(self, record: &v1::Replication) -> v1::ReplicationView {
        self.view_at(record, self.recovery_point(record))
    }

    pub(super) fn view_at(self, record: &v1::Replication, point: Option<&v1::ReplicaSnapshot>) -> v1::ReplicationView {
        let (problem, remedy) = self.problem(record, point).unwrap_or_default();
        let (size_bytes, used_bytes) = self.image(record.id, record.primary()).map_or((0, 0), |image| (image.size_bytes, image.used_bytes));
        let (armed, (notice, notice_remedy)) = (self.is_armed(record), self.notice(record).unwrap_or_default());
        let is_moving = armed || (self.last_snapshot(record).is_some() && self.accepts_last_snapshot(record));
        let mut images = [record.primary(), record.standby()].into_iter().filter_map(|node| self.image(record.id, node));
        v1::ReplicationView {
            is_history_cut: images.any(|image| image.history_cut_ms != 0 && self.now_ms.abs_diff(image.history_cut_ms) < HISTORY_CUT_MS),
            armed,
            awaits_operator: !self.is_ready(record.primary()) && !is_moving,
            notice,
            notice_remedy,
            volumes: record.volumes.clone(),
            settings: record.settings,
            phase: record.phase,
            primary: host(self.state, record, record.primary()),
            standby: host(self.state, record, record.standby()),
            recovery_point_ms: point.map(|point| point.taken_ms),
            lag_ms: point.map(|point| self.now_ms.saturating_sub(point.taken_ms)),
            incomplete: point.is_some_and(|point| point.incomplete),
            problem,
            remedy,
            size_bytes,
            used_bytes,
        }
    }

    /// Tells of a recent automatic failover, and of the copy that it replaced.
    fn notice(self, record: &v1::Replication) -> Option<(String, String)> {
        let last = record.last_failover.as_ref().filter(|last| !last.acknowledged && self.now_ms < last.time_ms + NOTICE_MS)?;
        let name = first_volume(record);
        let former = node_name(self.state, name, NodeId::from_slice(&last.former_primary_id).ok()?);
        let [ago, behind] = [self.now_ms.saturating_sub(last.time_ms), last.time_ms.saturating_sub(last.recovery_point_ms)].map(age);
        let held = if self.is_held_down(record) {
            format!(", and does not fail over again for {}", age(last.time_ms + HOLD_DOWN_MS - self.now_ms))
        } else {
            String::new()
        };
        let notice = format!("volume `{name}` failed over from node {former} {ago} ago, to a snapshot from {behind} before that{held}");
        let remedy = format!(
            "node {former} keeps any later writes in volume `{}`, which it makes when it is up; acknowledge this with `rconctl volume replicate --rearm {name}`",
            last.kept_name(name)
        );
        Some((notice, remedy))
    }

    fn problem(self, record: &v1::Replication, point: Option<&v1::ReplicaSnapshot>) -> Option<(String, String)> {
        let (state, name, primary) = (self.state, first_volume(record), record.primary()?);
        let (source, standby) = (host(state, record, Some(primary)), host(state, record, record.standby()));
        let another = format!("choose another standby with `rconctl volume replicate --standby NODE {name}`");
        let is_active = record.phase() == ReplicationPhase::Active;
        let lag_ms = self.now_ms.saturating_sub(point.map_or(record.step_ms, |point| point.taken_ms));
        let allowed_ms = record.settings.unwrap_or_default().interval_ms.saturating_mul(3).max(GRACE_MS);
        let is_late = lag_ms > point.map_or(FIRST_COPY_MS, |_| allowed_ms);
        let has_no_image = is_active && self.image(record.id, Some(primary)).is_some_and(|image| image.live_volumes.is_empty());
        Some(if record.phase() == ReplicationPhase::InDoubt {
            (format!("volume `{name}` {}", slots::IN_DOUBT), slots::doubt_remedy(state, record))
        } else if self.lacks_copy(record) {
            let advice = slots::promotion_advice(state, name, primary).map(|advice| format!(", or {advice}")).unwrap_or_default();
            (format!("volume `{name}` is not available on node {source}"), format!("bring it back{advice}"))
        } else if state.is_replication_unconfirmed(record) {
            (format!("volume `{name}` {}", slots::UNCONFIRMED), slots::unconfirmed_remedy(state, record))
        } else if !record.wants_standby() {
            let error = self.error(record).or_else(|| has_no_image.then(|| format!("node {source}: the volume is not in it")))?;
            (format!("the image of volume `{name}` fails on {error}"), "run `rconctl doctor` there, and remove the cause".to_owned())
        } else if has_no_image {
            let remedy = format!(
                "use the standby with `rconctl volume promote --accept-loss {name}`, or delete it with \
                 `rconctl volume replicate --off --force {name}`"
            );
            (format!("volume `{name}` on node {source} is not the one that its standby follows"), remedy)
        } else if is_active && record.standby().is_none() {
            (format!("volume `{name}` has no standby"), self.why_no_standby(record))
        } else if is_active && !self.is_ready(record.standby()) {
            (format!("the standby of volume `{name}` is on node {standby}, which is down"), format!("start that node, or {another}"))
        } else if let Some(error) = self.error(record) {
            (format!("the replication of volume `{name}` fails on {error}"), format!("remove the cause, or {another}"))
        } else if self.image(record.id, record.standby()).is_some_and(|image| image.is_damaged) {
            let remedy = format!("the primary is sending it again; check the disk of node {standby}, or {another}");
            (format!("the standby of volume `{name}` on node {standby} has blocks that cannot be read"), remedy)
        } else if point.is_some_and(|point| point.incomplete) {
            let remedy = "replace the btrfs subvolumes inside the volume with directories".to_owned();
            (format!("the standby of volume `{name}` is incomplete: snapshots omit nested subvolumes"), remedy)
        } else if point.is_some_and(|point| point.taken_ms.saturating_sub(self.now_ms) > GRACE_MS) {
            let problem = format!("the lag of the standby of volume `{name}` is not known: its recovery point is in the future");
            (problem, format!("synchronise the clocks of node {source} and the managers"))
        } else if is_active && is_late {
            let lag = point.map_or_else(|| "has no snapshot yet".to_owned(), |_| format!("is {} behind", age(lag_ms)));
            (format!("the standby of volume `{name}` {lag}"), format!("check the link from {source} to {standby}, or {another}"))
        } else if is_active && point.and(self.image(record.id, record.standby())).is_some_and(|image| image.has_local_fault) {
            let problem = format!("the standby of volume `{name}` cannot grow: node {standby} lacks disk space");
            (problem, format!("free some there, or {another}"))
        } else {
            return self.obstacle(record, format!("remove the cause, or {another}")).filter(|_| is_active);
        })
    }

    /// Why a standby that keeps up cannot take over.
    fn obstacle(self, record: &v1::Replication, remedy: String) -> Option<(String, String)> {
        let (name, node) = (first_volume(record), record.standby()?);
        let [source, standby] = [record.primary(), Some(node)].map(|node| host(self.state, record, node));
        if !self.is_drained(record.primary()) {
            // After a hand-over, the old primary needs a moment to remove its volumes.
            let drained = || self.is_drained(Some(node)).then(|| "it is drained".to_owned());
            let why = self.check_promotable(record, node).and_then(|()| self.check_contents(record)).err().or_else(drained);
            let problem = why.map(|why| format!("the standby of volume `{name}` on node {standby} cannot take over: {why}"));
            let found = problem.map(|problem| (problem, remedy.clone())).or_else(|| self.why_disarmed(record, remedy));
            return found.filter(|_| self.has_lasted(record, GRACE_MS) && self.is_settled(node));
        }
        let (why, remedy) = match (self.check_destination(record, node), self.claims_left_behind(record).first()) {
            (Err(why), _) => (format!("node {standby} cannot take it: {why}"), remedy),
            (_, Some(claim)) => (
                format!("slot {} also needs volume `{}`", claim.slot_name(), claim.name),
                format!("run `rconctl volume move {name} {standby}`, then {}", crate::volumes::commands::relocation(&claim.name, &standby)),
            ),
            _ if record.settings.unwrap_or_default().failover() == Failover::Manual => {
                ("it has `failover: manual`".to_owned(), format!("run `rconctl volume move {name} {standby}`"))
            }
            _ if record.failure.is_empty() => return None,
            _ => (record.failure.clone(), remedy),
        };
        Some((format!("volume `{name}` cannot leave the drained node {source}: {why}"), remedy))
    }

    /// Why `failover: auto` is not in force, other than for a moment or after a failover.
    fn why_disarmed(self, record: &v1::Replication, remedy: String) -> Option<(String, String)> {
        let primary = self.image(record.id, record.primary()).filter(|_| record.settings.unwrap_or_default().is_auto())?;
        let own = || Some(primary.disarm_reason.clone()).filter(|why| !why.is_empty());
        let (why, remedy) = match check_managers(self.state) {
            Err(why) => (why, ADD_MANAGERS.to_owned()),
            Ok(()) => (self.check_takeover(record).err().or_else(own)?, remedy),
        };
        Some((format!("volume `{}` would not fail over: {why}", first_volume(record)), remedy))
    }

    pub(super) fn why_no_standby(self, record: &v1::Replication) -> String {
        let others = self.state.nodes().map(|(id, _)| id).filter(|id| record.primary() != Some(*id));
        let reasons =
            others.filter_map(|id| Some(format!("{}: {}", host(self.state, record, Some(id)), self.check_standby(record, id).err()?)));
        let reasons: Vec<String> = reasons.take(EXPLAINED_NODES).collect();
        if reasons.is_empty() { "add a node".to_owned() } else { format!("add a node, or make one eligible ({})", reasons.join("; ")) }
    }
}

fn age(duration_ms: u64) -> String {
    match duration_ms / 1000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ 120..7200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3600),
    }
}
