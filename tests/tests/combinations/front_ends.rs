//! Says an operation in flags, in a Compose file or to the Docker API, and waits as a user of that front end does.

use std::{fs, time::Duration};

use anyhow::{bail, ensure};
use rcon_tests::{Cluster, Docker, HttpResponse, within};
use serde_json::{Map, Value, json};

use super::{
    model::{Model, Name, Spec, alias, hostname, image, service_name},
    operations::{FrontEnd, Operation, Step},
};

pub const SECRET: &str = "token";
const STACK_LABEL: &str = "com.docker.stack.namespace";
/// Passes once the server listens. It is repeated only after an hour, so a starved machine cannot make a task unhealthy.
const HEALTH_CHECK: &str = "wget -qO- http://127.0.0.1/";
const MILLISECOND_NS: u64 = 1_000_000;
const UPDATE_DEADLINE: Duration = Duration::from_secs(60);

/// `Err` with the front end's words if it has reported a failure.
pub type Outcome = Result<(), String>;

/// Runs a step other than a reboot. `before` is the model without it.
pub fn run(cluster: &Cluster, step: &Step, before: &Model) -> anyhow::Result<Outcome> {
    let line = match (step.front_end, &step.operation) {
        (FrontEnd::DockerApi, operation) => return docker_api(&Docker::rcon(&cluster.lab, step.manager), operation),
        (FrontEnd::Compose, Operation::Create(stack, spec) | Operation::Update(stack, spec)) => {
            let file = cluster.lab.directory().join("compose.yaml");
            fs::write(&file, format!("{:#}", compose_file(stack, spec)))?;
            format!("stack deploy -q --detach=false --resolve-image never -c {} {stack}", file.display())
        }
        (FrontEnd::Compose, Operation::Remove(stack)) => format!("stack rm {stack}"),
        (_, Operation::Create(stack, spec)) => create_flags(stack, spec),
        (_, Operation::Update(stack, spec)) => update_flags(stack, &before.services[stack].spec, spec),
        (_, Operation::Rollback(stack)) => format!("service rollback -q {}", service_name(stack)),
        (_, Operation::Remove(stack)) => format!("service rm {}", service_name(stack)),
        (_, Operation::UpdateSecret(version)) => format!("secret update -q {SECRET} {}", secret_file(cluster, *version)?),
        (_, Operation::Drain(host)) => format!("node update --availability drain --wait {host}"),
        (_, Operation::Activate(host)) => format!("node update --availability active {host}"),
        (_, Operation::Reboot { .. }) => bail!("no front end reboots a host"),
    };
    let finished = cluster.lab.run(step.manager, &["sh", "-c", &format!("exec rconctl {line}")])?;
    match finished.status.code() {
        Some(0) => Ok(Ok(())),
        Some(1) => Ok(Err(format!("`rconctl {line}`: {}", finished.stderr.trim()))),
        _ => bail!("{finished:?}"),
    }
}

/// The path of a file with this version of the secret.
pub fn secret_file(cluster: &Cluster, version: u32) -> anyhow::Result<String> {
    let file = cluster.lab.directory().join("secret");
    fs::write(&file, version.to_string())?;
    Ok(file.display().to_string())
}

fn order(spec: &Spec) -> &'static str {
    if spec.starts_first { "start-first" } else { "stop-first" }
}

fn failure_action(spec: &Spec) -> &'static str {
    if spec.rolls_back { "rollback" } else { "pause" }
}

fn endpoint_mode(spec: &Spec) -> &'static str {
    if spec.task.dnsrr { "dnsrr" } else { "vip" }
}

fn environment(spec: &Spec) -> [String; 2] {
    [format!("CRASHES={}", spec.task.crashes), format!("VERSION={}", spec.task.version)]
}

