//! `rconctl swarm unlock`

use std::io::{self, BufRead as _, IsTerminal as _, Read as _};

use clap::Args as ClapArgs;
use rcon_proto::v1;
use rcon_types::text::{clean_pasted, decode};

use crate::{
    connect::{Agent, answer},
    report::{Outcome, Report, invalid, local},
    secret,
};

/// The most that is read of standard input in search of a key.
const KEY_INPUT_BYTES: u64 = 4_096;

/// Example: rconctl swarm unlock < key
#[derive(Debug, ClapArgs)]
pub struct Args {}

/// Runs the verb: the key is asked for, and never part of the command, which others on this host could see.
pub async fn run(Args {}: Args, agent: &Agent) -> Outcome {
    let info = answer(agent.system().info(v1::InfoRequest {})).await?;
    if !info.locked {
        return Err(invalid(if info.node_id.is_empty() { "this node is not part of a swarm" } else { "swarm is not locked" }));
    }
    let unlock_key = ask_key("Enter unlock key: ")?;
    answer(agent.swarm().unlock(v1::SwarmUnlockRequest { unlock_key })).await?;
    Ok(crate::report::ExitCode::SUCCESS)
}

/// Asks for an unlock key. Without a terminal it is the first line of standard input that is not blank.
pub fn ask_key(question: &str) -> Result<String, Report> {
    if io::stdin().is_terminal() {
        return secret::ask(question);
    }
    let (mut input, mut bytes) = (io::stdin().lock().take(KEY_INPUT_BYTES), Vec::new());
    let failed = |error: io::Error| local("could not read the unlock key", &error);
    // A script may keep the pipe open, so reading ends with the first line that has a letter.
    while !bytes.iter().any(u8::is_ascii_alphabetic) && input.read_until(b'\n', &mut bytes).map_err(failed)? > 0 {}
    if bytes.starts_with(b"\xff\xfe") && bytes.len() % 2 == 1 {
        // In UTF-16LE the line feed has a second byte.
        bytes.push(0);
    }
    let text = decode(&bytes).map_err(|error| failed(io::Error::other(error)))?;
    Ok(clean_pasted(&text).to_owned())
}
