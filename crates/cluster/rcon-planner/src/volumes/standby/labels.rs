//! Images and standbys that a service asks for with the labels of its mounts.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::{
    replication::{MAX_IMAGE_VOLUMES, STANDBY_LABEL},
    v1::{self, Failover, ReplicationPhase},
};
use rcon_state::State;
use rcon_types::{Failure, FailureKind, NodeId, ServiceId};

use super::{Standbys, choice::is_capable, failover::check_managers, refusal};
use crate::{
    constraint,
    spec::supports_platform,
    volumes::{commands::is_unavailable, mounts},
};

pub(super) const ADD_MANAGERS: &str = "add managers with `rconctl node promote NODE`, or use `failover: lossless`";

/// Returns whether a service asks for an image.
///
/// # Errors
/// When a label is wrong, or the service could not run from that standby.
pub fn validate(spec: &v1::ServiceSpec) -> Result<bool, Failure> {
    let refuse = |volume: &v1::VolumeMount, why: &str| {
        Failure::new(FailureKind::InvalidArgument, format!("volume `{}`: {why}", volume.name.escape_debug())).field("--mount")
    };
    let (mut sized, mut replicated, mut failover) = (BTreeSet::new(), BTreeSet::new(), None);
    for mount in spec.task.iter().flat_map(|task| &task.container).flat_map(|container| &container.mounts) {
        let Some(v1::mount::Source::Volume(volume)) = &mount.source else { continue };
        let Some(settings) = volume.replication().map_err(|why| refuse(volume, &why))? else { continue };
        if settings.is_auto() {
            spec.task.iter().try_for_each(|task| check_fence(&volume.name, task))?;
        }
        if !settings.without_standby && *failover.get_or_insert(settings.failover().word()) != settings.failover().word() {
            return Err(refuse(volume, "the volumes of a service move together, so they need the same `failover`"));
        }
        sized.insert(&volume.name);
        replicated.extend((!settings.without_standby).then_some(&volume.name));
        let varies = volume.name.contains("{{") && [".Node", ".Task.ID", ".Task.Name"].iter().any(|field| volume.name.contains(field));
        if spec.mode().is_global() {
            return Err(refuse(volume, "a global service has a volume on each node, which cannot have a standby or a size"));
        } else if volume.is_external() {
            return Err(refuse(volume, "a volume with a driver or driver options cannot have a standby or a size"));
        } else if volume.name.is_empty() || varies {
            return Err(refuse(volume, "a volume with a standby or a size needs a name that is the same for every task and node"));
        } else if sized.len() > MAX_IMAGE_VOLUMES {
            return Err(refuse(volume, &format!("a service has at most {MAX_IMAGE_VOLUMES} volumes with a standby or a size")));
        }
    }
    let written = spec.task.iter().flat_map(v1::TaskSpec::named_volumes).filter(|(mount, volume)| !mount.read_only && !volume.is_shared());
    let (with, without): (Vec<_>, Vec<_>) = written.map(|(_, volume)| volume).partition(|volume| replicated.contains(&volume.name));
    match with.first().zip(without.first()) {
        Some((with, without)) => {
            let why = format!("it has no standby, so it would not match `{}` after a promotion", with.name.escape_debug());
            Err(refuse(without, &why).hint(format!("give it a standby too ({STANDBY_LABEL}=1), or mount it read-only")))
        }
        None => Ok(!sized.is_empty()),
    }
}

/// Refuses a task that the fence of `failover: auto` would not hold.
pub(super) fn check_fence(volume: &str, task: &v1::TaskSpec) -> Result<(), Failure> {
    let Some(container) = &task.container else { return Ok(()) };
    let administers = |name: &String| matches!(name.to_ascii_uppercase().trim_start_matches("CAP_"), "NET_ADMIN" | "ALL");
    let what = match &container.security {
        _ if container.networks.iter().any(|on| on.network == "host") => "the host's network",
        Some(security) if security.privileged || security.cap_add.iter().any(administers) => "the capability NET_ADMIN",
        _ => return Ok(()),
    };
    let message = format!("volume `{}`: `failover: auto` cannot fence a task that has {what}", volume.escape_debug());
    Err(Failure::new(FailureKind::InvalidArgument, message).hint("remove that, or use `failover: lossless`").field("--mount"))
}

/// Checks a specification that turns `failover: auto` on. One that has it stays deployable while a manager is being replaced.
///
/// # Errors
/// When the cluster has too few managers.
pub fn check_failover(state: &State, before: Option<&v1::ServiceSpec>, spec: &v1::ServiceSpec) -> Result<(), Failure> {
    let is_auto = |spec: &v1::ServiceSpec| {
        let mut volumes = spec.task.iter().flat_map(v1::TaskSpec::named_volumes);
        volumes.any(|(_, volume)| matches!(volume.replication(), Ok(Some(settings)) if settings.is_auto()))
    };
    if is_auto(spec) && !before.is_some_and(is_auto) { check_managers(state).map_err(|why| refusal(why, ADD_MANAGERS)) } else { Ok(()) }
}