/// The flags of each field. `add` is the suffix that lists have in an update.
fn field_flags(stack: Name, spec: &Spec, add: &str) -> [String; 9] {
    let task = &spec.task;
    let networks = task.networks.iter().map(|network| format!("--network{add} name={network},alias={}", alias(stack, task.alias)));
    [
        networks.collect::<Vec<_>>().join(" "),
        task.port.map(|port| format!("--publish{add} {port}:80")).unwrap_or_default(),
        task.secret.map(|_| format!("--secret{add} {SECRET}")).unwrap_or_default(),
        environment(spec).map(|variable| format!("--env{add} {variable}")).join(" "),
        format!("--label{add} revision={}", spec.label),
        format!("--hostname {}", hostname(stack, task.hostname)),
        format!("--endpoint-mode {}", endpoint_mode(spec)),
        format!("--update-order {0} --rollback-order {0} --update-failure-action {1}", order(spec), failure_action(spec)),
        format!("--replicas {}", spec.replicas),
    ]
}

fn create_flags(stack: Name, spec: &Spec) -> String {
    format!(
        "service create -q --no-resolve-image --name {} --label {STACK_LABEL}={stack} {} --update-monitor 200ms --rollback-monitor 200ms \
         --restart-delay 1s --health-cmd '{HEALTH_CHECK}' --health-interval 1h --health-start-period 1h --health-start-interval 100ms {} app",
        service_name(stack),
        field_flags(stack, spec, "").join(" "),
        image(spec.task.image),
    )
}

/// Names only what differs.
fn update_flags(stack: Name, old: &Spec, new: &Spec) -> String {
    if *new == (Spec { replicas: new.replicas, ..old.clone() }) {
        return format!("service scale -q {}={}", service_name(stack), new.replicas);
    }
    let removals = [
        old.task.networks.iter().map(|network| format!("--network-rm {network}")).collect::<Vec<_>>().join(" "),
        old.task.port.map(|_| "--publish-rm 80".to_owned()).unwrap_or_default(),
        old.task.secret.map(|_| format!("--secret-rm {SECRET}")).unwrap_or_default(),
    ];
    let fields = field_flags(stack, old, "-add").into_iter().zip(field_flags(stack, new, "-add"));
    let differing = fields.zip(removals.into_iter().chain(std::iter::repeat(String::new()))).filter(|((old, new), _)| old != new);
    let mut flags: Vec<String> = differing.flat_map(|((_, new), removal)| [removal, new]).collect();
    flags.extend((old.task.image != new.task.image).then(|| format!("--image {}", image(new.task.image))));
    format!("service update -q --no-resolve-image {} {}", flags.join(" "), service_name(stack))
}

/// JSON is YAML.
fn compose_file(stack: Name, spec: &Spec) -> Value {
    let task = &spec.task;
    let networks = |value: Value| task.networks.iter().map(|network| (network.to_string(), value.clone())).collect::<Map<_, _>>();
    json!({
        "services": {"web": {
            "image": image(task.image),
            "command": ["app"],
            "environment": environment(spec),
            "hostname": hostname(stack, task.hostname),
            "networks": networks(json!({"aliases": [alias(stack, task.alias)]})),
            "ports": Vec::from_iter(task.port.map(|port| format!("{port}:80"))),
            "secrets": Vec::from_iter(task.secret.map(|_| SECRET)),
            "healthcheck": {"test": HEALTH_CHECK, "interval": "1h", "start_period": "1h", "start_interval": "100ms"},
            "deploy": {
                "replicas": spec.replicas,
                "labels": {"revision": spec.label.to_string()},
                "endpoint_mode": endpoint_mode(spec),
                "restart_policy": {"delay": "1s"},
                "update_config": {"order": order(spec), "failure_action": failure_action(spec), "monitor": "200ms"},
                "rollback_config": {"order": order(spec), "monitor": "200ms"},
            },
        }},
        "networks": networks(json!({"external": true})),
        "secrets": {SECRET: {"external": true}},
    })
}

