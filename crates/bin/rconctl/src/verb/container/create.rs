//! `rconctl create`

use clap::Args as ClapArgs;

use super::{cidfile::IdFile, creation::PullFlags, spec::ContainerFlags};
use crate::{
    connect::Agent,
    output::{line, warnings},
    report::{Outcome, Report},
};

/// Example: rconctl create --name web busybox httpd -f
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Accepted as by `run`; the streams are chosen by `start --attach` and `start --interactive`
    #[arg(short = 'a', long = "attach", value_name = "STREAM", value_parser = ["stdin", "stdout", "stderr"], ignore_case = true)]
    _attach: Vec<String>,
    #[command(flatten)]
    id_file: IdFile,
    #[command(flatten)]
    pull: PullFlags,
    #[command(flatten)]
    container: ContainerFlags,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    Box::pin(create(args, agent)).await.map_err(Report::of_run)
}

async fn create(args: Args, agent: &Agent) -> Outcome {
    let mut asked = args.container.into_request()?;
    asked.declared_options.extend(args.id_file.declared());
    let id_file = args.id_file.reserve()?;
    let created = Box::pin(args.pull.create(agent, asked)).await?;
    id_file.write(&created.id)?;
    warnings(&created.warnings);
    line(created.id)
}