/// Says where labels, or their removal, will not have the effect that they suggest.
pub(in crate::volumes) fn warnings(state: &State, before: Option<&v1::ServiceSpec>, spec: &v1::ServiceSpec) -> Vec<String> {
    let (wanted, earlier) = (labelled(spec.task.as_ref()), labelled(before.and_then(|before| before.task.as_ref())));
    let may_run = |node: &v1::Node| constraint::satisfied(spec.task.as_ref(), node) && supports_platform(spec.task.as_ref(), node);
    let suitable = || state.nodes().filter(|(_, node)| is_capable(node) && may_run(node)).count();
    let alone = wanted.iter().find(|(_, has_standby)| **has_standby).filter(|_| suitable() < 2).map(|(name, _)| {
        let (name, service) = (name.escape_debug(), &spec.name);
        format!(
            "volume `{name}` has no standby until two nodes support btrfs, and satisfy the constraints and platforms of service `{service}`"
        )
    });
    let kept = earlier.keys().filter(|name| !wanted.contains_key(**name)).map(|name| name.escape_debug());
    let kept = kept.map(|name| format!("volume `{name}` keeps its standby or its size until `rconctl volume replicate --off {name}`"));
    let replicated = state.replications().filter(|record| record.wants_standby() && record.primary().is_some());
    let lost: BTreeSet<&String> =
        replicated.flat_map(|record| &record.volumes).filter(|name| wanted.get(name.as_str()) == Some(&false)).collect();
    let lost = lost.into_iter().map(|name| format!("volume `{name}` loses its standby, as it has a size without `{STANDBY_LABEL}=1`"));
    kept.chain(lost).chain(alone).chain(blocked_services(state, spec)).collect()
}

/// Warns of the services that would write to volumes both inside and outside an image, judging by their first slots.
fn blocked_services(state: &State, spec: &v1::ServiceSpec) -> Vec<String> {
    let (service_name, service_labels) = (spec.name.clone(), spec.labels.clone());
    let own = v1::Template { service_name, service_labels, mode: spec.mode, task: spec.task.clone(), ..Default::default() };
    let volumes = |template: &v1::Template| mounts::of_slot(state, template, 1, None);
    let asks_for_standby = |volume: &mounts::SlotVolume| volume.standby.is_some_and(|settings| !settings.without_standby);
    let wanted: Vec<String> = volumes(&own).into_iter().filter(asks_for_standby).map(|volume| volume.name).collect();
    let warning = |template: &v1::Template| {
        let mut written = volumes(template);
        written.retain(|volume| volume.is_for_standby() && volume.standby.is_none());
        written.iter().filter(|volume| template.service_name == spec.name || wanted.contains(&volume.name)).find_map(|volume| {
            let replicated = state.replications().filter(|record| record.wants_standby() && record.primary().is_some());
            let images = replicated.map(|record| &record.volumes).chain([&wanted]);
            let image: Vec<&String> = images.filter(|names| names.contains(&volume.name)).flatten().collect();
            let other = written.iter().find(|other| !image.is_empty() && !image.contains(&&other.name))?;
            Some(format!(
                "service `{}` cannot run while it writes to volume `{}`, which has a standby, and to `{}`, which that lacks; give both mounts \
                 the label `{STANDBY_LABEL}=1` and a size, or mount one read-only",
                template.service_name, volume.name, other.name
            ))
        })
    };
    let others = mounts::current_templates(state).filter(|template| !wanted.is_empty() && template.service_name != spec.name);
    others.chain([&own]).filter(|template| !template.mode().is_global()).filter_map(warning).collect()
}

/// The sources of the mounts that ask for an image, and whether that has a standby.
fn labelled(task: Option<&v1::TaskSpec>) -> BTreeMap<&str, bool> {
    let volumes = task.into_iter().flat_map(v1::TaskSpec::named_volumes).map(|(_, volume)| volume);
    volumes.filter_map(|volume| Some((volume.name.as_str(), !volume.replication().ok()??.without_standby))).collect()
}

/// Whether a node can hold the images that a template asks for.
pub(crate) fn supports(template: &v1::Template, node: &v1::Node) -> bool {
    is_capable(node) || !wants_image(template)
}

fn wants_image(template: &v1::Template) -> bool {
    !labelled(template.task.as_ref()).is_empty()
}

/// The settings of an image with these volumes.
fn combined(volumes: impl Iterator<Item = v1::ReplicationSettings>) -> Option<v1::ReplicationSettings> {
    volumes.reduce(|sum, next| v1::ReplicationSettings { size_bytes: sum.size_bytes.saturating_add(next.size_bytes), ..safer(sum, next) })
}

