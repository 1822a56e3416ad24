//! What the manual promises: which version serves, under which names and ports, how a command ends, and whether a request may fail. Pure.

use std::collections::{BTreeMap, BTreeSet};

use super::operations::{FrontEnd, Operation, Step};

pub const HOSTS: [&str; 3] = ["h1", "h2", "h3"];
/// Each has one service, so that every front end can change every service.
pub const STACKS: [&str; 2] = ["a", "b"];
/// The first is encrypted, and the second is plain.
pub const NETWORKS: [&str; 2] = ["back", "front"];
pub const PORTS: [u16; 3] = [8080, 8081, 8082];
/// The numbers of the images, aliases and host names.
pub const VARIANTS: [u8; 2] = [1, 2];

pub type Name = &'static str;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Spec {
    pub task: TaskSpec,
    pub replicas: usize,
    pub label: u32,
    pub starts_first: bool,
    /// The failure action is `rollback`, not `pause`.
    pub rolls_back: bool,
}

/// The fields whose change may replace tasks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskSpec {
    pub image: u8,
    pub version: u32,
    /// The program exits before it is healthy.
    pub crashes: bool,
    /// The version of the secret, if it is used.
    pub secret: Option<u32>,
    pub networks: BTreeSet<Name>,
    pub alias: u8,
    pub hostname: u8,
    pub port: Option<u16>,
    pub dnsrr: bool,
    /// Each front end has defaults of its own, so a whole specification from another one may replace the tasks.
    pub written_by: FrontEnd,
}

impl TaskSpec {
    /// Whether a change to `new` ends the protection of the encrypted network.
    fn leaves_encryption(&self, new: &Self) -> bool {
        self.networks.contains(NETWORKS[0]) && !new.networks.contains(NETWORKS[0])
    }

