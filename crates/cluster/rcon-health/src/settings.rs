//! What a service's page shows of its specification: the container's settings, the schedule, and what its constraints allow.

use rcon_planner::satisfies_constraint;
use rcon_proto::v1;
use rcon_rules::{service::words, text::id_text};
use rcon_types::id::NodeKind;
use serde::Serialize;

/// The settings of a service's containers. What is not set is empty or 0.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Settings {
    /// The entrypoint and the arguments that replace those of the image.
    command: Vec<String>,
    mounts: Vec<Mount>,
    limits: Resources,
    reservations: Resources,
    /// The command of the health check that replaces that of the image.
    health_check: Vec<String>,
    health_check_disabled: bool,
    /// As `--restart-condition` names it.
    restart_condition: &'static str,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
struct Resources {
    nano_cpus: u64,
    memory_bytes: u64,
}

impl From<&v1::TaskSpec> for Settings {
    fn from(task: &v1::TaskSpec) -> Self {
        let container = task.container.clone().unwrap_or_default();
        let (limits, reserved) = (container.resources.unwrap_or_default(), task.reservations.clone().unwrap_or_default());
        let health = container.health.unwrap_or_default();
        let entrypoint = container.entrypoint.into_iter().filter(|word| !word.is_empty());
        Self {
            command: entrypoint.chain(task.entrypoint_args.iter().cloned()).chain(container.command).collect(),
            mounts: container.mounts.iter().map(Mount::from).collect(),
            limits: Resources {
                nano_cpus: limits.nano_cpus.unwrap_or(0),
                memory_bytes: limits.memory_bytes.and_then(|bytes| u64::try_from(bytes).ok()).unwrap_or(0),
            },
            reservations: Resources { nano_cpus: reserved.nano_cpus, memory_bytes: reserved.memory_bytes },
            health_check: health.command,
            health_check_disabled: health.disabled,
            restart_condition: task.restart.as_ref().map_or("", |restart| words::restart_condition(restart.condition())),
        }
    }
}

/// A mount without its driver options, which may hold passwords.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
struct Mount {
    /// `volume`, `bind` or `tmpfs`.
    kind: &'static str,
    source: String,
    target: String,
    read_only: bool,
}

impl From<&v1::Mount> for Mount {
    fn from(mount: &v1::Mount) -> Self {
        let (kind, source) = match &mount.source {
            Some(v1::mount::Source::Volume(volume)) => ("volume", volume.name.clone()),
            Some(v1::mount::Source::Bind(bind)) => ("bind", bind.source.clone()),
            Some(v1::mount::Source::Tmpfs(_)) => ("tmpfs", String::new()),
            None => ("volume", String::new()),
        };
        Self { kind, source, target: mount.target.clone(), read_only: mount.read_only }
    }
}

/// When a scheduled job runs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Schedule {
    /// A cron expression, in UTC unless it names a zone.
    expression: String,
    /// When the latest run began; 0 before the first.
    last_run_ms: u64,
    next_run_ms: Option<u64>,
}

impl Schedule {
    /// `None` for a service without a schedule.
    pub fn of(service: &v1::Service) -> Option<Self> {
        let expression = service.spec.as_ref().map(|spec| &spec.schedule).filter(|expression| !expression.is_empty())?;
        let job = service.status.as_ref().and_then(|status| status.job.as_ref());
        let from_ms = job.map(|job| job.schedule_from_ms).filter(|from_ms| *from_ms > 0).unwrap_or(service.updated_ms);
        Some(Self {
            expression: expression.clone(),
            last_run_ms: job.filter(|job| job.iteration > 0).map_or(0, |job| job.started_ms),
            next_run_ms: expression.parse::<rcon_planner::Schedule>().ok().and_then(|schedule| schedule.next_after(from_ms)),
        })
    }
}

/// What a service's constraints allow.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Placement {
    /// The constraints that no node satisfies.
    pub unmet_constraints: Vec<String>,
    /// The ids of the nodes that satisfy all constraints; empty without constraints.
    #[serde(skip)]
    pub allowed_nodes: Vec<String>,
}

impl Placement {
    pub fn new(constraints: &[String], nodes: &[v1::NodeView]) -> Self {
        let nodes = || nodes.iter().filter_map(|view| view.node.as_ref());
        let allowed = nodes().filter(|node| !constraints.is_empty() && constraints.iter().all(|text| satisfies_constraint(node, text)));
        Self {
            unmet_constraints: constraints.iter().filter(|text| !nodes().any(|node| satisfies_constraint(node, text))).cloned().collect(),
            allowed_nodes: allowed.map(|node| id_text::<NodeKind>(&node.id)).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_run_follows_the_time_that_the_planner_has_recorded() {
        const HOUR_MS: u64 = 3_600_000;
        let spec = v1::ServiceSpec { schedule: "@hourly".to_owned(), ..Default::default() };
        let mut service = v1::Service { spec: Some(spec), updated_ms: 1, ..Default::default() };
        let runs = |service: &v1::Service| Schedule::of(service).map(|schedule| (schedule.last_run_ms, schedule.next_run_ms));
        assert_eq!(runs(&service), Some((0, Some(HOUR_MS))));
        let job = v1::JobStatus { iteration: 1, started_ms: HOUR_MS, schedule_from_ms: HOUR_MS, ..Default::default() };
        service.status = Some(v1::ServiceStatus { job: Some(job), update: None });
        assert_eq!(runs(&service), Some((HOUR_MS, Some(2 * HOUR_MS))));
        assert_eq!(runs(&v1::Service::default()), None);
    }

    #[test]
    fn only_a_constraint_that_no_node_satisfies_is_unmet() {
        let node = v1::Node { labels: [("zone".to_owned(), "a".to_owned())].into(), ..Default::default() };
        let nodes = [v1::NodeView { node: Some(node), ..Default::default() }];
        let constraints = ["node.labels.zone==a", "node.labels.disk==ssd"].map(str::to_owned);
        let both = Placement::new(&constraints, &nodes);
        assert_eq!((both.unmet_constraints.as_slice(), both.allowed_nodes.len()), (&constraints[1..], 0));
        assert_eq!(Placement::new(&constraints[..1], &nodes).allowed_nodes.len(), 1);
    }

    #[test]
    fn the_environment_and_the_options_of_volumes_are_left_out() {
        let options = [("o".to_owned(), "password=hunter2".to_owned())].into();
        let volume = v1::VolumeMount { name: "data".to_owned(), options, ..Default::default() };
        let container = v1::CreateContainerRequest {
            env: vec!["PASSWORD=hunter2".to_owned()],
            mounts: vec![v1::Mount { source: Some(v1::mount::Source::Volume(volume)), ..Default::default() }],
            ..Default::default()
        };
        let shown = serde_json::to_string(&Settings::from(&v1::TaskSpec { container: Some(container), ..Default::default() })).unwrap();
        assert!(shown.contains(r#""source":"data""#) && !shown.contains("hunter2"), "{shown}");
    }
}
