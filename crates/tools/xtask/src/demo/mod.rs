//! `demo`: a story of three hosts, told step by step with the real commands, each step checked.
//!
//! A step is a title, what it is about, and a function that runs commands and says why it does not hold. The story ends
//! with the first step that does not. The lab is taken down at the end, also after a failure or Ctrl-C, unless it is to be kept.

mod cluster;
mod containers;
mod machines;
mod nat;
mod network;
mod proof;
mod services;
mod story;
mod teller;
mod trouble;

use std::process::ExitCode;

use clap::Args;
use rcon_lab::{Lab, LabName, LabOptions, wait};

pub use machines::run as run_on_machines;

use story::Story;
use teller::Teller;

/// Hosts of the story: h1, h2 and h3. Two more, behind NAT, join at its end.
const HOSTS: usize = 3;

/// How the demo reports its steps.
#[derive(Debug, Args)]
pub struct Manner {
    /// Print one line per step, for scripts: `ok N title` or `not ok N title: why`
    #[arg(long)]
    check: bool,
    /// Leave the hosts running afterwards, for `./dev lab`
    #[arg(long)]
    keep: bool,
}

/// A demo on three hosts of a lab.
#[derive(Debug, Args)]
pub struct DemoArgs {
    #[command(flatten)]
    manner: Manner,
    /// Name of the lab, if there are several
    #[arg(long = "lab", value_name = "ID", env = rcon_lab::ID_VARIABLE, default_value = "default")]
    id: String,
}

/// One step of the story.
struct Step {
    /// Ends in the report: `ok 4 page read by name across hosts`.
    title: &'static str,
    /// What happens here and why it matters, in a sentence or two.
    about: &'static str,
    /// Does it. The text is what there is to say about how it went.
    run: fn(&mut Story<'_>) -> anyhow::Result<String>,
}

/// Who plays, and where.
struct Cast {
    hosts: LabOptions,
    /// Deadlines are so many times those of quick hosts.
    slowness: u32,
    /// Told of these hosts alone, once there is an encrypted network.
    more: &'static [Step],
    /// A chapter that emulated machines are too slow for.
    services: &'static [Step],
    /// The last chapter, if there are hosts behind NAT.
    nat: &'static [Step],
}

impl Cast {
    /// The chapters, in order.
    fn chapters(&self) -> [&'static [Step]; 10] {
        [
            cluster::FIRST_MANAGER,
            cluster::THREE_MANAGERS,
            containers::ON_ONE_HOST,
            network::ENCRYPTED,
            self.more,
            proof::NOTHING_IN_CLEAR,
            trouble::LEADER,
            trouble::POWER,
            self.services,
            self.nat,
        ]
    }
}

/// Tells the story; the exit status is 0 only if each step held.
pub fn run(arguments: &DemoArgs) -> anyhow::Result<ExitCode> {
    let mut hosts = LabOptions::new(LabName::new(&arguments.id)?, HOSTS);
    hosts.hosts.extend(nat::hosts());
    tell_with(Cast { hosts, slowness: 1, more: &[], services: services::chapter(), nat: nat::BEHIND_NAT }, &arguments.manner)
}

fn tell_with(mut cast: Cast, manner: &Manner) -> anyhow::Result<ExitCode> {
    cast.hosts.temporary = !manner.keep;
    wait::stop_on_signals()?;
    let teller = Teller::new(manner.check);
    let lab = Lab::up(&cast.hosts)?;
    teller.opening(&lab);
    let held = tell(&cast, Story::new(&lab, &teller, cast.slowness), &teller);
    if manner.keep {
        let id = &cast.hosts.name.id;
        teller.aside(&format!("The hosts are still up: `./dev lab status --lab {id}`, `./dev lab exec --lab {id} h1 -- rconctl node ls`, `./dev lab down --lab {id}`."));
    } else {
        wait::forget_interrupt();
        Lab::down(&cast.hosts.name)?;
    }
    Ok(if held? { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn tell(cast: &Cast, story: anyhow::Result<Story<'_>>, teller: &Teller) -> anyhow::Result<bool> {
    let mut story = story?;
    for (index, step) in cast.chapters().into_iter().flatten().enumerate() {
        teller.begin(index + 1, step.title, step.about);
        match (step.run)(&mut story) {
            Ok(remark) => teller.held(index + 1, step.title, &remark),
            Err(error) => {
                teller.failed(index + 1, step.title, &error);
                return Ok(false);
            }
        }
    }
    Ok(true)
}
