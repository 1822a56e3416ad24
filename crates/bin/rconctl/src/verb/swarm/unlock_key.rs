//! `rconctl swarm unlock-key`

use clap::Args as ClapArgs;
use rcon_proto::v1;

use crate::{
    connect::{Agent, answer},
    output::{line, warnings},
    report::{Outcome, invalid},
};

/// Example: rconctl swarm unlock-key --rotate
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Rotate the unlock key; managers that are down at that moment still need the old one
    #[arg(long)]
    rotate: bool,
    /// Print only the key
    #[arg(short, long)]
    quiet: bool,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let given = answer(agent.control().get_unlock_key(v1::GetUnlockKeyRequest { rotate: args.rotate })).await?;
    if given.unlock_key.is_empty() {
        return Err(invalid("no unlock key is set; `rconctl swarm update --autolock` sets one"));
    }
    if !given.later.is_empty() {
        let down = given.later.join(", ");
        warnings(&[format!("these managers are down, and still need the previous key: {down}. Keep it until they are back")]);
    }
    match (args.quiet, args.rotate) {
        (true, _) => line(given.unlock_key),
        (false, true) => line(format_args!("Successfully rotated manager unlock key.\n\n{}", explained(&given.unlock_key))),
        (false, false) => line(explained(&given.unlock_key)),
    }
}

/// What people have to know of a key.
pub fn explained(key: &str) -> String {
    format!(
        "To unlock a swarm manager after it restarts, run the `rconctl swarm unlock`\ncommand and provide the following key:\n\n    {key}\n\n\
         Please remember to store this key in a password manager, since without it you\nwill not be able to restart the manager."
    )
}
