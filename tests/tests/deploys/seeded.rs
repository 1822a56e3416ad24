//! Two clients deploy, roll back and remove one stack on three managers, while clients and leaders are killed.
//!
//! After each step:
//! - The stored services are exactly those of one submitted release, or there are none.
//! - Each exit code 0 is true. The release is not a broken one, and a task of each of its services has started. It is still stored,
//!   unless the other client has replaced it. If no other client could have, every node serves it.
//! - The protected path has never answered without its password.
//!
//! A seed is one round, from a first deploy to a removal: one by default, ten with `RCON_TEST_LONG`, or those of `RCON_SEED`. It repeats
//! the commands and the faults, but not their exact timing. Only commands that [`WITHOUT_RELEASES`] has too are used.

mod client;
mod release;
mod steps;
mod witness;

use std::{ops::Range, path::Path, thread::park_timeout, time::Duration};

use anyhow::{Context, ensure};
use rcon_lab::{Binaries, HostOptions};
use rcon_tests::{Cluster, eventually, machine_can, older_build, seeds, within};

use self::{
    client::Client,
    release::{Release, stored_services},
    steps::{Command, HOSTS, Moment, Step, Victim},
    witness::Witness,
};

/// The last version of rcon whose deploy is a series of writes by the client.
const WITHOUT_RELEASES: &str = "ed94cfbd";
/// A command may wait for an election and for an automatic rollback, also on a busy machine.
const DEADLINE: Duration = Duration::from_secs(60);

#[test]
fn under_faults_a_stack_is_one_release_each_success_is_true_and_a_protected_path_stays_closed() {
    if machine_can() {
        let cluster = managers(None);
        let (violations, outcome) = run(&cluster, &Binaries::find().unwrap().program("rconctl"), seeds(1, 10));
        assert!(violations.is_empty(), "{}", violations.join("\n"));
        outcome.unwrap();
    }
}

#[test]
#[ignore = "builds an older version; `./dev test --all` runs it"]
fn a_deploy_that_is_no_transaction_is_noticed() {
    if machine_can() {
        let programs = older_build(WITHOUT_RELEASES);
        let cluster = managers(Some(&programs));
        let (violations, outcome) = run(&cluster, &programs.join("rconctl"), seeds(1, 1));
        assert!(!violations.is_empty(), "no invariant was violated: {outcome:?}");
    }
}

fn managers(programs: Option<&Path>) -> Cluster {
    let cluster = Cluster::up_with(vec![HostOptions { programs: programs.map(Path::to_owned), ..HostOptions::default() }; HOSTS.len()]);
    HOSTS.into_iter().for_each(|host| cluster.import_image(host));
    cluster
}

/// Returns the violated invariants, and what has kept the rounds from ending.
fn run(cluster: &Cluster, rconctl: &Path, mut seeds: Range<u64>) -> (Vec<String>, anyhow::Result<()>) {
    let witness = Witness::start(&cluster.lab);
    let mut trial = Trial { cluster, rconctl, witness, submitted: Vec::new(), may_lag: false, violations: Vec::new() };
    let outcome = seeds.try_for_each(|seed| trial.round(seed).with_context(|| format!("seed {seed} (RCON_SEED)")));
    (trial.violations, outcome)
}

struct Trial<'a> {
    cluster: &'a Cluster,
    rconctl: &'a Path,
    witness: Witness,
    submitted: Vec<Release>,
    /// A daemon was restarted, and no undisturbed deploy has shown since that its proxy follows the managers again.
    may_lag: bool,
    violations: Vec<String>,
}

