//! An update replaces the whole specification, but a client can only send the fields of its API version. The others stay as they are.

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

fn fill<T: Default + PartialEq>(field: &mut T, current: T) {
    if *field == T::default() {
        *field = current;
    }
}
