//! `rconctl build`

use std::{
    collections::BTreeMap,
    env, fs,
    io::{self, IsTerminal},
    path::{Path, PathBuf},
};

use clap::Args as ClapArgs;
use rcon_build::limits::DOCKERFILE_BYTES;
use rcon_compose::{Dockerfile, is_remote_context};
use rcon_proto::v1;
use rcon_types::{ByteSize, text::read_bytes};

use super::{buildx::BuildxFlags, client, context::Context, inputs::Inputs, secret, ssh};
use crate::{
    connect::Agent,
    output::{line, warnings},
    reference::parse_pairs,
    report::{ExitCode, Outcome, Report, invalid, local},
    verb::container::{resource_flags::size_or_all, security_flags::ulimit},
};

const STDIN: &str = "-";

/// Example: rconctl build -t web:1 --build-arg VERSION=1.2 .
///
/// The files that the steps use are sent to the daemon, without what .dockerignore excludes. The output of the steps goes to standard error.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Directory or Git address of the build context, or - for a tar archive or a Dockerfile on standard input
    #[arg(value_name = "PATH")]
    path: PathBuf,
    /// Name of the image: NAME[:TAG] (repeatable)
    #[arg(short, long, value_name = "NAME")]
    tag: Vec<String>,
    /// The Dockerfile, or - for standard input (default: PATH/Dockerfile)
    #[arg(short, long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Stage to build, instead of the last
    #[arg(long, value_name = "STAGE", default_value = "")]
    target: String,
    /// Set an ARG: KEY=VALUE, or KEY for the value in this environment (repeatable)
    #[arg(long, value_name = "KEY=VALUE")]
    build_arg: Vec<String>,
    /// Set a label of the image (repeatable)
    #[arg(long, value_name = "KEY=VALUE")]
    label: Vec<String>,
    /// Secret for RUN --mount=type=secret: id=ID,src=FILE or id=ID,env=VARIABLE (repeatable)
    #[arg(long, value_name = "SECRET")]
    secret: Vec<String>,
    /// SSH agent or keys for RUN --mount=type=ssh and Git: default, ID=SOCKET or ID=KEY[,KEY] (repeatable)
    #[arg(long, value_name = "ID[=PATH]")]
    ssh: Vec<String>,
    /// Additional context for FROM and --from: a directory, docker-image://IMAGE, or a URL (repeatable)
    #[arg(long, value_name = "NAME=SOURCE")]
    build_context: Vec<String>,
    /// Network of the RUN steps: a name, none or host
    #[arg(long, default_value = "")]
    network: String,
    /// Add an entry to /etc/hosts of the RUN steps (repeatable)
    #[arg(long, value_name = "NAME:ADDRESS")]
    add_host: Vec<String>,
    /// Run all steps, also those that are cached
    #[arg(long)]
    no_cache: bool,
    /// Ask the registries for newer versions of the base images
    #[arg(long)]
    pull: bool,
    /// Platform of the image, e.g. linux/arm64; the node's if none is given
    #[arg(long, default_value = "")]
    platform: String,
    /// Write the image's id to this file
    #[arg(long, value_name = "FILE")]
    iidfile: Option<PathBuf>,
    /// Print only the image's id; the output is shown if the build fails
    #[arg(short, long)]
    quiet: bool,
    /// Accepted for compatibility: the output is plain text, unless this is quiet or none
    #[arg(long, hide = true, value_parser = ["auto", "plain", "tty", "quiet", "none"])]
    progress: Option<String>,
    /// Accepted for compatibility: the image is always stored on the node
    #[arg(long = "load", hide = true)]
    _load: bool,
    /// Accepted for compatibility: no container is ever left
    #[arg(long = "rm", alias = "force-rm", hide = true)]
    _rm: bool,
    #[command(flatten)]
    buildx: BuildxFlags,
    #[command(flatten)]
    limits: StepLimits,
}

// The limits of RUN steps. No doc comment: clap would put it in place of the verb's example.
#[derive(Debug, ClapArgs)]
struct StepLimits {
    /// Memory limit of each RUN step, e.g. 2g
    #[arg(short, long, value_name = "SIZE", value_parser = size_or_all, allow_negative_numbers = true, help_heading = "Limits")]
    memory: Option<i64>,
    /// Limit of memory plus swap; -1 for unlimited swap
    #[arg(long, value_name = "SIZE", value_parser = size_or_all, allow_negative_numbers = true, help_heading = "Limits")]
    memory_swap: Option<i64>,
    /// CPU shares (relative weight)
    #[arg(short = 'c', long, value_name = "WEIGHT", help_heading = "Limits")]
    cpu_shares: Option<u64>,
    /// CPU CFS period in microseconds
    #[arg(long, value_name = "US", help_heading = "Limits")]
    cpu_period: Option<u64>,
    /// CPU CFS quota in microseconds per period
    #[arg(long, value_name = "US", allow_negative_numbers = true, help_heading = "Limits")]
    cpu_quota: Option<i64>,
    /// CPUs on which the steps may run, e.g. 0-2,7
    #[arg(long, value_name = "LIST", help_heading = "Limits")]
    cpuset_cpus: Option<String>,
    /// NUMA memory nodes that the steps may use, e.g. 0,1
    #[arg(long, value_name = "LIST", help_heading = "Limits")]
    cpuset_mems: Option<String>,
    /// Ulimit, e.g. nofile=1024:4096 (repeatable)
    #[arg(long, value_name = "LIMIT", help_heading = "Limits")]
    ulimit: Vec<String>,
    /// Size of /dev/shm
    #[arg(long, value_name = "SIZE", help_heading = "Limits")]
    shm_size: Option<ByteSize>,
}

