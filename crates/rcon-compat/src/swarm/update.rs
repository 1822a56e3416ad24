//! An update replaces the whole specification, but a client can only send what it knows. The rest stays as it is.

use rcon_proto::v1;

use super::spec::ServiceSpec;

/// Fills the fields that came after API 1.`minor`, and that the request lacks, from the current specification.
pub(super) fn keep_newer_fields(sent: &mut ServiceSpec, current: ServiceSpec, minor: u32) {
    let (task, old) = (&mut sent.task_template, current.task_template);
    let (Some(container), Some(old_container)) = (&mut task.container_spec, old.container_spec) else { return };
    if minor < 46 {
        fill(&mut container.oom_score_adj, old_container.oom_score_adj);
    }
    if let Some(old) = old_container.privileges.filter(|_| minor < 44) {
        let privileges = container.privileges.get_or_insert_default();
        privileges.seccomp = privileges.seccomp.take().or(old.seccomp);
        privileges.app_armor = privileges.app_armor.take().or(old.app_armor);
        privileges.no_new_privileges |= old.no_new_privileges;
    }
    if minor < 41 {
        fill(&mut container.capability_add, old_container.capability_add);
        fill(&mut container.capability_drop, old_container.capability_drop);
        if container.ulimits.is_empty() {
            container.ulimits = old_container.ulimits;
        }
        if let Some(old) = old.resources.and_then(|resources| resources.limits).filter(|limits| limits.pids != 0) {
            fill(&mut task.resources.get_or_insert_default().limits.get_or_insert_default().pids, old.pids);
        }
    }
    if minor < 40 {
        fill(&mut container.sysctls, old_container.sysctls);
        if let Some(old) = old.placement.filter(|placement| placement.max_replicas != 0) {
            fill(&mut task.placement.get_or_insert_default().max_replicas, old.max_replicas);
        }
    }
}

/// Carries over what only rcon has. `shown` is `stored` after a round trip through Docker's format: where `new` equals it, the client
/// has changed nothing, and the stored value stays with the details that the format loses.
pub(super) fn keep_own_fields(new: &mut v1::ServiceSpec, shown: v1::ServiceSpec, stored: v1::ServiceSpec) {
    (new.schedule, new.reschedule_after_ms, new.depends_on) = (stored.schedule, stored.reschedule_after_ms, stored.depends_on);
    for (config, stored) in [(&mut new.update, stored.update), (&mut new.rollback, stored.rollback)] {
        if let Some(stored) = stored {
            config.get_or_insert_default().deadline_ms = stored.deadline_ms;
        }
    }
    keep_addresses(&mut new.endpoint.get_or_insert_default().ports, stored.endpoint.unwrap_or_default().ports);
    keep_in_task(new.task.get_or_insert_default(), shown.task.unwrap_or_default(), stored.task.unwrap_or_default());
}

/// A port keeps its address also when its published number changes, so that it is never opened on all addresses by accident.
fn keep_addresses(ports: &mut [v1::ServicePort], mut stored: Vec<v1::ServicePort>) {
    let all = stored.clone();
    for port in ports {
        let has_target = |old: &v1::ServicePort| (old.target, &old.protocol) == (port.target, &port.protocol);
        let same = stored.iter().position(|old| has_target(old) && (old.published, old.mode) == (port.published, port.mode));
        let old = same.map(|position| stored.remove(position)).or_else(|| all.iter().find(|old| has_target(old)).cloned());
        port.address = old.unwrap_or_default().address;
    }
}

fn keep_in_task(new: &mut v1::TaskSpec, shown: v1::TaskSpec, stored: v1::TaskSpec) {
    new.stop_drain_ms = stored.stop_drain_ms;
    keep(
        &mut new.restart.get_or_insert_default().delay_ms,
        &shown.restart.unwrap_or_default().delay_ms,
        stored.restart.unwrap_or_default().delay_ms,
    );
    let (shown_placement, placement) = (shown.placement.unwrap_or_default(), stored.placement.unwrap_or_default());
    keep(&mut new.placement.get_or_insert_default().platforms, &shown_placement.platforms, placement.platforms);
    for used in &mut new.secrets {
        used.data_version = stored.secrets.iter().find(|old| old.secret_id == used.secret_id).map_or(0, |old| old.data_version);
    }
    keep_in_container(new.container.get_or_insert_default(), shown.container.unwrap_or_default(), stored.container.unwrap_or_default());
}

fn keep_in_container(new: &mut v1::CreateContainerRequest, shown: v1::CreateContainerRequest, stored: v1::CreateContainerRequest) {
    (new.stdin_once, new.platform, new.storage_bytes) = (stored.stdin_once, stored.platform, stored.storage_bytes);
    (new.exposed_ports, new.domainname, new.declared_options) = (stored.exposed_ports, stored.domainname, stored.declared_options);
    keep(&mut new.stop_timeout_s, &shown.stop_timeout_s, stored.stop_timeout_s);
    keep(&mut new.health, &shown.health, stored.health);
    keep(&mut new.log, &shown.log, stored.log);
    keep(&mut new.names, &shown.names, stored.names);
    for mount in &mut new.mounts {
        if let Some((_, old)) = shown.mounts.iter().zip(&stored.mounts).find(|(shown, _)| *shown == &*mount) {
            *mount = old.clone();
        }
    }

    let (sent, shown_limits) = (new.resources.take().unwrap_or_default(), shown.resources.unwrap_or_default());
    let limits = new.resources.insert(stored.resources.unwrap_or_default());
    take_change(&mut limits.nano_cpus, &shown_limits.nano_cpus, sent.nano_cpus);
    take_change(&mut limits.memory_bytes, &shown_limits.memory_bytes, sent.memory_bytes);
    take_change(&mut limits.pids, &shown_limits.pids, sent.pids);

    let (sent, shown) = (new.security.take().unwrap_or_default(), shown.security.unwrap_or_default());
    let security = new.security.insert(stored.security.unwrap_or_default());
    (security.read_only, security.no_new_privileges, security.group_add) = (sent.read_only, sent.no_new_privileges, sent.group_add);
    (security.cap_add, security.cap_drop, security.ulimits, security.sysctls) = (sent.cap_add, sent.cap_drop, sent.ulimits, sent.sysctls);
    take_change(&mut security.oom_score_adj, &shown.oom_score_adj, sent.oom_score_adj);
    take_change(&mut security.seccomp, &shown.seccomp, sent.seccomp);
    take_change(&mut security.apparmor, &shown.apparmor, sent.apparmor);
}

fn fill<T: Default + PartialEq>(field: &mut T, current: T) {
    keep(field, &T::default(), current);
}

fn keep<T: PartialEq>(sent: &mut T, shown: &T, stored: T) {
    if sent == shown {
        *sent = stored;
    }
}

fn take_change<T: PartialEq>(stored: &mut T, shown: &T, sent: T) {
    if sent != *shown {
        *stored = sent;
    }
}
