//! What operators do, as values, and the random choice of the next step. Pure.

use std::collections::BTreeSet;

use rand::prelude::*;

use super::model::{HOSTS, Model, NETWORKS, Name, PORTS, Placement, Previous, STACKS, Service, Spec, TaskSpec, VARIANTS};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrontEnd {
    Flags,
    Compose,
    DockerApi,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The host that gets the command.
    pub manager: Name,
    pub front_end: FrontEnd,
    pub operation: Operation,
}

/// Services are named by their stacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    Create(Name, Spec),
    /// Also scaling. The specification always differs from the current one.
    Update(Name, Spec),
    Rollback(Name),
    Remove(Name),
    UpdateSecret(u32),
    Drain(Name),
    Activate(Name),
    /// An orderly one. With `as_leader`, the host is made the leader first.
    Reboot {
        host: Name,
        as_leader: bool,
    },
}

pub fn choose(model: &Model, random: &mut StdRng) -> Step {
    let paused = model.services.iter().find(|(_, service)| service.paused_from.is_some());
    let operation = match paused {
        Some((stack, service)) => after_pause(model, stack, service, random),
        None => any_operation(model, random),
    };
    let front_ends: &[FrontEnd] = match operation {
        Operation::Create(..) | Operation::Update(..) | Operation::Remove(_) => &[FrontEnd::Flags, FrontEnd::Compose, FrontEnd::DockerApi],
        Operation::Rollback(_) | Operation::Drain(_) | Operation::Activate(_) => &[FrontEnd::Flags, FrontEnd::DockerApi],
        Operation::UpdateSecret(_) | Operation::Reboot { .. } => &[FrontEnd::Flags],
    };
    Step { manager: pick(&HOSTS, random), front_end: pick(front_ends, random), operation }
}

fn any_operation(model: &Model, random: &mut StdRng) -> Operation {
    let stack = pick(&STACKS, random);
    let Some(service) = model.services.get(stack) else { return Operation::Create(stack, new_spec(model, random)) };
    match random.random_range(0..20) {
        0 => Operation::Remove(stack),
        1 | 2 => Operation::UpdateSecret(model.secret + 1),
        3 | 4 => model.drained.map_or_else(|| Operation::Drain(pick(&HOSTS, random)), Operation::Activate),
        // The clients run on the first host.
        5 | 6 => Operation::Reboot { host: pick(&HOSTS[1..], random), as_leader: random.random() },
        7..=9 if service.previous != Previous::Unspecified => Operation::Rollback(stack),
        10..=12 => Operation::Update(stack, crashing(service.spec.clone(), random)),
        _ => Operation::Update(stack, changed(model, &service.spec, random)),
    }
}

/// An operator repairs a paused update before anything else, but a secret may be rotated meanwhile.
fn after_pause(model: &Model, stack: Name, service: &Service, random: &mut StdRng) -> Operation {
    let spec = service.spec.clone();
    match random.random_range(0..3) {
        0 if spec.starts_first && spec.task.secret.is_some() => Operation::UpdateSecret(model.secret + 1),
        1 => Operation::Update(stack, Spec { task: TaskSpec { crashes: false, ..spec.task }, ..spec }),
        _ => Operation::Rollback(stack),
    }
}

fn new_spec(model: &Model, random: &mut StdRng) -> Spec {
    let task = TaskSpec {
        image: pick(&VARIANTS, random),
        version: random.random_range(0..1_000_u32) * 1_000,
        crashes: false,
        secret: random.random_bool(0.7).then_some(model.secret),
        networks: networks(random),
        alias: pick(&VARIANTS, random),
        hostname: pick(&VARIANTS, random),
        port: random.random_bool(0.8).then(|| pick(&PORTS, random)),
        dnsrr: random.random_bool(0.1),
        written_by: FrontEnd::Flags,
    };
    Spec { task, replicas: random.random_range(1..=3), label: 0, starts_first: random.random(), rolls_back: random.random() }
}

/// Changes one or two fields.
fn changed(model: &Model, old: &Spec, random: &mut StdRng) -> Spec {
    let mut spec = old.clone();
    while spec == *old {
        for _ in 0..random.random_range(1..=2) {
            let task = &mut spec.task;
            match random.random_range(0..13) {
                0 => task.image = pick(&VARIANTS, random),
                1 => task.version += 1,
                2 => task.secret = if old.task.secret.is_some() { None } else { Some(model.secret) },
                3 => task.networks = networks(random),
                4 => task.alias = pick(&VARIANTS, random),
                5 => task.hostname = pick(&VARIANTS, random),
                6 => task.port = random.random_bool(0.7).then(|| pick(&PORTS, random)),
                7 => task.dnsrr = !task.dnsrr,
                8 => spec.label += 1,
                9 => spec.starts_first = !spec.starts_first,
                10 => spec.rolls_back = !spec.rolls_back,
                _ => spec.replicas = random.random_range(1..=3),
            }
        }
    }
    spec
}

/// A version that never serves, and may ask for other networks and names.
fn crashing(mut spec: Spec, random: &mut StdRng) -> Spec {
    (spec.task.crashes, spec.task.version) = (true, spec.task.version + 1);
    if random.random() {
        (spec.task.networks, spec.task.alias) = (networks(random), pick(&VARIANTS, random));
    }
    spec
}

fn networks(random: &mut StdRng) -> BTreeSet<Name> {
    [pick(&NETWORKS, random), pick(&NETWORKS, random)].into()
}

fn pick<T: Copy>(values: &[T], random: &mut StdRng) -> T {
    *values.choose(random).unwrap()
}

#[test]
fn a_seed_repeats_its_steps_and_a_long_run_has_every_operation_in_every_front_end_that_offers_it() {
    let run = || {
        let (mut model, mut random) = (Model::default(), StdRng::seed_from_u64(1));
        let step = |_| {
            let step = choose(&model, &mut random);
            model.apply(&step, &Placement::new());
            assert!(model.services.values().all(|service| !service.serving().task.crashes), "{step:?}: {model:#?}");
            step
        };
        (0..2_000).map(step).collect::<Vec<Step>>()
    };
    let steps = run();
    assert_eq!(steps, run());
    let kinds = steps.iter().map(|step| (std::mem::discriminant(&step.operation), step.front_end as u8));
    assert_eq!(kinds.collect::<std::collections::HashSet<_>>().len(), 3 * 3 + 3 * 2 + 2);
}
