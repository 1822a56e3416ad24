//! `rconctl commit`

use clap::Args as ClapArgs;
use rcon_proto::v1;

use crate::{
    connect::{Agent, answer},
    output::line,
    report::Outcome,
};

/// Example: rconctl commit --change 'CMD ["httpd", "-f"]' web web:patched
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name or id
    pub(super) container: String,
    /// NAME[:TAG] of the new image
    #[arg(default_value = "")]
    reference: String,
    /// Dockerfile instruction to apply (repeatable)
    #[arg(short, long, value_name = "INSTRUCTION")]
    change: Vec<String>,
    /// Author of the image
    #[arg(short, long, default_value = "")]
    author: String,
    /// Commit message, stored in the image's history
    #[arg(short, long, default_value = "")]
    message: String,
    /// Pause the container during the commit
    #[arg(short, long, default_value_t = true, action = clap::ArgAction::Set, num_args = 0..=1, default_missing_value = "true", require_equals = true)]
    pause: bool,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let asked = v1::CommitRequest {
        container: args.container,
        reference: args.reference,
        changes: args.change,
        author: args.author,
        message: args.message,
        pause: args.pause,
    };
    line(answer(agent.files().commit(asked)).await?.id)
}
