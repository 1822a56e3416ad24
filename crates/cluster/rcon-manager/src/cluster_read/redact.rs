//! Removes what may hold a credential from a worker's read of the cluster. Pure.
//!
//! Each pattern names every field of its message, so a new field does not compile until it is either cleared or allowed with `_`.
//! Messages of failures are cleared too: they quote command lines and the output of health checks.

use rcon_proto::v1::{self, mount::Source};

/// Removes environment, command lines, health commands, messages of failures, annotations, and options of drivers.
pub fn redact(response: &mut v1::ReadClusterResponse) {
    let v1::ReadClusterResponse { nodes, services, tasks, templates, networks, network, endpoints: _ } = response;
    nodes.iter_mut().for_each(node_view);
    services.iter_mut().for_each(service_view);
    tasks.iter_mut().for_each(task_view);
    templates.iter_mut().for_each(template);
    networks.iter_mut().for_each(self::network);
    network.iter_mut().for_each(network_view);
}

fn node_view(view: &mut v1::NodeView) {
    let v1::NodeView {
        warning,
        node: _,
        rank: _,
        applied_revision: _,
        is_self: _,
        last_beat_ms: _,
        translated_address: _,
        out_of_reach: _,
        relay_port: _,
    } = view;
    warning.clear();
}

fn service_view(view: &mut v1::ServiceView) {
    let v1::ServiceView {
        service,
        warnings,
        desired_tasks: _,
        running_tasks: _,
        up_to_date_tasks: _,
        completed_tasks: _,
        total_completions: _,
        converged: _,
        exhausted_slots: _,
        deferred_slots: _,
        suspect_tasks: _,
        network_names: _,
    } = view;
    warnings.clear();
    service.iter_mut().for_each(self::service);
}

fn service(service: &mut v1::Service) {
    let v1::Service {
        spec,
        previous_spec,
        status,
        verdict,
        id: _,
        version: _,
        created_ms: _,
        updated_ms: _,
        spec_version: _,
        template_id: _,
        addresses: _,
        ports: _,
        change: _,
        released_addresses: _,
        routes_unconfirmed_ms: _,
        mesh_routes: _,
        firewalled_ports: _,
        has_served: _,
        previous_has_served: _,
        had_server_errors: _,
        handovers: _,
        is_retiring: _,
    } = service;
    spec.iter_mut().for_each(service_spec);
    previous_spec.iter_mut().for_each(service_spec);
    status.iter_mut().for_each(service_status);
    verdict.iter_mut().for_each(self::verdict);
}

fn verdict(verdict: &mut v1::Verdict) {
    let v1::Verdict { reason, hint, log, notes, state: _, time_ms: _, task: _ } = verdict;
    reason.clear();
    hint.clear();
    log.clear();
    notes.clear();
}

fn service_spec(spec: &mut v1::ServiceSpec) {
    let v1::ServiceSpec {
        task,
        docker_spec,
        name: _,
        labels: _,
        mode: _,
        replicas: _,
        max_concurrent: _,
        schedule: _,
        endpoint: _,
        update: _,
        rollback: _,
        reschedule_after_ms: _,
        depends_on: _,
        required_volumes: _,
        routes: _,
        policy: _,
        has_built_image: _,
        job_deadline_ms: _,
        origin_node_id: _,
    } = spec;
    docker_spec.clear();
    task.iter_mut().for_each(task_spec);
}

fn service_status(status: &mut v1::ServiceStatus) {
    let v1::ServiceStatus { update, job: _ } = status;
    update.iter_mut().for_each(update_status);
}

fn update_status(status: &mut v1::UpdateStatus) {
    let v1::UpdateStatus { message, state: _, started_ms: _, completed_ms: _ } = status;
    message.clear();
}

fn task_view(view: &mut v1::TaskView) {
    let v1::TaskView {
        task,
        name: _,
        service_name: _,
        image: _,
        node_hostname: _,
        node_state: _,
        container_id: _,
        current: _,
        pending_reason: _,
        pending_detail,
    } = view;
    *pending_detail = None;
    task.iter_mut().for_each(self::task);
}

fn task(task: &mut v1::Task) {
    let v1::Task {
        status,
        id: _,
        version: _,
        created_ms: _,
        service_id: _,
        template_id: _,
        slot: _,
        sequence: _,
        node_id: _,
        desired_state: _,
        desired_ms: _,
        assigned_ms: _,
        running_ms: _,
        spec_version: _,
        withdrawn_revision: _,
        origin: _,
        pinned_slot: _,
        volumes: _,
        devices: _,
        primary_task_ids: _,
    } = task;
    status.iter_mut().for_each(task_status);
}

fn task_status(status: &mut v1::TaskStatus) {
    let v1::TaskStatus {
        error,
        hint,
        state: _,
        time_ms: _,
        exit_code: _,
        host_ports: _,
        local_restarts: _,
        never_started: _,
        withdrawn: _,
        listening: _,
        awaits_port: _,
        anonymous_volumes: _,
    } = status;
    error.clear();
    hint.clear();
}

