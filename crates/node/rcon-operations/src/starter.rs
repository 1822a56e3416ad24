//! Starting containers on their networks, and taking those down when they have ended.
//!
//! Both happen for each run anew: a container that is started again may find other addresses, and none of the run before. Whoever touches a
//! container's networks has its turn first ([`rcon_networking::turns`]), so that the end of one run never takes the networks of the next.

use std::sync::Arc;

use rcon_engine::{ContainerRecord, Engine, Exit, StopRequest};
use rcon_networking::{
    attachments::{NetworkMode, Notes},
    fences::Fences,
    limits,
    links::{self, Linked},
    local::BRIDGE,
    networking::{Guest, Networking, SetUp},
};
use rcon_spawn::BoxFuture;
use rcon_types::{ContainerId, Failure, FailureKind, Publication, failure::Reason};
use tokio::time::timeout;

/// Who wants a container to run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// Somebody who waits for the answer.
    User,
    /// Its restart policy.
    Policy,
}

/// Starts containers.
#[derive(Clone)]
pub struct Starter {
    engine: Engine,
    networking: Arc<Networking>,
    fences: Arc<Fences>,
}

impl Starter {
    /// Over an engine and the agent's networking.
    #[must_use]
    pub fn new(engine: Engine, networking: Arc<Networking>, fences: Arc<Fences>) -> Self {
        Self { engine, networking, fences }
    }