    /// What its tasks answer.
    pub fn page(&self) -> String {
        format!(
            "image={} version={} secret={}",
            self.image,
            self.version,
            self.secret.map(|version| version.to_string()).unwrap_or_default()
        )
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    pub spec: Spec,
    pub previous: Previous,
    /// While an update is paused: the specification whose tasks still run.
    pub paused_from: Option<Spec>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Previous {
    None,
    Spec(Spec),
    /// After the rollback of a paused update, or an automatic one with changes. The manual promises nothing about a second one.
    Unspecified,
}

impl Service {
    /// The specification of the tasks that serve.
    pub fn serving(&self) -> &Spec {
        self.paused_from.as_ref().unwrap_or(&self.spec)
    }

    /// A failed update costs its first batch, unless that starts first.
    pub fn serving_count(&self) -> usize {
        self.serving().replicas - usize::from(self.paused_from.is_some() && !self.spec.starts_first)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Model {
    /// By stack.
    pub services: BTreeMap<Name, Service>,
    pub secret: u32,
    pub drained: Option<Name>,
}

/// The nodes of each stack's serving tasks before a step.
pub type Placement = BTreeMap<Name, Vec<String>>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expectation {
    /// The exit code is 1, not 0.
    pub fails: bool,
    /// The stacks whose tasks may be replaced.
    pub replaced: BTreeSet<Name>,
    /// The stacks that may be without a serving task for a while.
    pub interrupted: BTreeSet<Name>,
}

impl Model {
    pub fn apply(&mut self, step: &Step, placement: &Placement) -> Expectation {
        let mut expected = Expectation::default();
        match &step.operation {
            Operation::Create(stack, spec) | Operation::Update(stack, spec) => {
                let spec = self.as_stored(stack, spec.clone(), step.front_end);
                self.deploy(stack, spec, step.front_end, &mut expected);
            }
            Operation::Rollback(stack) => self.roll_back(stack, &mut expected),
            Operation::Remove(stack) => drop(self.services.remove(stack)),
            Operation::UpdateSecret(version) => {
                self.secret = *version;
                for (stack, Service { mut spec, .. }) in self.services.clone() {
                    if spec.task.secret.is_some() {
                        spec.task.secret = Some(*version);
                        self.deploy(stack, spec, step.front_end, &mut expected);
                    }
                }
            }
            Operation::Drain(host) => {
                self.drained = Some(host);
                for (stack, _) in placement.iter().filter(|(_, nodes)| nodes.iter().any(|node| node == host)) {
                    let service = &self.services[stack];
                    expected.replace(stack, service.serving_count(), &service.spec);
                }
            }
            Operation::Activate(_) => self.drained = None,
            Operation::Reboot { host, .. } => {
                for (stack, nodes) in placement {
                    expected.replaced.extend(nodes.iter().any(|node| node == host).then_some(*stack));
                    expected.interrupted.extend(nodes.iter().all(|node| node == host).then_some(*stack));
                }
            }
        }
        expected
    }

    /// Flags change only what they name. A Compose file names the secret, which means its current version.
    fn as_stored(&self, stack: Name, mut spec: Spec, front_end: FrontEnd) -> Spec {
        if front_end != FrontEnd::Flags || self.services.get(stack).is_none_or(|old| old.spec.task != spec.task) {
            spec.task.written_by = front_end;
        }
        if front_end == FrontEnd::Compose {
            spec.task.secret = spec.task.secret.map(|_| self.secret);
        }
        spec
    }

    fn deploy(&mut self, stack: Name, spec: Spec, front_end: FrontEnd, expected: &mut Expectation) {
        // Only flags name the network that the service leaves.
        let is_exposed = self.services.get(stack).is_some_and(|old| old.spec.task.leaves_encryption(&spec.task));
        if self.refuses(stack, &spec) || (is_exposed && front_end != FrontEnd::Flags) {
            expected.fails = true;
            return;
        }
        let Some(old) = self.services.get(stack) else {
            self.services.insert(stack, Service { spec, previous: Previous::None, paused_from: None });
            return;
        };
        if old.spec.task != spec.task {
            expected.replace(stack, old.serving_count(), &spec);
        }
        expected.fails |= spec.task.crashes;
        let good = old.serving().clone();
        let service = match (spec.task.crashes, spec.rolls_back) {
            (true, true) => Self::after_automatic_rollback(&good, &spec),
            (true, false) => Service { spec, previous: Previous::Spec(good.clone()), paused_from: Some(good) },
            (false, _) => Service { spec, previous: Previous::Spec(good), paused_from: None },
        };
        self.services.insert(stack, service);
    }

    /// The service keeps an encrypted network of the `failed` specification.
    fn after_automatic_rollback(good: &Spec, failed: &Spec) -> Service {
        let mut spec = good.clone();
        if failed.task.leaves_encryption(&good.task) {
            (spec.task.networks, spec.task.alias) = (failed.task.networks.clone(), failed.task.alias);
        }
        let previous = if spec == *good { Previous::None } else { Previous::Unspecified };
        Service { spec, previous, paused_from: None }
    }

    fn roll_back(&mut self, stack: Name, expected: &mut Expectation) {
        let old = self.services[stack].clone();
        match &old.previous {
            Previous::Spec(spec) if !self.refuses(stack, spec) && !old.spec.task.leaves_encryption(&spec.task) => {
                if old.spec.task != spec.task {
                    expected.replace(stack, old.serving_count(), spec);
                }
                let previous = if old.paused_from.is_some() { Previous::Unspecified } else { Previous::Spec(old.spec.clone()) };
                self.services.insert(stack, Service { spec: spec.clone(), previous, paused_from: None });
            }
            _ => expected.fails = true,
        }
    }

    /// A port of the routing mesh needs a VIP, and belongs to one service.
    fn refuses(&self, stack: Name, spec: &Spec) -> bool {
        let is_taken = self.services.iter().any(|(other, service)| *other != stack && service.spec.task.port == spec.task.port);
        spec.task.port.is_some() && (spec.task.dnsrr || is_taken)
    }
}

impl Expectation {
    /// Tasks are replaced one at a time, so only a single one that stops first leaves a gap.
    fn replace(&mut self, stack: Name, serving: usize, spec: &Spec) {
        self.replaced.insert(stack);
        if !spec.starts_first && serving.min(spec.replicas) < 2 {
            self.interrupted.insert(stack);
        }
    }
}

pub fn service_name(stack: Name) -> String {
    format!("{stack}_web")
}

pub fn alias(stack: Name, variant: u8) -> String {
    format!("{stack}-alias{variant}")
}

pub fn hostname(stack: Name, variant: u8) -> String {
    format!("{stack}-host{variant}")
}

/// The registry is on each host's loopback, where nothing listens.
pub fn image(variant: u8) -> String {
    format!("127.0.0.1:5000/app:{variant}")
}