fn template(template: &mut v1::Template) {
    let v1::Template {
        task,
        id: _,
        version: _,
        service_id: _,
        service_name: _,
        service_labels: _,
        endpoint: _,
        network_ids: _,
        mode: _,
        routes: _,
        policy: _,
        firewalled_ports: _,
    } = template;
    task.iter_mut().for_each(task_spec);
}

fn task_spec(spec: &mut v1::TaskSpec) {
    let v1::TaskSpec {
        container,
        entrypoint_args,
        reservations,
        placement: _,
        restart: _,
        force_update: _,
        stop_drain_ms: _,
        drains_requests: _,
        restricts_api_socket: _,
        secrets: _,
        seeds: _,
        post_start,
        pre_stop,
    } = spec;
    for v1::Hook { command, env, user: _, workdir: _, privileged: _ } in post_start.iter_mut().chain(pre_stop) {
        command.clear();
        env.clear();
    }
    reservations.iter_mut().flat_map(|reserved| &mut reserved.devices).for_each(|request| request.options.clear());
    entrypoint_args.clear();
    container.iter_mut().for_each(self::container);
}

fn container(container: &mut v1::CreateContainerRequest) {
    let v1::CreateContainerRequest {
        command,
        env,
        networks,
        entrypoint,
        health,
        log,
        security,
        mounts,
        declared_options,
        name: _,
        image: _,
        auto_remove: _,
        hostname: _,
        user: _,
        workdir: _,
        labels: _,
        tty: _,
        open_stdin: _,
        stop_signal: _,
        stop_timeout_s: _,
        stdin_once: _,
        restart: _,
        init: _,
        resources: _,
        volumes_from: _,
        platform: _,
        storage_bytes: _,
        publications: _,
        publish_all: _,
        exposed_ports: _,
        names: _,
        domainname: _,
        policy: _,
    } = container;
    command.clear();
    env.clear();
    declared_options.clear();
    networks.iter_mut().for_each(attachment);
    health.iter_mut().for_each(health_check);
    log.iter_mut().for_each(log_settings);
    security.iter_mut().for_each(self::security);
    mounts.iter_mut().for_each(mount);
    *entrypoint = None;
}

fn attachment(attachment: &mut v1::NetworkAttachment) {
    let v1::NetworkAttachment {
        driver_options,
        network: _,
        aliases: _,
        ipv4: _,
        ipv6: _,
        mac: _,
        link_local_ips: _,
        gateway_priority: _,
        links: _,
    } = attachment;
    driver_options.clear();
}

fn health_check(health: &mut v1::HealthCheck) {
    let v1::HealthCheck { command, disabled: _, interval_ms: _, timeout_ms: _, retries: _, start_period_ms: _, start_interval_ms: _ } =
        health;
    command.clear();
}

fn log_settings(log: &mut v1::LogSettings) {
    *log = v1::LogSettings { driver: std::mem::take(&mut log.driver), ..v1::LogSettings::default() };
}

fn security(security: &mut v1::Security) {
    let v1::Security {
        seccomp,
        annotations,
        privileged: _,
        cap_add: _,
        cap_drop: _,
        no_new_privileges: _,
        apparmor: _,
        system_paths_unconfined: _,
        read_only: _,
        group_add: _,
        pid: _,
        ipc: _,
        uts: _,
        cgroup_parent: _,
        oom_score_adj: _,
        ulimits: _,
        shm_size_bytes: _,
        sysctls: _,
        devices: _,
        device_cgroup_rules: _,
        userns: _,
        cgroupns: _,
        runtime: _,
        applied_apparmor: _,
        umask: _,
        device_requests,
    } = security;
    device_requests.iter_mut().for_each(|request| request.options.clear());
    seccomp.clear();
    annotations.clear();
}

fn mount(mount: &mut v1::Mount) {
    let v1::Mount { source, target: _, read_only: _ } = mount;
    match source {
        Some(Source::Volume(v1::VolumeMount { options, name: _, no_copy: _, subpath: _, driver: _, labels: _ })) => options.clear(),
        Some(
            Source::Bind(v1::BindMount { source: _, make_missing: _, propagation: _, recursion: _ })
            | Source::Tmpfs(v1::TmpfsMount { options: _ }),
        )
        | None => {}
    }
}

fn network_view(view: &mut v1::NetworkView) {
    let v1::NetworkView { network, endpoints: _, nodes: _, mtu: _, revision: _, applied_revisions: _ } = view;
    network.iter_mut().for_each(self::network);
}

fn network(network: &mut v1::Network) {
    let v1::Network { spec, id: _, version: _, created_ms: _, vni: _, subnets: _, pending_encryption: _ } = network;
    spec.iter_mut().for_each(network_spec);
}

fn network_spec(spec: &mut v1::NetworkSpec) {
    let v1::NetworkSpec {
        options,
        ipam_options,
        name: _,
        driver: _,
        labels: _,
        attachable: _,
        encrypted: _,
        internal: _,
        ipv6: _,
        subnets: _,
        mtu: _,
        dns_servers: _,
        dns_search: _,
        dns_options: _,
        ipam_driver: _,
    } = spec;
    // Part of the network policy, which a reader sees in full.
    options.retain(|key, _| key == "policy");
    ipam_options.clear();
}
