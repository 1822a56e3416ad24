//! Keeps what Docker's format cannot express when a Docker client updates a service.
//!
//! `new` is the converted request, and `shown` is `stored` after a round trip through Docker's format. Where `new` equals `shown`, the
//! client has changed nothing, and the stored value stays with the details that the format loses.
//!
//! Every pattern names all fields of its message, so a new field does not compile until it is given a rule. `_` marks a field that the
//! format carries without loss, so that the client's value counts.

use rcon_proto::v1;

pub(super) fn keep_own_fields(new: &mut v1::ServiceSpec, shown: v1::ServiceSpec, stored: v1::ServiceSpec) {
    let v1::ServiceSpec {
        name: _,
        labels: _,
        mode: _,
        docker_spec: _,
        routes: _,
        replicas,
        max_concurrent,
        schedule,
        reschedule_after_ms,
        depends_on,
        update,
        rollback,
        endpoint,
        task,
        policy,
        required_volumes,
        has_built_image,
        job_deadline_ms,
        origin_node_id,
    } = stored;
    (new.has_built_image, new.job_deadline_ms, new.origin_node_id) = (has_built_image, job_deadline_ms, origin_node_id);
    // A volume that is no longer external gets the label of its stack.
    let unlabelled = new.task.iter().flat_map(v1::TaskSpec::named_volumes).filter(|(_, volume)| volume.labels.is_empty());
    new.required_volumes.extend(unlabelled.map(|(_, volume)| volume.name.clone()).filter(|name| required_volumes.contains(name)));
    new.required_volumes.sort();
    new.required_volumes.dedup();
    // Otherwise `shown` has lists only from labels that an older release has stored without effect.
    if policy.is_some() {
        keep(&mut new.policy, &shown.policy, policy);
    }
    (new.schedule, new.reschedule_after_ms, new.depends_on) = (schedule, reschedule_after_ms, depends_on);
    // The format does not tell a limit that equals the completions from none.
    if new.replicas == replicas {
        keep(&mut new.max_concurrent, &shown.max_concurrent, max_concurrent);
    }
    for (new, shown, stored) in [(&mut new.update, shown.update, update), (&mut new.rollback, shown.rollback, rollback)] {
        if let Some(stored) = stored {
            keep_in_update(new.get_or_insert_default(), shown.unwrap_or_default(), stored);
        }
    }
    let v1::EndpointSpec { mode: _, ports } = endpoint.unwrap_or_default();
    keep_addresses(&mut new.endpoint.get_or_insert_default().ports, ports);
    keep_in_task(new.task.get_or_insert_default(), shown.task.unwrap_or_default(), task.unwrap_or_default());
}

fn keep_in_update(new: &mut v1::UpdateConfig, shown: v1::UpdateConfig, stored: v1::UpdateConfig) {
    let v1::UpdateConfig {
        parallelism: _,
        delay_ms: _,
        order,
        failure_action: _,
        max_failure_ppm: _,
        monitor_ms,
        deadline_ms,
        automatic_order,
    } = stored;
    new.automatic_order |= automatic_order && new.order == order;
    new.deadline_ms = deadline_ms;
    // To Docker, a monitor time of 0 means the default.
    keep(&mut new.monitor_ms, &shown.monitor_ms, monitor_ms);
}

/// A port keeps its address also when its published number changes, so that it is never opened on all addresses by accident.
fn keep_addresses(ports: &mut [v1::ServicePort], mut stored: Vec<v1::ServicePort>) {
    let all = stored.clone();
    for port in ports {
        let has_target = |old: &v1::ServicePort| (old.target, &old.protocol) == (port.target, &port.protocol);
        let same = stored.iter().position(|old| has_target(old) && (old.published, old.mode) == (port.published, port.mode));
        let old = same.map(|position| stored.remove(position)).or_else(|| all.iter().find(|old| has_target(old)).cloned());
        let v1::ServicePort { protocol: _, target: _, published: _, mode: _, address } = old.unwrap_or_default();
        port.address = address;
    }
}

fn keep_in_task(new: &mut v1::TaskSpec, shown: v1::TaskSpec, stored: v1::TaskSpec) {
    let v1::TaskSpec {
        reservations,
        force_update: _,
        entrypoint_args: _,
        stop_drain_ms,
        drains_requests,
        restricts_api_socket: _,
        restart,
        placement,
        secrets,
        container,
        seeds,
        post_start,
        pre_stop,
    } = stored;
    (new.seeds, new.post_start, new.pre_stop) = (seeds, post_start, pre_stop);
    (new.stop_drain_ms, new.drains_requests) = (stop_drain_ms, drains_requests);
    let v1::Resources { nano_cpus: _, memory_bytes: _, generic: _, devices } = reservations.unwrap_or_default();
    if !devices.is_empty() {
        new.reservations.get_or_insert_default().devices = devices;
    }
    let v1::TaskRestartPolicy { condition: _, max_attempts: _, window_ms: _, delay_ms } = restart.unwrap_or_default();
    keep(&mut new.restart.get_or_insert_default().delay_ms, &shown.restart.unwrap_or_default().delay_ms, delay_ms);
    let v1::Placement { constraints: _, spread: _, max_replicas_per_node: _, platforms } = placement.unwrap_or_default();
    keep(&mut new.placement.get_or_insert_default().platforms, &shown.placement.unwrap_or_default().platforms, platforms);
    for v1::SecretReference { kind: _, name: _, target: _, uid: _, gid: _, mode: _, secret_id, data_version } in &mut new.secrets {
        *data_version = secrets.iter().find(|old| old.secret_id == *secret_id).map_or(0, |old| old.data_version);
    }
    keep_in_container(new.container.get_or_insert_default(), shown.container.unwrap_or_default(), container.unwrap_or_default());
}

