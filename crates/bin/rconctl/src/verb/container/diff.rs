//! `rconctl diff`

use clap::Args as ClapArgs;
use rcon_proto::v1;
use rcon_rpc::batches::collect;

use crate::{connect::Agent, output::line, report::Outcome};

/// Example: rconctl diff web
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name or id
    pub(super) container: String,
}

/// Runs the verb: A is added, C changed, D deleted.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let changes = collect(agent.files().stream_diff(v1::DiffRequest { container: args.container })).await?.changes;
    for change in changes {
        let letter = match change.kind() {
            v1::FileChangeKind::Added => 'A',
            v1::FileChangeKind::Deleted => 'D',
            _ => 'C',
        };
        line(format!("{letter} {}", change.path))?;
    }
    Ok(crate::report::ExitCode::SUCCESS)
}
