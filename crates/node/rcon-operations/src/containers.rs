//! The life cycle of containers: the engine for processes, the agent's networking for endpoints.

mod connect;
mod details;
mod exec_table;
mod execs;
mod files;
mod hooks;
mod io;
mod list;
pub(super) mod origin;
mod port_forward;
pub(crate) mod tasks;
mod withdraw;

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use rcon_compat::container::api::CreateOptions;
use rcon_engine::{CreateRequest, Engine, StopRequest, WaitCondition};
use rcon_membership::{service_volumes::ServiceVolumes, volume_inventory::VolumeInventory};
use rcon_networking::{attachments::NetworkMode, networking::Networking, stored_policy::StoredPolicy};
use rcon_proto::{mounts, policy, v1};
use rcon_session::{events::EventLog, withdrawals::Withdrawals};
use rcon_types::{ContainerId, Failure, FailureKind, Mount, MountSource, TaskId};
use tokio::sync::Semaphore;

use self::exec_table::ExecTable;
use super::{
    life, places, ports,
    starter::{Cause, Starter},
};
use crate::limits::STOP_DRAIN;

/// Containers of this host. A container is named by its name, its id, or an unambiguous start of its id.
#[derive(Clone)]
pub struct Containers {
    engine: Engine,
    networking: Arc<Networking>,
    starter: Starter,
    events: Arc<EventLog>,
    execs: Arc<Mutex<ExecTable>>,
    forwards: Arc<Semaphore>,
    inventory: VolumeInventory,
    service_volumes: ServiceVolumes,
    withdrawals: Withdrawals,
    /// Whether operations take full ids only.
    ids_only: bool,
}

impl Containers {
    /// The operations on the containers of `engine`.
    #[expect(clippy::too_many_arguments, reason = "each is a field, and of a type of its own")]
    pub fn new(
        engine: Engine,
        networking: Arc<Networking>,
        starter: Starter,
        events: Arc<EventLog>,
        inventory: VolumeInventory,
        service_volumes: ServiceVolumes,
        withdrawals: Withdrawals,
    ) -> Self {
        let forwards = Arc::new(Semaphore::new(port_forward::CONNECTIONS));
        Self {
            engine,
            networking,
            starter,
            events,
            execs: Arc::default(),
            forwards,
            inventory,
            service_volumes,
            withdrawals,
            ids_only: false,
        }
    }

    /// The same containers for a front end that has resolved its client's reference. Operations then take full ids only, so the id of a
    /// container that has been removed in the meantime is not taken for the name of another.
    #[must_use]
    pub fn addressed_by_id(self) -> Self {
        Self { ids_only: true, ..self }
    }

    /// The id of the container that a name or the start of an id refers to.
    pub fn resolve(&self, container: &str) -> Result<ContainerId, Failure> {
        Ok(self.engine.resolve(container)?)
    }

    /// The container that an operation is for.
    fn target(&self, container: &str) -> Result<ContainerId, Failure> {
        let id = self.resolve(container)?;
        if self.ids_only && container.parse() != Ok(id) {
            return Err(rcon_engine::EngineError::Unknown(container.to_owned()).into());
        }
        Ok(id)
    }

    /// Creates a container from an image that this host has.
    pub async fn create(&self, asked: v1::CreateContainerRequest) -> Result<v1::CreateContainerResponse, Failure> {
        self.create_with(asked, CreateOptions::default()).await
    }

    /// [`Containers::create`] with what only the Docker Engine API can express.
    pub async fn create_with(
        &self,
        mut asked: v1::CreateContainerRequest,
        options: CreateOptions,
    ) -> Result<v1::CreateContainerResponse, Failure> {
        if asked.labels.keys().any(|key| policy::labels::is_reserved(key)) {
            asked.policy = policy::normalise(asked.policy)?;
            policy::labels::take(&mut asked.labels, &mut asked.policy)?;
        }
        let is_named = |mount: &v1::Mount| matches!(&mount.source, Some(v1::mount::Source::Volume(volume)) if !volume.name.is_empty());
        let has_named_volumes = asked.mounts.iter().any(is_named);
        let warnings = Box::pin(self.service_volumes.check_mounts(&asked.mounts)).await?;
        let mut created = Box::pin(self.create_for(None, asked, options)).await?;
        if has_named_volumes {
            self.inventory.publish().await;
        }
        created.warnings.extend(warnings);
        Ok(created)
    }

