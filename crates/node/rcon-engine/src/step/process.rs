//! Sets a step up in its mount namespace, runs it below `rcon-shim step`, and cleans up after it.

use std::{
    fs::{self, File},
    io::{self, PipeReader, PipeWriter},
    os::unix::{fs::fchown, process::CommandExt},
    path::{Path, PathBuf},
    process::Command,
};

use nix::sched::{CloneFlags, unshare};
use rcon_oci::{
    ContainerSpec, HostFacts, MountSpec, Namespace, ProcessUser, SharedMemory,
    log::Rotation,
    runtime_spec,
    shim::{LogTarget, RunDirectory, STEP_ROLE, ShimOptions},
    user::ResolvedUser,
};

use super::{StepRequest, mounts, stubs::Stubs};
use crate::{apparmor, error::EngineError, layer_mounts::LayerMounts, rootfs::RootFs, shim::ShimProgram};

/// What a step uses of the engine.
pub(crate) struct StepRuntime<'engine> {
    pub(crate) host: &'engine HostFacts,
    pub(crate) shim: &'engine ShimProgram,
    /// Another OCI runtime than the shim's.
    pub(crate) runtime: Option<PathBuf>,
    /// The runtime's name for the container.
    pub(crate) id: String,
    pub(crate) cgroup: PathBuf,
}

/// The step's ends of its pipes to the daemon.
pub(crate) struct Pipes {
    /// The step is killed when the other end closes.
    pub(crate) keep_alive: PipeReader,
    pub(crate) output: PipeWriter,
}

impl StepRuntime<'_> {
    /// Returns the exit code when no process is left. The calling thread can start no other process or thread afterwards.
    pub(crate) fn run(&self, request: &StepRequest, namespace: &LayerMounts, pipes: Pipes) -> Result<i32, EngineError> {
        let merged = namespace.overlay(&request.layers, Some(&request.upper))?;
        check_kernel_mount_points(&merged)?;
        let root = RootFs::open(&merged).map_err(EngineError::io("open", &merged))?;
        let user = root.user(&with_numeric_root(&request.user))?;
        let mounts = mounts::prepare(request, namespace, &root)?;
        let stubs = Stubs::find(&root, mounts.iter().map(|mount| mount.destination.as_path()))?;
        create_workdir(&root, &request.workdir, &user.user).map_err(EngineError::io("create the working directory", &request.workdir))?;
        // Or only root could open `/dev/stdout`.
        fchown(&pipes.output, Some(user.user.uid), None).map_err(EngineError::step("change the owner of its output"))?;

        let mut specification = runtime_spec(&self.container(request, &merged, user, mounts), self.host)?;
        specification.set_hostname(Some(request.hostname.clone()));
        let bundle = namespace.private_directory()?;
        let text = serde_json::to_vec(&specification).map_err(io::Error::from);
        text.and_then(|text| fs::write(bundle.join("config.json"), text)).map_err(EngineError::step("write its specification"))?;

        let code = self.execute(&bundle, pipes)?;
        stubs.remove(&root)?;
        Ok(code)
    }

    fn container(&self, request: &StepRequest, root: &Path, user: ResolvedUser, mounts: Vec<MountSpec>) -> ContainerSpec {
        let mut env: Vec<String> = request.env.iter().filter(|entry| *entry != "HOME=").cloned().collect();
        if !env.iter().any(|entry| entry.starts_with("HOME=")) {
            env.push(format!("HOME={}", user.home));
        }
        ContainerSpec {
            env,
            cwd: request.workdir.clone(),
            user: user.user,
            // A name here would add `HOSTNAME` to the environment.
            hostname: String::new(),
            mounts,
            network: request.network.clone().map_or(Namespace::Host, Namespace::Path),
            cgroup_path: self.cgroup.clone(),
            resources: request.limits.resources.clone(),
            limits: request.limits.ulimits.clone(),
            shm: SharedMemory::Own { size_bytes: request.limits.shm_size_bytes },
            ..ContainerSpec::new(&self.id, root, request.args.clone())
        }
    }

    fn execute(&self, bundle: &Path, pipes: Pipes) -> Result<i32, EngineError> {
        if self.host.apparmor_profile.is_some() {
            apparmor::restore_default()?;
        }
        let log = RunDirectory::new(bundle).shim_log();
        let errors = File::create(&log).map_err(EngineError::io("create", &log))?;
        unshare(CloneFlags::CLONE_NEWPID).map_err(|errno| EngineError::step("create a PID namespace")(errno.into()))?;
        let status = self.command(bundle).stdin(pipes.keep_alive).stdout(pipes.output).stderr(errors).status();
        let status = status.map_err(EngineError::step("execute the shim"))?;
        let reason = fs::read_to_string(&log).map_err(EngineError::io("read", &log))?;
        if !reason.is_empty() {
            return Err(EngineError::Step { reason: reason.trim().to_owned() });
        }
        status.code().ok_or_else(|| EngineError::Step { reason: format!("its shim ended with {status}") })
    }

    fn command(&self, bundle: &Path) -> Command {
        let options = ShimOptions {
            id: self.id.clone(),
            bundle: bundle.to_owned(),
            run_dir: bundle.to_owned(),
            runtime: self.runtime.clone(),
            log: LogTarget::Nowhere,
            rotation: Rotation::default(),
            log_buffer_bytes: 0,
            log_sequence: None,
            stdin: false,
            stdin_once: false,
        };
        let mut command = self.shim.command().into_std();
        // The first argument is the role. A signal to the daemon's process group is not for the step.
        command.arg(STEP_ROLE).args(options.to_args().into_iter().skip(1)).process_group(0);
        command
    }
}

/// A link would redirect the runtime. A container loses such a link, but here that would change the image.
fn check_kernel_mount_points(root: &Path) -> Result<(), EngineError> {
    match ["dev", "proc", "sys"].into_iter().find(|name| root.join(name).is_symlink()) {
        Some(name) => Err(EngineError::Step { reason: format!("`/{name}` is a symbolic link; leave it out, or make it a directory") }),
        None => Ok(()),
    }
}

/// As in BuildKit, `root:root` and `1000:root` need no `/etc/passwd` or `/etc/group`.
fn with_numeric_root(user: &str) -> String {
    let number = |name: &str| if name == "root" { Some(0) } else { name.parse::<u32>().ok() };
    let numbers = user.split_once(':').and_then(|(user, group)| number(user).zip(number(group)));
    numbers.map_or_else(|| user.to_owned(), |(uid, gid)| format!("{uid}:{gid}"))
}

fn create_workdir(root: &RootFs, workdir: &Path, owner: &ProcessUser) -> io::Result<()> {
    let missing = root.missing(workdir)?;
    root.make_dirs(workdir)?;
    missing.iter().try_for_each(|path| fchown(root.directory(path)?.ok_or(io::ErrorKind::NotFound)?, Some(owner.uid), Some(owner.gid)))
}
