//! The services of an episode.

use rcon_proto::{
    convert::id_bytes,
    secrets::SecretId,
    v1::{self, DependencyCondition, FailureAction, RestartCondition},
};
use rcon_state::State;

use super::random::Random;
use crate::harness::{log::NODE_MEMORY, specs::*};

pub const NODES: u16 = 4;
/// The most slots that any service of the simulation replaces at once.
pub const PARALLELISM: u64 = 2;
pub const SECRET: SecretId = SecretId::from_bytes([5; 16]);
/// The volume that several replicas write to. In some episodes each has its own copy, as releases up to format 7 placed them.
pub const PER_REPLICA: &str = "shard";
pub const VOLUMES: [&str; 5] = ["data", "wal", "queue-1", "queue-2", PER_REPLICA];
/// The directory that several services bind.
pub const SHARED_PATH: &str = "/srv/app";
pub const PATHS: [&str; 2] = [SHARED_PATH, "/srv/part-1"];
/// The service that has done its work when its task exits with 0.
pub const ONE_SHOT: &str = "migrate";
/// The services whose images have a `VOLUME`. The first never writes to it, and has a sidecar. The last writes at its stop signal.
pub const IDLE: &str = "idle";
pub const NOTES: &str = "notes";
pub const SNAPSHOTS: &str = "snapshots";
pub const SIDECAR: &str = "sidecar";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scenario {
    /// Many services that compete for addresses, memory and ports.
    Placement,
    /// Few services, all with volumes.
    Volumes,
    /// As `Volumes`, beginning with the previous format. The state is migrated while some nodes are outdated.
    Upgrade,
    /// The same with the services of `Placement`.
    UpgradeOfPlacement,
    /// As `Volumes`, with cloned hosts, disks that are not mounted, prunes and a global reader.
    Disks,
    /// Services that bind directories of their hosts, one of them a one-shot.
    Binds,
    /// Services with anonymous volumes, and a sidecar.
    Anonymous,
}

/// A service that users change, remove and create again.
#[derive(Clone)]
pub struct Workload {
    pub spec: Spec,
    /// The most replicas that always fit.
    pub most_replicas: u64,
}

impl Scenario {
    pub const fn of_seed(seed: u64) -> Self {
        match seed % 8 {
            0 => Self::Placement,
            1 => Self::Upgrade,
            2 => Self::Binds,
            6 => Self::Anonymous,
            5 => Self::UpgradeOfPlacement,
            3 | 7 => Self::Disks,
            _ => Self::Volumes,
        }
    }

    pub const fn is_placement(self) -> bool {
        matches!(self, Self::Placement | Self::UpgradeOfPlacement)
    }

    /// The others have no restores: the invariants do not model what a backup from before a claim loses there.
    pub const fn has_named_volumes(self) -> bool {
        !matches!(self, Self::Binds | Self::Anonymous)
    }

    pub const fn is_upgrade(self) -> bool {
        matches!(self, Self::Upgrade | Self::UpgradeOfPlacement)
    }

    pub fn workloads(self, random: &mut Random) -> Vec<Workload> {
        let services = match self {
            Self::Placement | Self::UpgradeOfPlacement => competing(),
            Self::Volumes | Self::Upgrade | Self::Disks => stateful(random),
            Self::Binds => binding(random),
            Self::Anonymous => anonymous(random),
        };
        let vary = |(spec, most_replicas): (Spec, u64)| {
            let spec = spec.parallelism(PARALLELISM).update(|update| {
                update.set_failure_action(random.pick(&[FailureAction::Pause, FailureAction::Continue, FailureAction::Rollback]));
                (update.delay_ms, update.max_failure_ppm) = (random.pick(&[0, 2_000]), random.pick(&[0, 400_000]));
                update.deadline_ms = Some(30_000);
            });
            let spec = spec.restart(|policy| policy.delay_ms = random.pick(&[None, Some(0), Some(2_000)]));
            Workload { spec: spec.with(|spec| spec.rollback = spec.update), most_replicas }
        };
        services.into_iter().map(vary).collect()
    }
}

impl Workload {
    /// Its service, under either name.
    pub fn service<'a>(&self, state: &'a State) -> Option<&'a v1::Service> {
        let name = &self.spec.0.name;
        state.service(state.service_by_name(name).or_else(|| state.service_by_name(&other_name(name)))?)
    }
}

/// The name under which a service may be created again.
pub fn other_name(name: &str) -> String {
    format!("{name}-new")
}

/// The name that a service had first.
pub fn first_name(name: &str) -> &str {
    name.trim_end_matches("-new")
}

/// The names of its volumes and the paths that it binds, each with whether it writes there.
pub fn sources(task: &v1::TaskSpec) -> impl Iterator<Item = (&str, bool)> {
    let volumes = task.named_volumes().map(|(mount, volume)| (volume.name.as_str(), !mount.read_only));
    volumes.chain(task.binds().map(|(mount, bind)| (bind.source.as_str(), !mount.read_only)))
}

/// Whether both mount a volume or a directory to which one of them writes.
pub fn contend(one: &v1::TaskSpec, other: &v1::TaskSpec) -> bool {
    sources(one).any(|(name, writes)| sources(other).any(|(theirs, they_write)| theirs == name && (writes || they_write)))
}