    async fn create_for(
        &self,
        task: Option<TaskId>,
        asked: v1::CreateContainerRequest,
        options: CreateOptions,
    ) -> Result<v1::CreateContainerResponse, Failure> {
        let mut notes = places::notes(&self.engine, asked.networks, asked.names)?;
        notes.networks.iter_mut().for_each(|network| network.ignores_foreign_options = options.ignores_foreign_options);
        notes.policy = StoredPolicy::requested(asked.policy)?;
        match task {
            Some(_) => notes.networks.iter_mut().for_each(tasks::set_reach),
            None => self.networking.check(&mut notes.networks).await?,
        }
        self.networking.check_new_policy(&notes)?;
        let security = rcon_request::security(asked.security, |name| self.resolve(name))?;
        let omitted = if options.omits_namespace_warnings { security.warnings() } else { Vec::new() };
        (notes.publications, notes.exposed) = ports::requested(&asked.publications, &asked.exposed_ports)?;
        notes.names.hostname.clone_from(&asked.hostname);
        notes.names.domainname.clone_from(&asked.domainname);
        (notes.publish_all, notes.firewalled) = (asked.publish_all, true);
        notes.declared_options = asked.declared_options;
        places::refuse_ports(&notes)?;
        places::refuse_settings(&notes, &security.sysctls)?;
        let mounts = asked.mounts.into_iter().map(mounts::from_wire).collect::<Result<Vec<_>, _>>();
        let mounts = mounts.map_err(|error| Failure::from_error(FailureKind::InvalidArgument, &error))?;
        let warning = |mut mount: Mount| {
            // Some sources follow the host by default.
            if let MountSource::Bind(bind) = &mut mount.source {
                bind.propagation = self.engine.propagation(bind, false);
            }
            mount.propagation_warning()
        };
        let mut warnings: Vec<String> = mounts.iter().cloned().filter_map(warning).collect();
        let created = self
            .engine
            .create(CreateRequest {
                task,
                name: asked.name,
                image: asked.image,
                platform: super::images::platform(&asked.platform)?,
                command: asked.command,
                entrypoint: asked.entrypoint,
                entrypoint_arguments: options.entrypoint_arguments,
                hostname_from_id: options.hostname_from_id,
                declared_volumes: options.declared_volumes,
                env: asked.env,
                hostname: if security.uts_host { asked.hostname } else { places::hostname(&self.engine, &notes, asked.hostname)? },
                domainname: asked.domainname,
                user: asked.user,
                workdir: asked.workdir,
                labels: asked.labels,
                tty: asked.tty,
                open_stdin: asked.open_stdin,
                stdin_once: asked.stdin_once,
                auto_remove: asked.auto_remove,
                stop_signal: asked.stop_signal,
                stop_timeout_s: asked.stop_timeout_s,
                init: asked.init,
                health: life::health_request(asked.health),
                log: life::log_settings(asked.log).await?,
                restart: life::restart_policy(asked.restart),
                mounts,
                volumes_from: asked.volumes_from,
                resources: rcon_request::resources(asked.resources)?,
                security,
                host_network: notes.mode == NetworkMode::Host,
                size_bytes: asked.storage_bytes,
                notes: notes.to_text(),
            })
            .await?;
        warnings.extend(created.warnings.into_iter().filter(|warning| !omitted.contains(warning)).chain(places::ignored_names(&notes)));
        Ok(v1::CreateContainerResponse { id: created.id.to_string(), name: created.name.to_string(), warnings })
    }

    /// Connects a container to its networks and starts it. One that is running already is left alone.
    pub async fn start(&self, container: &str) -> Result<v1::StartContainerResponse, Failure> {
        let id = self.target(container)?;
        if id.task().is_some() && self.engine.inspect(id)?.is_alive() {
            return Ok(v1::StartContainerResponse::default());
        }
        self.refuse_task(id, "start", "--force")?;
        let started = self.starter.start(id, Cause::User).await;
        Ok(v1::StartContainerResponse { warnings: started.inspect_err(|_| self.engine.drop_pending_attachments(id))? })
    }

    /// Sends the stop signal, and SIGKILL after the timeout.
    pub async fn stop(&self, asked: v1::StopContainerRequest) -> Result<(), Failure> {
        let (id, starter) = (self.target(&asked.container)?, self.starter.clone());
        let request = StopRequest { timeout_s: asked.timeout_s, signal: asked.signal };
        let drain = if request.timeout_s == Some(0) { Duration::ZERO } else { STOP_DRAIN };
        self.after_withdrawal(id, drain, async move { starter.stop(id, request).await }).await
    }