impl Trial<'_> {
    fn round(&mut self, seed: u64) -> anyhow::Result<()> {
        for (number, step) in steps::draw(seed, self.submitted.len()).into_iter().enumerate() {
            println!("seed {seed} (RCON_SEED), step {number}: {step:?}");
            let succeeded = self.take(&step).with_context(|| format!("step {number}"))?;
            for violation in self.check(&step, &succeeded)? {
                println!("VIOLATION: {violation}");
                self.violations.push(format!("seed {seed} (RCON_SEED), step {number}: {violation}"));
            }
            let must_succeed = step.fault.is_none() && matches!(step.last_word(), Some(Command::Deploy(release)) if release.is_sound());
            ensure!(!must_succeed || succeeded.last() == Some(&true), "step {number}: an undisturbed deploy has failed");
            self.may_lag &= !must_succeed;
        }
        ensure!(self.witness.refusals() > 0, "the protected path has never asked for its password");
        within(DEADLINE, "no service is left", || {
            let left = self.cluster.rconctl("h1").line("service ls --quiet")?;
            ensure!(left.is_empty(), "{left}");
            Ok(())
        })
    }

    /// Returns whether each command has exited with 0.
    fn take(&mut self, step: &Step) -> anyhow::Result<Vec<bool>> {
        let (cluster, rconctl) = (self.cluster, self.rconctl);
        let kills_leader = matches!(step.fault, Some((_, Victim::Leader)));
        let leader = kills_leader.then(|| eventually("there is a leader", || cluster.rconctl("h1").leader()));
        self.submitted.extend(step.commands().into_iter().filter_map(Command::release));
        let start = |name: &str, call| Client::start(&cluster.lab, rconctl, (name, call), self.witness.address());

        let mut clients = vec![start("first", step.first)?];
        if let Some((moment, call)) = step.second {
            self.wait_for(moment, &mut clients[0])?;
            clients.push(start("second", call)?);
        }
        if let Some(((moment, _), client)) = step.fault.zip(clients.last_mut()) {
            self.wait_for(moment, client)?;
            if let Some(leader) = &leader {
                cluster.lab.kill(leader, None)?;
                cluster.lab.start(leader)?;
            } else {
                client.kill();
            }
        }
        let succeeded = clients.iter_mut().map(|client| client.succeeds(DEADLINE)).collect::<anyhow::Result<Vec<bool>>>()?;
        if kills_leader {
            cluster.wait_until_whole(HOSTS.len());
            self.may_lag = true;
        }
        Ok(succeeded)
    }

    fn wait_for(&self, moment: Moment, client: &mut Client) -> anyhow::Result<()> {
        match moment {
            Moment::AfterStart(delay) => park_timeout(delay),
            Moment::AfterOutput(delay) => {
                client.wait_until_it_names_a_service(DEADLINE)?;
                park_timeout(delay);
            }
            Moment::WhenStored(release) => within(DEADLINE, "the first client's release is stored", || {
                let stored = stored_services(self.cluster)?;
                ensure!(stored == release.services(), "{stored:?}");
                Ok(())
            })?,
        }
        Ok(())
    }

    /// Returns the violations.
    fn check(&self, step: &Step, succeeded: &[bool]) -> anyhow::Result<Vec<String>> {
        let pages = self.witness.pages();
        let services = within(DEADLINE, "the stored services are read", || stored_services(self.cluster))?;
        let stored = self.submitted.iter().copied().find(|release| release.services() == services);
        let mut violations = Vec::new();
        let is_mixed = stored.is_none() && !services.is_empty();
        if is_mixed {
            violations.push(format!("the stored services are those of no release: {services:?}"));
        }

        let (commands, last_word) = (step.commands(), step.last_word());
        for (position, command) in commands.iter().copied().enumerate().filter(|(position, _)| succeeded[*position]) {
            let is_last = last_word.is_some() && position + 1 == commands.len();
            let may_have_written = if is_last { &commands[position..] } else { &commands[..] };
            let falsehood = if command.release().is_some_and(|release| !self.may_have_served(release)) {
                Some("its release has never served".to_owned())
            } else if is_mixed || !may_have_written.iter().any(|command| self.may_leave(*command, stored)) {
                Some(format!("the stored services are {services:?}"))
            } else {
                stored.filter(|_| is_last).and_then(|release| self.require_served(release, &pages).err()).map(|error| format!("{error:#}"))
            };
            violations.extend(falsehood.map(|falsehood| format!("{command:?} has exited with 0, but {falsehood}")));
        }

        let leaks = self.witness.take_leaks();
        violations
            .extend(leaks.first().map(|leak| format!("the protected path has answered {} times without a password: {leak}", leaks.len())));
        Ok(violations)
    }

    fn may_have_served(&self, release: Release) -> bool {
        release.is_sound() && self.witness.has_started(release)
    }

    /// Whether `stored` can be the effect of a command. The automatic rollback of a deploy returns to what has served before it.
    fn may_leave(&self, command: Command, stored: Option<Release>) -> bool {
        match command {
            Command::Deploy(release) => stored == Some(release),
            Command::Rollback => stored.is_some_and(|release| self.may_have_served(release)),
            Command::Remove => stored.is_none(),
        }
    }

    /// `pages` were read when the command had ended.
    fn require_served(&self, release: Release, pages: &[String]) -> anyhow::Result<()> {
        let require = |pages: &[String]| -> anyhow::Result<()> {
            let other = pages.iter().find(|page| !page.ends_with(&release.page()));
            other.map_or(Ok(()), |page| Err(anyhow::anyhow!("{} is not served: {page}", release.page())))
        };
        if self.may_lag { within(DEADLINE, "all nodes serve it", || require(&self.witness.pages())) } else { require(pages) }
    }
}
