//! Runs the `RUN` operations of a build on the engine, with the request's network, limits, secrets and SSH agents.

mod mounts;

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use rcon_build::graph::Run;
use rcon_engine::{Engine, StepLimits, StepRequest};
use rcon_networking::{attachments::Notes, networking::Networking};
use rcon_proto::v1;
use rcon_types::{ContainerId, Failure, MutexExt};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tracing::warn;

pub use self::mounts::MountSource;
use self::mounts::{Credentials, Resolved};
use super::{blocking, cancelled, internal, network::NetworkPool, ssh::SshAgents};

/// What the steps of one build share.
pub struct RunnerParts {
    pub engine: Engine,
    pub networking: Arc<Networking>,
    /// The network that the request asks for.
    pub notes: Notes,
    pub build: ContainerId,
    /// An existing directory in the workspace.
    pub scratch: PathBuf,
    pub ssh: SshAgents,
}

/// One operation with its inputs.
pub struct Step<'a> {
    pub run: &'a Run,
    /// The parent's layers, bottom first.
    pub layers: Vec<PathBuf>,
    /// An empty directory for the changes.
    pub upper: PathBuf,
    /// One for each mount of `run`. Only bind and cache mounts have a source.
    pub sources: Vec<Option<MountSource>>,
    pub output: mpsc::Sender<Bytes>,
    pub cancel: CancellationToken,
}

/// Runs the steps of one build, any number at a time.
pub struct Runner {
    engine: Engine,
    build: String,
    scratch: PathBuf,
    limits: StepLimits,
    credentials: Credentials,
    networks: NetworkPool,
    /// Each with whether it has been taken, as every namespace on a network gives the same ones.
    warnings: Mutex<BTreeMap<String, bool>>,
}

impl Runner {
    /// Checks the request's limits against this host. Creates nothing.
    pub fn new(parts: RunnerParts, head: &v1::BuildHead) -> Result<Self, Failure> {
        let RunnerParts { engine, networking, notes, build, scratch, ssh } = parts;
        let (limits, warnings) = limits(&engine, head)?;
        Ok(Self {
            engine,
            build: build.short(),
            scratch,
            limits,
            credentials: Credentials { secrets: head.secrets.clone(), ssh },
            networks: NetworkPool::new(networking, notes),
            warnings: Mutex::new(warnings.into_iter().map(|warning| (warning, false)).collect()),
        })
    }

    /// Returns the exit code once the step's processes and mounts are gone, also if it is cancelled.
    pub async fn run(&self, step: Step<'_>) -> Result<i32, Failure> {
        let Step { run, layers, upper, sources, output, cancel } = step;
        if cancel.is_cancelled() {
            return Err(cancelled());
        }
        let Resolved { mounts, env, sockets } = self.credentials.resolve(run, sources, &self.scratch)?;
        let network = Box::pin(self.networks.acquire(run.network)).await?;
        for warning in network.warnings() {
            self.warnings.locked().entry(warning.clone()).or_default();
        }
        let request = StepRequest {
            build: self.build.clone(),
            scratch: self.scratch.clone(),
            layers,
            upper,
            args: run.arguments.clone(),
            env,
            workdir: PathBuf::from(&run.working_directory),
            user: run.user.clone(),
            hostname: run.hostname.clone(),
            mounts,
            network: network.namespace(),
            network_files: network.files(&run.hostname),
            limits: self.limits.clone(),
        };
        let outcome = Box::pin(self.engine.run_step(request, &output, &cancel)).await;
        self.networks.release(network);
        drop(sockets);
        outcome?.ok_or_else(cancelled)
    }

    /// The warnings for the user that no earlier call has returned.
    pub fn take_warnings(&self) -> Vec<String> {
        let mut warnings = self.warnings.locked();
        let new = warnings.iter().filter(|(_, is_taken)| !**is_taken).map(|(warning, _)| warning.clone()).collect();
        warnings.values_mut().for_each(|is_taken| *is_taken = true);
        new
    }

    /// Removes the build's network namespaces and its cgroup, after its last step.
    pub async fn close(&self) {
        let (engine, build) = (self.engine.clone(), self.build.clone());
        let cgroup = blocking(move || engine.remove_build_cgroup(&build).map_err(internal("could not remove the cgroup")));
        if let ((), Err(failure)) = tokio::join!(self.networks.close(), cgroup) {
            warn!(build = self.build, %failure, "a build has left its cgroup");
        }
    }
}

/// The limits that this host can enforce, and warnings about the others.
fn limits(engine: &Engine, head: &v1::BuildHead) -> Result<(StepLimits, Vec<String>), Failure> {
    let host = engine.host_facts();
    let (resources, warnings) = rcon_request::resources(head.resources.clone())?.checked(host).map_err(|error| error.failure())?;
    let wanted = v1::Security { ulimits: head.ulimits.clone(), shm_size_bytes: head.shm_size_bytes, ..Default::default() };
    let security = rcon_request::security(Some(wanted), |name| Ok(engine.resolve(name)?))?;
    security.check(host).map_err(|error| error.failure())?;
    Ok((StepLimits { resources, ulimits: security.limits, shm_size_bytes: security.shm_size_bytes }, warnings))
}
