//! What `rcond` is, by its first argument.

use std::{ffi::OsString, io::Write, path::PathBuf, process::ExitCode};

use anyhow::Context;
use clap::{CommandFactory, Parser};

use crate::{
    config::{Config, Flags},
    daemon,
    doctor::{self, DoctorFlags},
    logging, reference,
};

/// `rcond tunnel`: started by the agent, outlives it.
#[derive(Debug, Parser)]
#[command(name = "rcond tunnel", version = rcon_version::VERSION, about = "The encrypted datapath of an rcon node; started by rcond")]
struct TunnelFlags {
    /// Control socket to listen on
    #[arg(long)]
    socket: PathBuf,
    /// File that stores the applied configuration
    #[arg(long)]
    state: PathBuf,
    /// Network namespace of the overlay networks
    #[arg(long)]
    namespace: PathBuf,
    /// Encrypt and decrypt one packet at a time, with ring only
    #[arg(long)]
    no_batch_cipher: bool,
    /// Directory below which the private key may be read
    #[arg(long, default_value = "/")]
    keys: PathBuf,
}

fn parse<T: Parser>(role: &str, arguments: Vec<OsString>) -> Result<T, ExitCode> {
    T::try_parse_from(std::iter::once(OsString::from(format!("rcond {role}"))).chain(arguments)).map_err(|error| {
        // clap writes help to standard output, anything else to standard error.
        let _ = error.print();
        ExitCode::from(u8::from(error.use_stderr()) * 2)
    })
}

fn helper<T: Parser>(role: &str, mut arguments: Vec<OsString>, run: fn(T) -> anyhow::Result<()>) -> ExitCode {
    // Only the supervisor reads this one, from `/proc`, to notice an outdated process.
    arguments.retain(|argument| !argument.as_encoded_bytes().starts_with(b"--file-ids="));
    logging::start(logging::LogFormat::Text);
    parse(role, arguments).map_or_else(|code| code, |flags| finish(run(flags)))
}

/// The encrypted datapath.
pub fn tunnel(arguments: Vec<OsString>) -> ExitCode {
    helper("tunnel", arguments, |flags: TunnelFlags| {
        let mut options = rcon_tunnel::Options {
            control_socket: flags.socket,
            state_file: flags.state,
            tap_namespace: flags.namespace,
            batch_cipher: !flags.no_batch_cipher,
            processors: None,
            // Where `wg show` looks (wg(8)).
            wg_socket: Some(PathBuf::from("/var/run/wireguard").join(format!("{}.sock", rcon_netplan::names::WIREGUARD))),
        };
        rcon_tunnel::confine(&mut options, &flags.keys).context("could not drop privileges")?;
        Ok(rcon_tunnel::run(options)?)
    })
}

/// `rcond dns`: started by the agent, outlives it.
#[derive(Debug, Parser)]
#[command(name = "rcond dns", version = rcon_version::VERSION, about = "The DNS server for an rcon node's containers; started by rcond")]
struct DnsFlags {
    /// File with the DNS records
    #[arg(long)]
    snapshot: PathBuf,
    /// Control socket to listen on
    #[arg(long)]
    socket: PathBuf,
}

/// The containers' name server.
pub fn dns(arguments: Vec<OsString>) -> ExitCode {
    helper("dns", arguments, |flags: DnsFlags| {
        Ok(rcon_dns::run_confined(rcon_dns::Options { snapshot: flags.snapshot, socket: flags.socket }, terminated())?)
    })
}

/// `rcond relay`: started by the agent, outlives it.
#[derive(Debug, Parser)]
#[command(name = "rcond relay", version = rcon_version::VERSION, about = "Holds and proxies an rcon node's published ports; started by rcond")]
struct RelayFlags {
    /// Control socket to listen on
    #[arg(long)]
    socket: PathBuf,
}

/// The holder of published ports.
pub fn relay(arguments: Vec<OsString>) -> ExitCode {
    helper("relay", arguments, |flags: RelayFlags| {
        Ok(rcon_relay::run_confined(&rcon_relay::Options { socket: flags.socket }, terminated())?)
    })
}

/// `rcond peer-paths`: started by the agent, outlives it.
#[derive(Debug, Parser)]
#[command(name = "rcond peer-paths", version = rcon_version::VERSION, about = "Chooses an rcon node's paths across NAT; started by rcond")]
struct PeerPathsFlags {
    /// Control socket to listen on
    #[arg(long)]
    socket: PathBuf,
}

/// The choice between direct and relayed paths.
pub fn peer_paths(arguments: Vec<OsString>) -> ExitCode {
    helper("peer-paths", arguments, |flags: PeerPathsFlags| {
        Ok(rcon_peer_paths::run_confined(&rcon_peer_paths::Options { socket: flags.socket }, terminated())?)
    })
}

/// The privileged child of `rcond peer-paths`.
pub fn paths_broker() -> ExitCode {
    logging::start(logging::LogFormat::Text);
    finish(rcon_peer_paths::run_broker().context("could not serve `rcond peer-paths` on the standard input"))
}