    /// Stops a container if it is running, and starts it.
    pub async fn restart(&self, asked: v1::StopContainerRequest) -> Result<v1::StartContainerResponse, Failure> {
        let id = self.target(&asked.container)?;
        self.refuse_task(id, "restart", "--force")?;
        let warnings = self.starter.restart(id, StopRequest { timeout_s: asked.timeout_s, signal: asked.signal }).await?;
        self.events.tell_of(&self.engine.inspect(id)?, "restart", None);
        Ok(v1::StartContainerResponse { warnings })
    }

    /// Freezes all processes of a container.
    pub async fn pause(&self, container: &str) -> Result<(), Failure> {
        Ok(self.engine.pause(self.target(container)?).await?)
    }

    /// Resumes a paused container.
    pub async fn unpause(&self, container: &str) -> Result<(), Failure> {
        Ok(self.engine.unpause(self.target(container)?).await?)
    }

    /// Renames a container, in the DNS of its networks too.
    pub async fn rename(&self, asked: v1::RenameContainerRequest) -> Result<v1::RenameContainerResponse, Failure> {
        let id = self.target(&asked.container)?;
        self.refuse_task(id, "rename", "--hostname NAME")?;
        Ok(v1::RenameContainerResponse { warnings: self.starter.rename(id, &asked.name).await? })
    }

    /// Changes resource limits and the restart policy.
    pub async fn update(&self, asked: v1::UpdateContainerRequest) -> Result<v1::UpdateContainerResponse, Failure> {
        let id = self.target(&asked.container)?;
        if asked.restart.is_some() {
            self.refuse_task(id, "change the restart policy of", "--restart-condition CONDITION")?;
        }
        let changes = rcon_request::resources(asked.resources)?;
        let restart = asked.restart.map(|policy| life::restart_policy(Some(policy)));
        Ok(v1::UpdateContainerResponse { warnings: self.engine.update(id, changes, restart).await? })
    }

    /// Sends a signal to the container's main process.
    pub async fn kill(&self, asked: v1::KillContainerRequest) -> Result<(), Failure> {
        let id = self.target(&asked.container)?;
        let Some(grace) = self.withdrawal_after_signal(id, &asked.signal) else { return self.starter.kill(id, &asked.signal).await };
        let this = self.clone();
        let kill = async move {
            this.starter.kill(id, &asked.signal).await?;
            this.keep_withdrawn(id, grace);
            Ok(())
        };
        self.after_withdrawal(id, Duration::ZERO, kill).await
    }

    /// Removes a container and releases its addresses.
    pub async fn remove(&self, asked: v1::RemoveContainerRequest) -> Result<(), Failure> {
        let id = self.target(&asked.container)?;
        if asked.force {
            let engine = self.engine.clone();
            self.after_withdrawal(id, Duration::ZERO, async move { Ok(engine.remove(id, true, asked.volumes).await?) }).await?;
        } else {
            self.engine.remove(id, false, asked.volumes).await?;
        }
        self.starter.clear(id).await;
        Ok(())
    }

    /// Returns once the container has exited and its addresses and ports are free.
    pub async fn wait(&self, container: &str) -> Result<v1::WaitContainerResponse, Failure> {
        // One that has removed itself a moment ago is known to the engine no more, and may still have its networks.
        let id = self.target(container).or_else(|unknown| container.parse().map_err(|_| unknown))?;
        let exit = self.starter.wait(id).await?;
        Ok(v1::WaitContainerResponse { exit_code: exit.code, error: exit.error })
    }

    /// Registers a waiter, which misses nothing that happens after this call. When it completes, the addresses and ports of a container
    /// that is not running are free. A container that never ran has the exit code 0.
    pub fn wait_for(
        &self,
        container: &str,
        condition: WaitCondition,
    ) -> Result<impl Future<Output = v1::WaitContainerResponse> + use<>, Failure> {
        let id = self.target(container)?;
        let (waiter, starter) = (self.engine.wait_for(id, condition)?, self.starter.clone());
        Ok(async move {
            let exit = waiter.await;
            starter.clear_for_a_client(id).await;
            exit.map(|exit| v1::WaitContainerResponse { exit_code: exit.code, error: exit.error }).unwrap_or_default()
        })
    }
}
