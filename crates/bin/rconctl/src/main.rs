//! `rconctl`: what people type. One file a verb in [`verb`]; everything it knows it asks of the agent behind the local socket.

mod archive;
mod client_config;
mod clock;
mod completion;
mod confirm;
mod connect;
mod credentials;
mod daemon;
mod endpoint;
mod global_flags;
mod grammar;
mod habits;
mod help;
mod labels;
mod listing;
mod manual;
mod namesake;
mod os;
mod output;
mod passthrough;
mod reference;
mod remote;
mod report;
mod secret;
mod signals;
mod stdio;
mod terminal;
mod verb;

use clap::{Parser, Subcommand};

use crate::report::ExitCode;

/// Where the agent listens unless it was told otherwise.
const DEFAULT_HOST: &str = "/run/rcond/rcond.sock";

/// Manage the containers of a host and of its cluster
#[derive(Debug, Parser)]
#[command(name = "rconctl", version = rcon_version::VERSION, about, propagate_version = true)]
#[command(arg_required_else_help = true, disable_help_subcommand = true, args_override_self = true)]
struct Cli {
    #[command(flatten)]
    endpoint: endpoint::EndpointFlags,

    #[command(flatten)]
    global: global_flags::GlobalFlags,

    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
#[command(defer = true)]
enum Command {
    /// Manage the cluster
    #[command(subcommand)]
    Swarm(verb::swarm::Swarm),
    /// Manage the nodes of the cluster
    #[command(subcommand)]
    Node(verb::node::Node),
    /// Manage services
    #[command(subcommand)]
    Service(Box<verb::service::Service>),
    /// Manage stacks deployed from Compose files
    #[command(subcommand)]
    Stack(Box<verb::stack::Stack>),
    /// Show the HTTP and HTTPS routes of services
    #[command(subcommand)]
    Route(verb::route::Route),
    /// Manage the TLS certificates of routes
    #[command(subcommand)]
    Certificate(Box<verb::certificate::Certificate>),
    /// Manage secrets
    #[command(subcommand)]
    Secret(Box<verb::secret::Secret>),
    /// Manage configs
    #[command(subcommand)]
    Config(Box<verb::secret::Secret>),
    /// Manage networks
    #[command(subcommand)]
    Network(verb::network::Network),
    /// Manage volumes
    #[command(subcommand)]
    Volume(verb::volume::Volume),
    /// Manage images
    #[command(subcommand)]
    Image(verb::image::Image),
    /// Manage builds and their cache
    #[command(subcommand)]
    Builder(verb::build::Builder),
    /// Manage containers
    #[command(subcommand)]
    Container(Box<verb::container::Container>),
    #[command(flatten)]
    Short(Box<verb::container::Container>),
    /// Manage the daemon and its disk usage
    #[command(subcommand)]
    System(verb::system::System),
    #[command(flatten)]
    ShortImage(verb::image::Short),
    /// Manage contexts, which name daemons on other hosts
    #[command(subcommand)]
    Context(verb::context::ContextVerb),
    /// Log in to a registry
    Login(verb::login::Args),
    /// Log out from a registry
    Logout(verb::login::LogoutArgs),
    /// Show information on the daemon, its host and its cluster
    Info(verb::system::info::Args),
    /// Stream events from the daemon
    Events(verb::system::events::Args),
    /// Show the versions of the client and the daemon
    Version(verb::system::version::Args),
    /// Check this host for problems, and show how to fix them
    Doctor(verb::doctor::Args),
    /// List the problems of the cluster, and show how to fix them
    Status(verb::status::Args),
    /// Serve a live view of the cluster to a browser on this machine
    Dashboard(verb::dashboard::Args),
    /// Forward local ports to a service or a container, without publishing them
    PortForward(verb::port_forward::Args),
    /// Print a shell completion script
    Completion(completion::Args),
    /// Write manual pages, for packages
    #[command(hide = true)]
    Manual(manual::Args),
}

fn main() -> ExitCode {
    completion::complete_if_asked();
    let cli = match grammar::read() {
        Ok(cli) => cli,
        Err(code) => return code,
    };
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("error: could not start the command's runtime\n  caused by: {error}");
            return ExitCode::from(125);
        }
    };
    let outcome = runtime.block_on(run(cli));
    // A blocked read of standard input must not hold the command back.
    runtime.shutdown_background();
    match outcome {
        Ok(code) => code,
        Err(failure) => {
            global_flags::debug(&format!("failed as {:?}, with exit code {}", failure.kind(), failure.exit_code));
            failure.print();
            ExitCode::from(failure.exit_code)
        }
    }
}

