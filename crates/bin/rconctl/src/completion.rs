//! Completion in shells: verbs and flags from the grammar, and names of what is there from the agent.
//!
//! The shell calls this program with `COMPLETE` set; `rconctl completion SHELL` prints what makes it do so.

use std::{env, ffi::OsStr, future::Future, time::Duration};

use clap::{Command, ValueEnum};
use clap_complete::{
    CompleteEnv,
    engine::{ArgValueCompleter, CompletionCandidate},
    env::Shells,
};
use rcon_proto::v1;
use rcon_rpc::batches::collect;

use crate::{
    connect::Agent,
    endpoint::EndpointFlags,
    grammar, listing,
    output::print,
    report::{Outcome, Report, invalid, local},
    verb::{kind::Kind, secret, service},
};

/// Who presses the tabulator waits no longer for names.
const PATIENCE: Duration = Duration::from_secs(1);

/// Example: source <(rconctl completion bash)
#[derive(Debug, clap::Args)]
pub struct Args {
    /// bash, zsh, fish, elvish or powershell
    shell: String,
}

/// Prints what makes a shell complete.
pub fn run(args: &Args) -> Outcome {
    let shells = Shells::builtins();
    let known = || shells.names().collect::<Vec<_>>().join(", ");
    let shell = shells
        .completer(&args.shell)
        .ok_or_else(|| invalid(format!("there is no completion for `{}`, only for {}", args.shell, known())))?;
    let mut script = Vec::new();
    shell
        .write_registration("COMPLETE", "rconctl", "rconctl", "rconctl", &mut script)
        .map_err(|error| local("could not write the script", &error))?;
    print(&String::from_utf8_lossy(&script))
}

/// Completes and ends the program, if that is what the shell called it for.
pub fn complete_if_asked() {
    CompleteEnv::with_factory(|| with_names(grammar::whole())).complete();
}

/// The grammar whose arguments know what there is. What an argument means is in its name.
fn with_names(command: Command) -> Command {
    command
        .mut_args(|argument| match kinds_of(argument.get_id().as_str()) {
            [] => argument,
            kinds => argument.add(ArgValueCompleter::new(move |current: &OsStr| candidates(kinds, current))),
        })
        .mut_subcommands(with_names)
}

fn kinds_of(argument: &str) -> &'static [Kind] {
    match argument {
        "container" | "containers" | "volumes_from" => &[Kind::Container],
        "image" | "images" | "references" => &[Kind::Image],
        "volume" | "volumes" => &[Kind::Volume],
        "network" | "networks" | "network_add" | "network_rm" => &[Kind::Network],
        "node" | "nodes" => &[Kind::Node],
        "service" | "services" => &[Kind::Service],
        "secret" | "secrets" => &[Kind::Secret, Kind::Config],
        "secret_add" | "secret_rm" => &[Kind::Secret],
        "config_add" | "config_rm" => &[Kind::Config],
        "names" => Kind::value_variants(),
        _ => &[],
    }
}

/// Names that begin with what was typed. Whatever fails: a shell that completes has no place for errors.
fn candidates(kinds: &[Kind], current: &OsStr) -> Vec<CompletionCandidate> {
    let Some(current) = current.to_str() else { return Vec::new() };
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else { return Vec::new() };
    let names = runtime.block_on(async {
        let agent = Agent::new(&EndpointFlags::of_words(&env::args().collect::<Vec<_>>()).endpoint()?);
        let mut names = Vec::new();
        for kind in kinds {
            names.extend(in_time(names_of(*kind, &agent)).await);
        }
        Ok::<_, Report>(names)
    });
    names.unwrap_or_default().into_iter().filter(|name| name.starts_with(current)).map(CompletionCandidate::new).collect()
}

async fn in_time(names: impl Future<Output = Result<Vec<String>, Report>>) -> Vec<String> {
    tokio::time::timeout(PATIENCE, names).await.ok().and_then(Result::ok).unwrap_or_default()
}

async fn names_of(kind: Kind, agent: &Agent) -> Result<Vec<String>, Report> {
    Ok(match kind {
        Kind::Container => {
            let listed = listing::containers(agent, v1::StreamContainersRequest { all: true, ..Default::default() }).await?;
            listed.into_iter().map(|container| container.name).collect()
        }
        Kind::Image => {
            let listed = listing::images(agent, Vec::new()).await?;
            listed.into_iter().flat_map(|image| image.references).collect()
        }
        Kind::Volume => {
            let listed = collect(agent.volumes().stream_list(v1::ListVolumesRequest::default())).await?;
            listed.volumes.into_iter().map(|volume| volume.name).collect()
        }
        Kind::Network => {
            let listed = listing::networks(agent, Vec::new()).await?;
            listed.into_iter().map(|network| network.name).collect()
        }
        Kind::Node => {
            let listed = listing::nodes(agent, v1::StreamNodesRequest { stale: true, filters: Vec::new() }).await?;
            listed.into_iter().filter_map(|view| Some(view.node?.description?.hostname)).collect()
        }
        Kind::Service => {
            let listed = service::client::list(agent, Vec::new()).await?;
            listed.into_iter().filter_map(|view| Some(view.service?.spec?.name)).collect()
        }
        Kind::Secret | Kind::Config => {
            let kind = if kind == Kind::Secret { v1::SecretKind::Secret } else { v1::SecretKind::Config };
            secret::client::list(agent, kind, Vec::new()).await?.into_iter().filter_map(|view| Some(view.secret?.name)).collect()
        }
        Kind::Task => Vec::new(),
    })
}