fn competing() -> Vec<(Spec, u64)> {
    vec![
        (web(6).on_small_network().spread("node.labels.zone").after("cache", DependencyCondition::Started), 11),
        (web(3).named("api").start_first().one_per_node().constraint("node.labels.zone!=none").with_secret(), 4),
        (web(6).named("cache").memory(NODE_MEMORY / 2).stops_slowly().automatic_order(), 8),
        (web(2).named("proxy").start_first().host_port(8080), 4),
        (web(2).named("store").mount(PER_REPLICA, false).start_first(), 3),
        (web(1).named("site").routed(), 2),
        (global().named("agent").host_port(81).automatic_order(), 0),
        (job(3).named("batch").with(|spec| spec.max_concurrent = Some(PARALLELISM)), 4),
        (global_job().named("sweep").with(|spec| spec.schedule = "* * * * *".into()), 0),
    ]
}

fn stateful(random: &mut Random) -> Vec<(Spec, u64)> {
    let services = [
        (web(1).named("db").mount("data", false).mount("wal", false).with_secret(), 1),
        (web(2).named("queue").mount("queue-{{.Task.Slot}}", false), 2),
        (web(2).named("store").mount(PER_REPLICA, false), 3),
        (web(1).named("report").mount("data", random.one_in(2)).after("queue", DependencyCondition::Healthy), 1),
        (job(1).named("backup").mount("data", true).with(|spec| spec.schedule = "* * * * *".into()), 1),
    ];
    varied(services, random)
}

fn binding(random: &mut Random) -> Vec<(Spec, u64)> {
    let one_shot = web(1).named(ONE_SHOT).image("batch").restart(|policy| policy.set_condition(RestartCondition::OnFailure));
    let writers = [(web(2).named("app").bind(SHARED_PATH, false), 2), (web(2).named("parts").bind("/srv/part-{{.Task.Slot}}", false), 2)];
    let mut services = varied(writers, random);
    services.extend([(web(2).named("gateway").bind(SHARED_PATH, true), 2), (one_shot.bind(SHARED_PATH, false), 1)]);
    services
}

/// None is start-first, which lets a replacement run before its predecessor has written.
fn anonymous(random: &mut Random) -> Vec<(Spec, u64)> {
    let snapshots = web(2).named(SNAPSHOTS).stops_slowly();
    vec![
        (web(2).named(NOTES).stops_slowly(), 2),
        (if random.one_in(2) { snapshots.on_small_network().automatic_order() } else { snapshots }, 2),
        (web(2).named(IDLE).on_small_network().constraint("node.labels.zone!=none"), 2),
        (web(2).named(SIDECAR).on_network_of(IDLE), 2),
    ]
}

fn varied(services: impl IntoIterator<Item = (Spec, u64)>, random: &mut Random) -> Vec<(Spec, u64)> {
    let vary = |(mut spec, most): (Spec, u64)| {
        if random.one_in(2) && !spec.0.mode().is_job() {
            spec = spec.start_first();
        }
        if random.one_in(3) {
            spec = spec.constraint("node.labels.zone!=none");
        }
        (spec.stops_slowly().with(|spec| spec.reschedule_after_ms = random.pick(&[None, Some(4_000)])), most)
    };
    services.into_iter().map(vary).collect()
}

impl Spec {
    pub fn mount(self, volume: &str, read_only: bool) -> Self {
        let source = Some(v1::mount::Source::Volume(v1::VolumeMount { name: volume.into(), ..Default::default() }));
        self.container(|container| container.mounts.push(v1::Mount { target: format!("/{}", container.mounts.len()), source, read_only }))
    }

    pub fn bind(self, path: &str, read_only: bool) -> Self {
        let source = Some(v1::mount::Source::Bind(v1::BindMount { source: path.into(), make_missing: true, ..Default::default() }));
        self.container(|container| container.mounts.push(v1::Mount { target: format!("/{}", container.mounts.len()), source, read_only }))
    }

    fn on_network_of(self, primary: &str) -> Self {
        let attachment = v1::NetworkAttachment { network: format!("service:{primary}"), ..Default::default() };
        self.container(|container| container.networks = vec![attachment])
    }

    /// With the order that a manager stores for a routed service.
    fn routed(self) -> Self {
        let route = v1::Route { host: "site.test".into(), path: "/".into(), port: 80, ..Default::default() };
        self.with(|spec| spec.routes.push(route)).start_first().update(|update| update.automatic_order = true)
    }

    fn stops_slowly(self) -> Self {
        self.container(|container| container.stop_timeout_s = Some(90))
    }

    fn after(self, service: &str, condition: DependencyCondition) -> Self {
        self.with(|spec| {
            spec.depends_on.push(v1::ServiceDependency { service: service.into(), condition: condition.into(), optional: false })
        })
    }

    fn with_secret(self) -> Self {
        let secret = v1::SecretReference { name: "password".into(), secret_id: id_bytes(SECRET), data_version: 1, ..Default::default() };
        self.task(|task| task.secrets.push(secret))
    }
}