    /// Makes the container's namespace and endpoints, then starts it; takes both down again where that fails. Returns what the user should
    /// know. One that runs already is left alone.
    ///
    /// # Errors
    /// When a network cannot be joined, or the container cannot be started.
    pub fn start(&self, id: ContainerId, cause: Cause) -> BoxFuture<'_, Result<Vec<String>, Failure>> {
        Box::pin(async move {
            let _turn = self.networking.turns.take(id).await;
            let record = self.engine.inspect(id)?;
            if record.is_alive() {
                // As Docker: asking for what is so already is no error.
                return Ok(Vec::new());
            }
            let SetUp { namespace, files, warnings } = self.set_up(&record).await?;
            let _starting = match Box::pin(self.fences.before_start(&record)).await {
                Ok(starting) => starting,
                Err(failure) => {
                    self.networking.tear_down(id).await;
                    return Err(failure);
                }
            };
            let started = match cause {
                Cause::User => self.engine.start(id, namespace, files).await,
                Cause::Policy => self.engine.start_again(id, namespace, files).await,
            };
            if started.is_err() && !self.is_alive(id) {
                self.networking.tear_down(id).await;
            }
            if started.is_ok() {
                super::linked::update_hosts_files(&self.engine, &self.networking, id).await;
            }
            Ok(started.map(|()| warnings)?)
        })
    }

    /// The container's networks, or the way into those of the host or of another container.
    async fn set_up(&self, record: &ContainerRecord) -> Result<SetUp, Failure> {
        let notes = Notes::parse(&record.notes);
        self.networking.check_policy(record.id, &notes)?;
        let guest = Guest::of(record, &notes);
        match notes.mode {
            NetworkMode::Own => {
                let users = self.engine.user_namespace(record.id)?;
                let publications = notes.to_publish(&record.exposed_ports);
                let env = self.link_environment(record, &notes)?;
                self.free_ports(record.id, &publications).await;
                let mut set_up = self.networking.set_up(guest, &notes.networks, &publications, users).await?;
                set_up.files.env = env;
                Ok(set_up)
            }
            NetworkMode::Host => {
                let mut set_up = self.networking.in_host(guest).await;
                if notes.publish_all || !notes.publications.is_empty() {
                    set_up.warnings.push("published ports are discarded when using host network mode".to_owned());
                }
                Ok(set_up)
            }
            NetworkMode::Container(owner) => {
                let owner = self.engine.inspect(owner)?;
                if !owner.is_alive() {
                    let message = format!("container `{}` uses the network of `{}`, which is not running", record.name, owner.name);
                    return Err(
                        Failure::new(FailureKind::FailedPrecondition, message).hint(format!("`rconctl start {}` first", owner.name))
                    );
                }
                if !self.engine.have_same_users(owner.id, record.id)? {
                    let message = format!(
                        "container `{}` cannot use the network of `{}`, which is in a different user namespace",
                        record.name, owner.name
                    );
                    return Err(Failure::new(FailureKind::FailedPrecondition, message).hint("give both the same --userns"));
                }
                let notes = Notes::parse(&owner.notes);
                Ok(self.networking.beside(Guest::of(&owner, &notes)).await)
            }
        }
    }

    /// What the containers that it links to have for it; on the default network, as in Docker. On others the names are enough.
    fn link_environment(&self, record: &ContainerRecord, notes: &Notes) -> Result<Vec<String>, Failure> {
        if notes.networks.iter().all(|requested| requested.network != BRIDGE) {
            return Ok(Vec::new());
        }
        let mut env = Vec::new();
        for link in &notes.names.links {
            // One that was removed is no link any more.
            let Some(Ok(other)) = link.container.map(|id| self.engine.inspect(id)) else { continue };
            let Some(address) = self.networking.default_address(other.id).filter(|_| other.is_alive()) else {
                if other.is_alive() {
                    // They meet elsewhere, if at all.
                    continue;
                }
                let message = format!("container `{}` links to `{}`, which is not running", record.name, other.name);
                let failure = Failure::new(FailureKind::FailedPrecondition, message).reason(Reason::LinkNotRunning);
                return Err(failure.hint(format!("`rconctl start {}` first", other.name)));
            };
            let ports = Notes::parse(&other.notes).exposed(&other.exposed_ports);
            env.extend(links::environment(&record.name, Linked { alias: &link.alias, address, ports: &ports, env: &other.env }));
        }
        Ok(env)
    }

    /// A container that has ended a moment ago has its ports until somebody comes to clear up.
    async fn free_ports(&self, id: ContainerId, publications: &[Publication]) {
        for other in self.networking.in_the_way(id, publications) {
            if !self.is_alive(other) {
                self.clear(other).await;
            }
        }
    }

    /// Stops a container; its names and ports are gone when this returns.
    ///
    /// # Errors
    /// When the engine cannot stop it.
    pub fn stop(&self, id: ContainerId, request: StopRequest) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            self.engine.stop(id, request).await?;
            self.clear_for_a_client(id).await;
            Ok(())
        })
    }

    /// Sends a signal. After SIGKILL the container has ended, and its names and ports are gone, when this returns.
    ///
    /// # Errors
    /// When it does not run, or the signal is unknown.
    pub fn kill<'a>(&'a self, id: ContainerId, signal: &'a str) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            self.engine.kill(id, signal).await?;
            if !self.is_alive(id) {
                self.clear_for_a_client(id).await;
            }
            Ok(())
        })
    }

    /// Waits for the end of a container; its names, addresses and ports are free when this returns, also where it has removed itself before.
    ///
    /// # Errors
    /// When there is no such container.
    pub fn wait(&self, id: ContainerId) -> BoxFuture<'_, Result<Exit, Failure>> {
        Box::pin(async move {
            let exit = self.engine.wait(id).await;
            self.clear_for_a_client(id).await;
            Ok(exit?)
        })
    }

    /// Stops a container that runs, and starts it.
    ///
    /// # Errors
    /// When one of both fails.
    pub fn restart(&self, id: ContainerId, request: StopRequest) -> BoxFuture<'_, Result<Vec<String>, Failure>> {
        Box::pin(async move {
            self.engine.stop_to_restart(id, request).await?;
            let started = self.start(id, Cause::User).await;
            if started.is_err() && !self.is_alive(id) {
                // The answer is given: nobody is to go on trying. It may be gone already.
                let _ = self.engine.stop(id, StopRequest::default()).await;
            }
            started
        })
    }

    /// Gives a container another name, by which others find it from now on. Returns what the user should know.
    ///
    /// # Errors
    /// When the name is none, or taken on this host or on one of its networks; it has the old one then.
    pub fn rename<'a>(&'a self, id: ContainerId, name: &'a str) -> BoxFuture<'a, Result<Vec<String>, Failure>> {
        Box::pin(async move {
            let _turn = self.networking.turns.take(id).await;
            let before = self.engine.inspect(id)?.name.clone();
            self.engine.rename(id, name).await?;
            let renamed = self.networking.rename(id, &self.engine.inspect(id)?.name).await;
            if renamed.is_err() {
                self.engine.rename(id, before.as_str()).await?;
            }
            renamed
        })
    }

    /// Takes the networks of a container down unless it runs.
    pub fn clear(&self, id: ContainerId) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let _turn = self.networking.turns.take(id).await;
            if !self.is_alive(id) {
                self.networking.tear_down(id).await;
            }
        })
    }

    /// [`Self::clear`] for somebody who waits for an answer: returns after `limits::FORGOTTEN` at the latest.
    pub(crate) fn clear_for_a_client(&self, id: ContainerId) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let starter = self.clone();
            // What takes longer is the giving back of leases to managers that do not answer, which goes on by itself.
            let _ = timeout(limits::FORGOTTEN, rcon_spawn::task(async move { starter.clear(id).await })).await;
        })
    }

    fn is_alive(&self, id: ContainerId) -> bool {
        self.engine.inspect(id).is_ok_and(|record| record.is_alive())
    }
}