/// Runs the verb. It exits with 125 if the command line names nothing to build, and with 1 if the build fails.
pub async fn run(args: Args, builder: &Agent) -> Outcome {
    let (mut head, context) = args.prepare().map_err(Report::of_run)?;
    let inputs = args.inputs(context, &mut head).map_err(Report::of_run)?;
    let is_quiet = args.quiet || matches!(args.progress.as_deref(), Some("quiet" | "none"));
    let done = Box::pin(client::build(builder, head, inputs, is_quiet)).await?.done;
    if let Some(path) = &args.iidfile {
        fs::write(path, &done.id).map_err(|error| local(format!("could not write the image's id to `{}`", path.display()), &error))?;
    }
    if is_quiet {
        return line(&done.id);
    }
    line(format_args!("Successfully built {}", done.id.trim_start_matches("sha256:").chars().take(12).collect::<String>()))?;
    for reference in &done.references {
        line(format_args!("Successfully tagged {reference}"))?;
    }
    Ok(ExitCode::SUCCESS)
}

impl Args {
    fn prepare(&self) -> Result<(v1::BuildHead, Context), Report> {
        // After a failed build, a script must not find the id of an earlier one.
        if let Some(path) = self.iidfile.as_ref().filter(|path| fs::symlink_metadata(path).is_ok_and(|found| found.is_file())) {
            fs::remove_file(path).map_err(|error| local(format!("could not remove `{}`", path.display()), &error))?;
        }
        warnings(&self.buildx.check()?);
        let mut head = self.head()?;
        let is_file_piped = self.file.as_deref() == Some(Path::new(STDIN));
        if self.path == Path::new(STDIN) {
            if is_file_piped {
                return Err(invalid("standard input cannot be both the context and the Dockerfile"));
            }
            if io::stdin().is_terminal() {
                return Err(invalid("nothing to build: pipe in a tar archive or a Dockerfile, or name a directory"));
            }
            head.dockerfile = self.file.as_ref().map(|file| file.to_string_lossy().into_owned()).unwrap_or_default();
            let context = Context::of_stream(io::stdin(), &mut head)?;
            return Ok((head, context));
        }
        let dockerfile = match &self.file {
            Some(_) if is_file_piped => {
                Dockerfile::Text(read_bytes(io::stdin(), DOCKERFILE_BYTES).map_err(|error| local("could not read the Dockerfile", &error))?)
            }
            Some(file) => Dockerfile::File(file.clone()),
            None => Dockerfile::Default,
        };
        let context = match self.path.to_str().filter(|path| is_remote_context(path) && !self.path.exists()) {
            Some(address) => Context::of_repository(address, &dockerfile, &mut head)?,
            None => Context::of_directory(&self.path, &dockerfile, &mut head)?,
        };
        Ok((head, context))
    }

    fn inputs(&self, context: Context, head: &mut v1::BuildHead) -> Result<Inputs, Report> {
        let mut inputs = Inputs::new(context);
        let secrets = self.secret.iter().map(|flag| secret::read(flag, |name| env::var_os(name), &mut inputs.secret_files));
        head.secrets = secrets.collect::<Result<_, _>>()?;
        let malformed = || invalid("--build-context: expected NAME=SOURCE").with_hint("for example, lib=../lib".to_owned());
        let pairs =
            self.build_context.iter().map(|flag| flag.split_once('=').filter(|(name, source)| !name.is_empty() && !source.is_empty()));
        for (name, source) in pairs.collect::<Option<BTreeMap<_, _>>>().ok_or_else(malformed)? {
            if is_remote_context(source) {
                head.contexts.insert(name.to_owned(), source.to_owned());
            } else {
                inputs.add_directory(name, Path::new(source))?;
            }
        }
        self.ssh.iter().map(|flag| ssh::parse(flag)).try_for_each(|(id, paths)| inputs.add_ssh(id, paths))?;
        Ok(inputs)
    }

    fn head(&self) -> Result<v1::BuildHead, Report> {
        let limits = &self.limits;
        let argument = |text: &String| match text.split_once('=') {
            Some((name, value)) => Some((name.to_owned(), value.to_owned())),
            None => Some((text.clone(), env::var_os(text)?.to_string_lossy().into_owned())),
        };
        Ok(v1::BuildHead {
            tags: self.tag.clone(),
            target: self.target.clone(),
            build_args: self.build_arg.iter().filter_map(argument).collect(),
            labels: parse_pairs(&self.label),
            network: self.network.clone(),
            extra_hosts: self.add_host.clone(),
            no_cache: self.no_cache,
            pull: self.pull,
            platform: self.platform.clone(),
            resources: Some(v1::ResourceLimits {
                memory_bytes: limits.memory,
                memory_swap_bytes: limits.memory_swap,
                cpu_shares: limits.cpu_shares,
                cpu_period_us: limits.cpu_period,
                cpu_quota_us: limits.cpu_quota,
                cpuset_cpus: limits.cpuset_cpus.clone(),
                cpuset_mems: limits.cpuset_mems.clone(),
                ..Default::default()
            }),
            ulimits: limits.ulimit.iter().map(|text| ulimit(text)).collect::<Result<_, _>>()?,
            shm_size_bytes: limits.shm_size.map(|size| size.0),
            ..Default::default()
        })
    }
}
