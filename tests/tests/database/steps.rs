//! The faults and operations, as values.

use rand::prelude::*;
use rcon_tests::history::faults::Kind;

#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// A fault of up to two seconds.
    Fault(Kind, Victim),
    /// A fault of the database's host that lasts until the others report it down, and have accepted the operation.
    Outage(Kind, Option<Operation>),
    Operate(Operation),
    KillPostgres,
    /// An update, and `service rollback` once its task runs.
    Rollback,
    /// An update without the volume, which fails and is rolled back automatically.
    DropMount,
    /// Drains the database's node, and runs one of the commands that its task names.
    Drain,
    Move,
    /// A move, and a power-off as soon as the command has returned.
    MoveAndPowerOff(Victim),
    /// A fault at a random moment of a move, which is then run again.
    InterruptedMove(Kind, Victim),
    /// The database's host leaves the cluster, and joins as a new node.
    Rejoin,
    Standby(StandbyStep),
}

/// What only a volume with a standby can go through.
#[derive(Clone, Copy, Debug)]
pub enum StandbyStep {
    /// A power-off of the database's host, and a promotion. The standby's host may lose power too, before and after that.
    HostLoss {
        standby_reboots: bool,
    },
    /// A promotion must fail during this fault of the database's host, or else while its daemon is frozen. It is run again afterwards.
    Unreachable(Option<Kind>),
    Drain,
    /// Converts the volume back and forth, each time with a fault of its host at a random moment.
    InterruptedConversions(Kind),
}

/// Replaces the task. None of them waits for the old one to stop.
#[derive(Clone, Copy, Debug)]
pub enum Operation {
    UpdateStopFirst,
    UpdateStartFirst,
    ScaleToZeroAndBack,
    RemoveAndCreate,
}

#[derive(Clone, Copy, Debug)]
pub enum Victim {
    /// The host that has the database when the step begins, which is the source of a move.
    Database,
    Standby,
    Leader,
    Managers,
    Destination,
    /// The manager that runs the move.
    Coordinator,
}

const LONG_STEPS: usize = 100;
const KINDS: [Kind; 6] = [Kind::Kill, Kind::PowerOff, Kind::Freeze, Kind::Partition, Kind::Mute, Kind::Deaf];
const OPERATIONS: [Operation; 4] =
    [Operation::UpdateStopFirst, Operation::UpdateStartFirst, Operation::ScaleToZeroAndBack, Operation::RemoveAndCreate];

/// Every step twice or more.
pub fn long(round: fn(&mut StdRng) -> Vec<Step>, random: &mut StdRng) -> Vec<Step> {
    let mut steps = Vec::new();
    while steps.len() < LONG_STEPS {
        steps.extend(round(random));
    }
    steps.truncate(LONG_STEPS);
    steps
}

/// One step for each way to lose data or to run twice.
pub fn short(random: &mut StdRng) -> Vec<Step> {
    let mut steps = vec![
        Step::Fault(Kind::PowerOff, Victim::Database),
        Step::Outage(Kind::Partition, Some(Operation::RemoveAndCreate)),
        Step::Operate(Operation::UpdateStartFirst),
        Step::DropMount,
        Step::MoveAndPowerOff(Victim::Destination),
        Step::InterruptedMove(Kind::Kill, Victim::Coordinator),
    ];
    steps.shuffle(random);
    steps
}

/// A planned and an unplanned change of the primary.
pub fn short_with_standby() -> Vec<Step> {
    vec![Step::MoveAndPowerOff(Victim::Destination), Step::Standby(StandbyStep::HostLoss { standby_reboots: false })]
}

pub fn round_with_standby(random: &mut StdRng) -> Vec<Step> {
    let mut steps = vec![Step::KillPostgres, Step::Rollback, Step::Move, Step::Standby(StandbyStep::Drain)];
    steps.push(Step::Operate(*OPERATIONS.choose(random).unwrap()));
    steps.extend([false, false, false, true].map(|standby_reboots| Step::Standby(StandbyStep::HostLoss { standby_reboots })));
    steps.extend([None, KINDS[4..].choose(random).copied()].map(|fault| Step::Standby(StandbyStep::Unreachable(fault))));
    steps.push(Step::Standby(StandbyStep::InterruptedConversions(*KINDS[..2].choose(random).unwrap())));
    steps.extend(KINDS.map(|kind| Step::Fault(kind, Victim::Standby)));
    steps.extend(KINDS.map(|kind| Step::Fault(kind, Victim::Database)));
    steps.extend([Step::Fault(Kind::Kill, Victim::Leader), Step::Fault(Kind::PowerOff, Victim::Managers)]);
    steps.extend([Victim::Database, Victim::Destination, Victim::Managers].map(Step::MoveAndPowerOff));
    for victim in [Victim::Database, Victim::Destination] {
        steps.extend([Kind::PowerOff, *KINDS.choose(random).unwrap()].map(|kind| Step::InterruptedMove(kind, victim)));
    }
    steps.push(Step::InterruptedMove(Kind::Kill, Victim::Leader));
    steps.shuffle(random);
    steps
}

pub fn round(random: &mut StdRng) -> Vec<Step> {
    let mut steps = vec![Step::KillPostgres, Step::Rollback, Step::DropMount, Step::Drain, Step::Drain, Step::Move, Step::Rejoin];
    steps.extend(OPERATIONS.map(Step::Operate));
    for victim in [Victim::Database, Victim::Leader, Victim::Managers] {
        steps.extend([Kind::Kill, Kind::PowerOff].map(|kind| Step::Fault(kind, victim)));
    }
    steps.push(Step::Fault(*KINDS[2..].choose(random).unwrap(), Victim::Leader));
    let mut operations = [OPERATIONS.map(Some).as_slice(), &[None, None]].concat();
    operations.shuffle(random);
    steps.extend(KINDS.into_iter().zip(operations).map(|(kind, operation)| Step::Outage(kind, operation)));
    steps.extend([Victim::Database, Victim::Destination, Victim::Managers].map(Step::MoveAndPowerOff));
    for victim in [Victim::Database, Victim::Destination, Victim::Coordinator] {
        steps.extend([Kind::PowerOff, *KINDS.choose(random).unwrap()].map(|kind| Step::InterruptedMove(kind, victim)));
    }
    steps.shuffle(random);
    steps
}