fn docker_spec(docker: &Docker<'_>, stack: Name, spec: &Spec) -> anyhow::Result<Value> {
    let (task, hour_ns) = (&spec.task, 3_600_000 * MILLISECOND_NS);
    let file = json!({"Name": SECRET, "UID": "0", "GID": "0", "Mode": 0o444});
    let secret = json!({"SecretID": docker.get(&format!("/secrets/{SECRET}"))?["ID"], "SecretName": SECRET, "File": file});
    let rollout = |action: &str| json!({"Parallelism": 1, "Order": order(spec), "FailureAction": action, "Monitor": 200 * MILLISECOND_NS});
    let networks = task.networks.iter().map(|network| json!({"Target": network, "Aliases": [alias(stack, task.alias)]}));
    let ports = task.port.map(|port| json!({"Protocol": "tcp", "TargetPort": 80, "PublishedPort": port}));
    let health_check =
        json!({"Test": ["CMD-SHELL", HEALTH_CHECK], "Interval": hour_ns, "StartPeriod": hour_ns, "StartInterval": 100 * MILLISECOND_NS});
    Ok(json!({
        "Name": service_name(stack),
        "Labels": {STACK_LABEL: stack, "revision": spec.label.to_string()},
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": image(task.image),
                "Args": ["app"],
                "Env": environment(spec),
                "Hostname": hostname(stack, task.hostname),
                "Secrets": Vec::from_iter(task.secret.map(|_| secret)),
                "Healthcheck": health_check,
            },
            "Networks": Vec::from_iter(networks),
            "RestartPolicy": {"Condition": "any", "Delay": 1_000 * MILLISECOND_NS},
        },
        "Mode": {"Replicated": {"Replicas": spec.replicas}},
        "UpdateConfig": rollout(failure_action(spec)),
        "RollbackConfig": rollout("pause"),
        "EndpointSpec": {"Mode": endpoint_mode(spec), "Ports": Vec::from_iter(ports)},
    }))
}

fn docker_api(docker: &Docker<'_>, operation: &Operation) -> anyhow::Result<Outcome> {
    let path = |stack: Name| format!("/services/{}", service_name(stack));
    let update = |path: &str, query: &str, change: &dyn Fn(&mut Value)| {
        let mut object = docker.get(path)?;
        change(&mut object["Spec"]);
        outcome(docker.request("POST", &format!("{path}/update?version={}{query}", object["Version"]["Index"]), &object["Spec"])?)
    };
    match operation {
        Operation::Create(stack, spec) => outcome(docker.request("POST", "/services/create", &docker_spec(docker, stack, spec)?)?),
        Operation::Update(stack, spec) => {
            let new = docker_spec(docker, stack, spec)?;
            let accepted = update(&path(stack), "", &|spec| spec.clone_from(&new))?;
            if accepted.is_ok() { wait_for_update(docker, &path(stack), "completed") } else { Ok(accepted) }
        }
        Operation::Rollback(stack) => {
            let accepted = update(&path(stack), "&rollback=previous", &|_| ())?;
            if accepted.is_ok() { wait_for_update(docker, &path(stack), "rollback_completed") } else { Ok(accepted) }
        }
        Operation::Remove(stack) => outcome(docker.request("DELETE", &path(stack), &Value::Null)?),
        Operation::Drain(host) => update(&format!("/nodes/{host}"), "", &|spec| spec["Availability"] = json!("drain")),
        Operation::Activate(host) => update(&format!("/nodes/{host}"), "", &|spec| spec["Availability"] = json!("active")),
        Operation::UpdateSecret(_) | Operation::Reboot { .. } => bail!("the Docker API has no such operation"),
    }
}

fn outcome(response: HttpResponse) -> anyhow::Result<Outcome> {
    match response.status {
        200 | 201 => Ok(Ok(())),
        400..500 => Ok(Err(format!("{response:?}"))),
        _ => bail!("{response:?}"),
    }
}

/// A change that replaces no task has no status.
fn wait_for_update(docker: &Docker<'_>, path: &str, success: &str) -> anyhow::Result<Outcome> {
    within(UPDATE_DEADLINE, "the update ends", || {
        let service = docker.get(path)?;
        let (status, state) = (&service["UpdateStatus"], service["UpdateStatus"]["State"].as_str().unwrap_or(success));
        ensure!(!["updating", "rollback_started"].contains(&state), "{status}");
        Ok(if state == success { Ok(()) } else { Err(status.to_string()) })
    })
}
