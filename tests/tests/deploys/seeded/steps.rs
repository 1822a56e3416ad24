//! The steps of a round, drawn from its seed. Pure.

use std::time::Duration;

use rand::prelude::*;

use super::release::{Flaw, GUARDS, Release};

pub const HOSTS: [&str; 3] = ["h1", "h2", "h3"];

/// What one or two clients do at a time. Each round has each of them once.
const CONTESTS: [&[Verb]; 9] = [
    &[Verb::Deploy],
    &[Verb::DeployBroken],
    &[Verb::Rollback],
    &[Verb::Remove],
    &[Verb::Deploy, Verb::Deploy],
    &[Verb::Deploy, Verb::DeployBroken],
    &[Verb::Deploy, Verb::Rollback],
    &[Verb::Deploy, Verb::Remove],
    &[Verb::DeployBroken, Verb::Rollback],
];
/// Each strikes in another of the contests.
const VICTIMS: [Victim; 5] = [Victim::Client, Victim::Client, Victim::Client, Victim::Leader, Victim::Leader];

/// It ends when its clients have.
#[derive(Debug)]
pub struct Step {
    pub first: Call,
    /// It starts at a moment of the first client.
    pub second: Option<(Moment, Call)>,
    /// It strikes at a moment of the client that has started last.
    pub fault: Option<(Moment, Victim)>,
}

/// A command, and the manager that gets it.
pub type Call = (Command, &'static str);

#[derive(Clone, Copy, Debug)]
pub enum Command {
    Deploy(Release),
    Rollback,
    Remove,
}

/// A point in the life of a client.
#[derive(Clone, Copy, Debug)]
pub enum Moment {
    /// Around its writes.
    AfterStart(Duration),
    /// After its first line about a service, so between its writes or while it waits.
    AfterOutput(Duration),
    WhenStored(Release),
}

/// What is killed.
#[derive(Clone, Copy, Debug)]
pub enum Victim {
    Client,
    Leader,
}

#[derive(Clone, Copy)]
enum Verb {
    Deploy,
    DeployBroken,
    Rollback,
    Remove,
}

impl Step {
    /// In the order in which they start.
    pub fn commands(&self) -> Vec<Command> {
        [self.first].into_iter().chain(self.second.map(|(_, call)| call)).map(|(command, _)| command).collect()
    }

    /// The command that no other one may replace: the only one, or one that begins when the other's release is stored.
    pub fn last_word(&self) -> Option<Command> {
        match self.second {
            None => Some(self.first.0),
            Some((Moment::WhenStored(_), (command, _))) => Some(command),
            Some(_) => None,
        }
    }
}

impl Command {
    pub fn release(self) -> Option<Release> {
        if let Self::Deploy(release) = self { Some(release) } else { None }
    }
}

/// A deploy, one that is stuck until another overtakes it, the [`CONTESTS`], a last deploy, and a removal. `submitted` releases came before.
pub fn draw(seed: u64, submitted: usize) -> Vec<Step> {
    let mut dice = Dice { random: StdRng::seed_from_u64(seed), submitted };
    let [initial, stuck, overtaking] = [None, Some(Flaw::Stuck), None].map(|flaw| Release { guard: GUARDS[0], ..dice.release(flaw) });
    let [first, second, third] = [initial, stuck, overtaking].map(|release| (Command::Deploy(release), dice.host()));
    let mut steps = vec![
        Step { first, second: None, fault: None },
        Step { first: second, second: Some((Moment::WhenStored(stuck), third)), fault: None },
    ];

    let mut contests = CONTESTS;
    contests.shuffle(&mut dice.random);
    let mut victims: Vec<Option<Victim>> = (0..contests.len()).map(|position| VICTIMS.get(position).copied()).collect();
    victims.shuffle(&mut dice.random);
    steps.extend(contests.into_iter().zip(victims).map(|(verbs, victim)| dice.step(verbs, victim)));
    steps.extend([Verb::Deploy, Verb::Remove].map(|verb| dice.step(&[verb], None)));
    steps
}

struct Dice {
    random: StdRng,
    submitted: usize,
}

impl Dice {
    fn step(&mut self, verbs: &[Verb], victim: Option<Victim>) -> Step {
        let mut calls: Vec<Call> = verbs.iter().map(|verb| (self.command(*verb), self.host())).collect();
        calls.shuffle(&mut self.random);
        let second = calls.get(1).map(|call| (self.moment(), *call));
        Step { first: calls[0], second, fault: victim.map(|victim| (self.moment(), victim)) }
    }

    fn command(&mut self, verb: Verb) -> Command {
        match verb {
            Verb::Deploy => Command::Deploy(self.release(None)),
            Verb::DeployBroken => Command::Deploy(self.release(Some(Flaw::Unhealthy))),
            Verb::Rollback => Command::Rollback,
            Verb::Remove => Command::Remove,
        }
    }

    fn release(&mut self, flaw: Option<Flaw>) -> Release {
        self.submitted += 1;
        let (guard, flawed) = (*GUARDS.choose(&mut self.random).unwrap(), self.random.random_range(0..Release::SERVICES));
        Release { number: self.submitted, guard, flaw: flaw.map(|flaw| (flaw, flawed)) }
    }

    fn host(&mut self) -> &'static str {
        HOSTS[self.random.random_range(0..HOSTS.len())]
    }

    /// Writes are milliseconds apart, and a wait takes seconds.
    fn moment(&mut self) -> Moment {
        if self.random.random_bool(0.5) {
            Moment::AfterStart(Duration::from_millis(self.random.random_range(0..200)))
        } else {
            Moment::AfterOutput(Duration::from_millis(2_u64.pow(self.random.random_range(0..12))))
        }
    }
}