/// Of each setting, the value that risks less.
fn safer(one: v1::ReplicationSettings, other: v1::ReplicationSettings) -> v1::ReplicationSettings {
    let size_bytes = one.size_bytes.max(other.size_bytes);
    let hourly_snapshots = one.hourly_snapshots.or(other.hourly_snapshots).map(|_| one.hourly_limit().max(other.hourly_limit()));
    // A mount without a standby has no say in how that works.
    let [one, other] = [(one, other), (other, one)].map(|(own, other)| if own.without_standby { other } else { own });
    let interval_ms = one.interval_ms.min(other.interval_ms);
    let caution = |settings: &v1::ReplicationSettings| (!settings.is_auto(), settings.failover() == Failover::Manual);
    let mut safer = v1::ReplicationSettings { size_bytes, interval_ms, hourly_snapshots, ..std::cmp::max_by_key(other, one, caution) };
    if safer.is_auto() {
        safer.failover_after_ms = one.silence_limit_ms().max(other.silence_limit_ms());
        safer.max_loss_ms = one.loss_limit_ms().min(other.loss_limit_ms());
    }
    safer
}

impl Standbys<'_> {
    /// A record that the labels of the assigned tasks call for. The values are those of their services, which change without a new task.
    pub(super) fn follow_labels(self) -> Option<v1::Replication> {
        let state = self.state;
        let templates = state.templates().filter(|template| wants_image(template));
        let services: BTreeSet<ServiceId> = templates.filter_map(|template| ServiceId::from_slice(&template.service_id).ok()).collect();
        let mut wanted: BTreeMap<(NodeId, String), v1::ReplicationSettings> = BTreeMap::new();
        let mut groups: Vec<(NodeId, Vec<String>)> = Vec::new();
        for (_, task) in services.into_iter().flat_map(|service| state.tasks_of_service(service)) {
            let Some(node) = task.node().filter(|_| task.is_active() && !task.is_meant_to_stop()) else { continue };
            let mut names = Vec::new();
            let template = state.template_of(task).and_then(|own| mounts::current_template(state, &own.service_name));
            let latest = template.map(|template| mounts::of_slot(state, template, task.slot, Some(node))).unwrap_or_default();
            for volume in mounts::of_task(state, task) {
                let Some(own) = volume.standby else { continue };
                let asked = latest.iter().find(|other| other.name == volume.name).and_then(|other| other.standby).unwrap_or(own);
                let known = wanted.entry((node, volume.name.clone())).or_insert(asked);
                *known = safer(*known, asked);
                names.push(volume.name);
            }
            groups.push((node, names));
        }
        groups.into_iter().find_map(|(node, names)| {
            let existing = names.iter().find_map(|name| state.replication_of(name, node));
            let is_new = |name: &String| {
                state.replication_of(name, node).is_none()
                    && state.volume_copy(name, node).is_some_and(|copy| copy.is_mountable() && !is_unavailable(state, copy))
            };
            let mut volumes: Vec<String> = names.into_iter().filter(is_new).collect();
            volumes.extend(existing.into_iter().flat_map(|record| record.volumes.clone()));
            volumes.sort();
            let settings = combined(volumes.iter().filter_map(|name| wanted.get(&(node, name.clone())).copied()))?;
            // A service that has no task at the moment keeps the standby that it asks for.
            let asked = existing.into_iter().flat_map(|record| self.requests(record)).find(|(_, asked)| !asked.without_standby);
            let settings = asked.filter(|_| settings.without_standby).map_or(settings, |(_, asked)| safer(settings, asked));
            match existing {
                // The node may have them in an image that the cluster has lost the record of.
                None if state.epoch() > 1 && !self.reports.contains_key(&node) => None,
                None => Some(self.new_record(node, volumes, settings)),
                Some(record) if record.phase() != ReplicationPhase::Active || state.is_replication_unconfirmed(record) => None,
                Some(record) if record.volumes != volumes => {
                    Some(v1::Replication { volumes, settings: Some(settings), ..self.enter(record, ReplicationPhase::Converting) })
                }
                Some(record) => (record.settings != Some(settings)).then(|| v1::Replication { settings: Some(settings), ..record.clone() }),
            }
        })
    }

    /// The services whose labels ask for this image, and their settings.
    pub(super) fn requests(self, record: &v1::Replication) -> Vec<(String, v1::ReplicationSettings)> {
        let request = |claim: &v1::VolumeClaim| {
            let volumes = mounts::of_slot(self.state, mounts::current_template(self.state, &claim.service)?, claim.slot, claim.node());
            Some((claim.service.clone(), volumes.iter().find(|volume| volume.name == claim.name)?.standby?))
        };
        self.claims(record).filter_map(request).collect()
    }
}