/// `rcond peer-relay`: started by the agent, outlives it.
#[derive(Debug, Parser)]
#[command(name = "rcond peer-relay", version = rcon_version::VERSION, about = "Relays between rcon nodes without a direct path; started by rcond")]
struct PeerRelayFlags {
    /// Control socket to listen on
    #[arg(long)]
    socket: PathBuf,
}

/// The relay for other nodes. It has nothing to save, so signals keep their default actions.
pub fn peer_relay(arguments: Vec<OsString>) -> ExitCode {
    helper("peer-relay", arguments, |flags: PeerRelayFlags| Ok(rcon_peer_relay::run(&rcon_peer_relay::Options { socket: flags.socket })?))
}

/// `rcond ingress`: started by the agent, outlives it.
#[derive(Debug, Parser)]
#[command(name = "rcond ingress", version = rcon_version::VERSION, about = "The HTTP and HTTPS proxy for routes; started by rcond")]
struct IngressFlags {
    /// Control socket to listen on
    #[arg(long)]
    socket: PathBuf,
    /// Network namespace of the overlay networks
    #[arg(long)]
    namespace: PathBuf,
    /// Directory of the access log; without it none is written
    #[arg(long)]
    access_log: Option<PathBuf>,
}

/// The proxy for routes. Signals keep their default actions.
pub fn ingress(arguments: Vec<OsString>) -> ExitCode {
    helper("ingress", arguments, |flags: IngressFlags| {
        Ok(rcon_ingress::run(&rcon_ingress::Options { socket: flags.socket, namespace: flags.namespace, access_log: flags.access_log })?)
    })
}

/// Completes with SIGTERM. Until it is polled, and if no handler can be installed, the signal keeps its default action.
async fn terminated() {
    match tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate()) {
        Ok(mut terminate) => terminate.recv().await.unwrap_or(()),
        Err(_) => std::future::pending().await,
    }
}

/// An image's layer, written to disk in a sandbox.
pub fn unpack(arguments: Vec<OsString>) -> ExitCode {
    let code = rcon_image::unpack_main(&arguments);
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}

/// `rcond clear`: for the end of a package.
#[derive(Debug, Parser)]
#[command(name = "rcond clear", version = rcon_version::VERSION, about = "Remove the networks and standby mounts of a stopped rcond from this host's kernel")]
struct ClearFlags {
    /// The daemon's configuration file
    #[arg(long, default_value = "/etc/rcond/rcond.toml")]
    config: PathBuf,
}

/// The end of an agent's networks.
pub fn clear(arguments: Vec<OsString>) -> ExitCode {
    let flags: ClearFlags = match parse("clear", arguments) {
        Ok(flags) => flags,
        Err(code) => return code,
    };
    logging::start(logging::LogFormat::Text);
    let run = || {
        let config = Config::load(&Flags::parse_from(["rcond".as_ref(), "--config".as_ref(), flags.config.as_os_str()]))?;
        let options = rcon_net::Options { private_key_file: config.data_dir.join("identity/wireguard.key"), run_dir: config.run_dir };
        let net = rcon_net::HostNet::open(options).map_err(|error| error.failure())?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let unmounted = crate::replica_mounts::unmount_all(&config.data_dir);
        runtime.block_on(net.destroy()).map_err(|error| error.failure())?;
        unmounted
    };
    finish(run())
}

/// Whether this host is fit for an agent.
pub fn doctor(arguments: Vec<OsString>) -> ExitCode {
    match parse::<DoctorFlags>("doctor", arguments) {
        Ok(flags) => doctor::run(&flags),
        Err(code) => code,
    }
}

/// Print rcond's manual page, or a Markdown reference
#[derive(Debug, Parser)]
#[command(name = "rcond manual")]
struct ManualFlags {
    /// Reference to print instead of the manual page
    #[arg(value_parser = ["settings", "metrics"])]
    reference: Option<String>,
}

/// The agent's manual page, out of the grammar of its flags; or one of its references.
pub fn manual(arguments: Vec<OsString>) -> ExitCode {
    let flags = match parse::<ManualFlags>("manual", arguments) {
        Ok(flags) => flags,
        Err(code) => return code,
    };
    let mut output = std::io::stdout();
    let printed = match flags.reference.as_deref() {
        Some("settings") => output.write_all(reference::settings().as_bytes()),
        Some(_) => output.write_all(reference::metrics().as_bytes()),
        None => clap_mangen::Man::new(Flags::command()).section("8").render(&mut output),
    };
    match printed {
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        rendered => finish(rendered.map_err(anyhow::Error::new)),
    }
}

/// The agent.
pub fn agent() -> ExitCode {
    let flags = Flags::parse();
    let set_log_filter = logging::start(flags.log_format);
    finish(Config::load(&flags).and_then(|config| daemon::run(config, set_log_filter)))
}

fn finish(outcome: anyhow::Result<()>) -> ExitCode {
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{}", format!("{error:#}").replace('\n', "; "));
            ExitCode::FAILURE
        }
    }
}