fn keep_in_container(new: &mut v1::CreateContainerRequest, shown: v1::CreateContainerRequest, stored: v1::CreateContainerRequest) {
    let v1::CreateContainerRequest {
        image: _,
        entrypoint: _,
        command: _,
        env: _,
        hostname: _,
        user: _,
        workdir: _,
        labels: _,
        tty: _,
        open_stdin: _,
        stop_signal: _,
        init: _,
        // Managers refuse these in a service.
        name: _,
        auto_remove: _,
        restart: _,
        publications: _,
        publish_all: _,
        policy: _,
        // The format lacks these, or loses details of them.
        networks,
        volumes_from,
        stdin_once,
        platform,
        storage_bytes,
        exposed_ports,
        domainname,
        declared_options,
        stop_timeout_s,
        health,
        log,
        names,
        mounts,
        resources,
        security,
    } = stored;
    keep_in_networks(&mut new.networks, networks);
    new.volumes_from = volumes_from;
    (new.stdin_once, new.platform, new.storage_bytes) = (stdin_once, platform, storage_bytes);
    (new.exposed_ports, new.domainname, new.declared_options) = (exposed_ports, domainname, declared_options);
    keep(&mut new.stop_timeout_s, &shown.stop_timeout_s, stop_timeout_s);
    keep(&mut new.health, &shown.health, health);
    keep(&mut new.log, &shown.log, log);
    keep(&mut new.names, &shown.names, names);
    for mount in &mut new.mounts {
        if let Some((_, old)) = shown.mounts.iter().zip(&mounts).find(|(shown, _)| *shown == &*mount) {
            *mount = old.clone();
        }
    }
    keep_in_limits(new.resources.get_or_insert_default(), &shown.resources.unwrap_or_default(), resources.unwrap_or_default());
    keep_in_security(new.security.get_or_insert_default(), &shown.security.unwrap_or_default(), security.unwrap_or_default());
}

/// A sidecar leaves the network of its primary only for another that the client names, never for the default one.
fn keep_in_networks(new: &mut Vec<v1::NetworkAttachment>, stored: Vec<v1::NetworkAttachment>) {
    for old in stored {
        if new.is_empty() && old.network.starts_with(rcon_proto::sidecars::PREFIX) {
            new.push(old);
        } else if let Some(same) = new.iter_mut().find(|attachment| attachment.network == old.network) {
            (same.ipv4, same.ipv6, same.mac) = (old.ipv4, old.ipv6, old.mac);
        }
    }
}

fn keep_in_limits(new: &mut v1::ResourceLimits, shown: &v1::ResourceLimits, stored: v1::ResourceLimits) {
    let v1::ResourceLimits {
        nano_cpus,
        memory_bytes,
        pids,
        memory_swap_bytes,
        memory_reservation_bytes,
        memory_swappiness,
        oom_kill_disable,
        cpu_shares,
        cpu_period_us,
        cpu_quota_us,
        cpuset_cpus,
        cpuset_mems,
        blkio_weight,
        block_io,
    } = stored;
    keep(&mut new.nano_cpus, &shown.nano_cpus, nano_cpus);
    keep(&mut new.memory_bytes, &shown.memory_bytes, memory_bytes);
    keep(&mut new.pids, &shown.pids, pids);
    (new.memory_swap_bytes, new.memory_reservation_bytes) = (memory_swap_bytes, memory_reservation_bytes);
    (new.memory_swappiness, new.oom_kill_disable) = (memory_swappiness, oom_kill_disable);
    (new.cpu_shares, new.cpu_period_us, new.cpu_quota_us) = (cpu_shares, cpu_period_us, cpu_quota_us);
    (new.cpuset_cpus, new.cpuset_mems, new.blkio_weight, new.block_io) = (cpuset_cpus, cpuset_mems, blkio_weight, block_io);
}

fn keep_in_security(new: &mut v1::Security, shown: &v1::Security, stored: v1::Security) {
    let v1::Security {
        read_only: _,
        no_new_privileges: _,
        group_add: _,
        cap_add: _,
        cap_drop: _,
        ulimits: _,
        sysctls: _,
        oom_score_adj,
        seccomp,
        apparmor,
        applied_apparmor,
        privileged,
        system_paths_unconfined,
        shm_size_bytes,
        devices,
        device_cgroup_rules,
        pid,
        ipc,
        uts,
        userns,
        cgroupns,
        cgroup_parent,
        annotations,
        runtime,
        device_requests,
        umask,
    } = stored;
    (new.device_requests, new.umask) = (device_requests, umask);
    keep(&mut new.oom_score_adj, &shown.oom_score_adj, oom_score_adj);
    keep(&mut new.seccomp, &shown.seccomp, seccomp);
    keep(&mut new.apparmor, &shown.apparmor, apparmor);
    (new.privileged, new.system_paths_unconfined, new.applied_apparmor) = (privileged, system_paths_unconfined, applied_apparmor);
    (new.shm_size_bytes, new.devices, new.device_cgroup_rules) = (shm_size_bytes, devices, device_cgroup_rules);
    (new.pid, new.ipc, new.uts, new.userns, new.cgroupns) = (pid, ipc, uts, userns, cgroupns);
    (new.cgroup_parent, new.annotations, new.runtime) = (cgroup_parent, annotations, runtime);
}

fn keep<T: PartialEq>(sent: &mut T, shown: &T, stored: T) {
    if sent == shown {
        *sent = stored;
    }
}