async fn run(cli: Cli) -> report::Outcome {
    cli.global.apply()?;
    os::Os::CURRENT.raise_file_limit();
    let daemon = daemon::Daemon::new(cli.endpoint);
    Box::pin(dispatch(cli.command, &daemon)).await.map_err(|report| daemon.explain(report))
}

async fn dispatch(command: Command, daemon: &daemon::Daemon) -> report::Outcome {
    match command {
        Command::Swarm(verb) => verb.run(daemon).await,
        Command::Node(verb) => verb.run(daemon.agent()?).await,
        Command::Service(verb) => Box::pin(verb.run(daemon.agent()?)).await,
        Command::Stack(verb) => Box::pin(verb.run(daemon.agent()?)).await,
        Command::Route(verb) => verb.run(daemon.agent()?).await,
        Command::Certificate(verb) => verb.run(daemon.agent()?).await,
        Command::Secret(verb) => verb.run(rcon_proto::v1::SecretKind::Secret, daemon.agent()?).await,
        Command::Config(verb) => verb.run(rcon_proto::v1::SecretKind::Config, daemon.agent()?).await,
        Command::Network(verb) => verb.run(daemon.agent()?).await,
        Command::Volume(verb) => verb.run(daemon.agent()?).await,
        Command::Image(verb) => verb.run(daemon.agent()?).await,
        Command::Builder(verb) => Box::pin(verb.run(daemon.agent()?)).await,
        Command::Container(verb) => Box::pin(verb.run(daemon.agent()?)).await,
        Command::Short(verb) => match *verb {
            // Without `container` before it, this one looks for whatever has the name.
            verb::container::Container::Inspect(args) => Box::pin(args.run(daemon.agent()?, verb::container::inspect::any)).await,
            verb => Box::pin(verb.run(daemon.agent()?)).await,
        },
        Command::System(verb) => verb.run(daemon).await,
        Command::ShortImage(verb) => verb.whole().run(daemon.agent()?).await,
        Command::Login(args) => verb::login::run(args, daemon.agent()?).await,
        Command::Logout(args) => verb::login::logout(args).await,
        Command::Info(args) => verb::system::info::run(args, daemon.agent()?).await,
        Command::Events(args) => verb::system::events::run(args, daemon.agent()?).await,
        Command::Version(args) => verb::system::version::run(args, daemon.agent()?).await,
        Command::Doctor(_) if os::Os::CURRENT == os::Os::Mac => {
            Err(report::invalid("`doctor` examines the host that it runs on, and rcond does not run on macOS")
                .with_hint("run it on a node: `ssh -t HOST sudo rconctl doctor`".to_owned()))
        }
        Command::Doctor(args) => match daemon.endpoint()? {
            endpoint::Endpoint::Ssh(_) | endpoint::Endpoint::Managers(_) => {
                Err(report::invalid("`doctor` examines the host that it runs on: run it there, or here with `--context default`"))
            }
            local => verb::doctor::run(&args, local),
        },
        Command::Status(args) => Box::pin(verb::status::run(args, daemon.agent()?)).await,
        Command::Dashboard(args) => Box::pin(verb::dashboard::run(args, daemon.agent()?, daemon.endpoint()?)).await,
        Command::PortForward(args) => Box::pin(verb::port_forward::run(args, daemon.agent()?, daemon.endpoint()?)).await,
        Command::Context(verb) => verb.run(&daemon.flags).await,
        Command::Completion(args) => completion::run(&args),
        Command::Manual(args) => manual::run(&args),
    }
}
