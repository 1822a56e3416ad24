//! The service `Containers`: the engine for processes, the agent's networking for endpoints.

use std::sync::Arc;

use rcon_engine::{
    AttachRequest, ContainerRecord, CreateRequest, Engine, EngineError, ExecRequest, ListFilter, LogQuery, StopRequest, StreamKind,
};
use rcon_proto::{
    mounts,
    v1::{self, stream_up::Up},
};
use rcon_rpc::{
    failure_to_status,
    tonic::{self, Request, Response, Status, Streaming},
    v1::containers_server::Containers,
};
use rcon_types::{ContainerId, Failure, FailureKind};
use tokio_stream::{StreamExt, wrappers::ReceiverStream};

use super::streams::{self, Parting, Process};
use crate::{
    events::EventLog,
    network::{
        attachments::{NetworkMode, Notes},
        networking::{Guest, Networking},
    },
    operations::{
        confinement, life, places, ports,
        starter::{Cause, Starter},
        stats, view,
    },
};

/// Containers of this host.
pub struct ContainersService {
    engine: Engine,
    networking: Arc<Networking>,
    starter: Starter,
    events: Arc<EventLog>,
}

fn refused(error: EngineError) -> Status {
    failure_to_status(error.failure())
}

fn first_is_missing(what: &str) -> Status {
    failure_to_status(Failure::new(FailureKind::InvalidArgument, format!("the first message of {what} names the container")))
}

impl ContainersService {
    /// The service over an engine and the agent's networking.
    #[must_use]
    pub fn new(engine: Engine, networking: Arc<Networking>, starter: Starter, events: Arc<EventLog>) -> Self {
        Self { engine, networking, starter, events }
    }

    fn record(&self, container: &str) -> Result<ContainerRecord, Status> {
        let id = self.engine.resolve(container).map_err(refused)?;
        self.engine.inspect(id).map_err(refused)
    }

    fn view(&self, record: ContainerRecord) -> v1::ContainerView {
        let endpoints = self.networking.endpoints(record.id);
        let (notes, published) = (Notes::parse(&record.notes), self.networking.ports(record.id));
        let has_namespace = record.is_alive() && notes.mode == NetworkMode::Own;
        let namespace = has_namespace.then(|| self.networking.namespace(record.id));
        let of_image = record.exposed_ports.clone();
        let mut view = view::container(&self.engine, record, endpoints);
        ports::show(&mut view, &notes, &of_image, &published);
        places::show(&mut view, &notes);
        if let (Some(files), Some(namespace)) = (&mut view.files, namespace) {
            files.network_namespace = namespace.display().to_string();
        }
        view
    }
}

#[tonic::async_trait]
impl Containers for ContainersService {
    async fn create(&self, request: Request<v1::CreateContainerRequest>) -> Result<Response<v1::CreateContainerResponse>, Status> {
        let asked = request.into_inner();
        let mut notes = places::notes(&self.engine, asked.networks, asked.names).map_err(failure_to_status)?;
        self.networking.check(&mut notes.networks).await.map_err(failure_to_status)?;
        let security = confinement::security(asked.security, &self.engine).map_err(refused)?;
        (notes.publications, notes.exposed) = ports::requested(&asked.publications, &asked.exposed_ports).map_err(failure_to_status)?;
        notes.names.hostname.clone_from(&asked.hostname);
        notes.publish_all = asked.publish_all;
        places::refuse_ports(&notes).map_err(failure_to_status)?;
        places::refuse_settings(&notes, &security.sysctls).map_err(failure_to_status)?;
        let mounts = asked.mounts.into_iter().map(mounts::from_wire).collect::<Result<_, _>>();
        let mounts = mounts.map_err(|error| failure_to_status(Failure::from_error(FailureKind::InvalidArgument, &error)))?;
        let created = self
            .engine
            .create(CreateRequest {
                name: asked.name,
                image: asked.image,
                platform: super::images::platform(&asked.platform)?,
                command: asked.command,
                entrypoint: asked.entrypoint,
                env: asked.env,
                hostname: places::hostname(&self.engine, &notes, asked.hostname).map_err(failure_to_status)?,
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
                log: life::log_settings(asked.log).map_err(failure_to_status)?,
                restart: life::restart_policy(asked.restart),
                mounts,
                volumes_from: asked.volumes_from,
                resources: confinement::resources(asked.resources).map_err(refused)?,
                security,
                host_network: notes.mode == NetworkMode::Host,
                size_bytes: asked.storage_bytes,
                notes: notes.to_text(),
            })
            .await
            .map_err(refused)?;
        let answer = v1::CreateContainerResponse { id: created.id.to_string(), name: created.name.to_string(), warnings: created.warnings };
        Ok(Response::new(answer))
    }

    async fn start(&self, request: Request<v1::ContainerReference>) -> Result<Response<v1::StartContainerResponse>, Status> {
        let id = self.engine.resolve(&request.into_inner().container).map_err(refused)?;
        let warnings = self.starter.start(id, Cause::User).await.map_err(failure_to_status)?;
        Ok(Response::new(v1::StartContainerResponse { warnings }))
    }

    async fn list(&self, request: Request<v1::ListContainersRequest>) -> Result<Response<v1::ListContainersResponse>, Status> {
        let filter = if request.into_inner().all { ListFilter::All } else { ListFilter::Running };
        let containers = self.engine.list(filter).into_iter().map(|record| self.view(record)).collect();
        Ok(Response::new(v1::ListContainersResponse { containers }))
    }

    async fn inspect(&self, request: Request<v1::ContainerReference>) -> Result<Response<v1::ContainerView>, Status> {
        let record = self.record(&request.into_inner().container)?;
        Ok(Response::new(self.view(record)))
    }

    async fn stop(&self, request: Request<v1::StopContainerRequest>) -> Result<Response<v1::StopContainerResponse>, Status> {
        let asked = request.into_inner();
        let id = self.engine.resolve(&asked.container).map_err(refused)?;
        self.starter.stop(id, StopRequest { timeout_s: asked.timeout_s, signal: asked.signal }).await.map_err(failure_to_status)?;
        Ok(Response::new(v1::StopContainerResponse {}))
    }

    async fn restart(&self, request: Request<v1::StopContainerRequest>) -> Result<Response<v1::StartContainerResponse>, Status> {
        let asked = request.into_inner();
        let id = self.engine.resolve(&asked.container).map_err(refused)?;
        let asked = StopRequest { timeout_s: asked.timeout_s, signal: asked.signal };
        let warnings = self.starter.restart(id, asked).await.map_err(failure_to_status)?;
        self.events.tell_of(&self.engine.inspect(id).map_err(refused)?, "restart", None);
        Ok(Response::new(v1::StartContainerResponse { warnings }))
    }

    async fn pause(&self, request: Request<v1::ContainerReference>) -> Result<Response<v1::PauseContainerResponse>, Status> {
        let id = self.engine.resolve(&request.into_inner().container).map_err(refused)?;
        self.engine.pause(id).await.map_err(refused)?;
        Ok(Response::new(v1::PauseContainerResponse {}))
    }

    async fn unpause(&self, request: Request<v1::ContainerReference>) -> Result<Response<v1::PauseContainerResponse>, Status> {
        let id = self.engine.resolve(&request.into_inner().container).map_err(refused)?;
        self.engine.unpause(id).await.map_err(refused)?;
        Ok(Response::new(v1::PauseContainerResponse {}))
    }

    async fn rename(&self, request: Request<v1::RenameContainerRequest>) -> Result<Response<v1::RenameContainerResponse>, Status> {
        let asked = request.into_inner();
        let id = self.engine.resolve(&asked.container).map_err(refused)?;
        let warnings = self.starter.rename(id, &asked.name).await.map_err(failure_to_status)?;
        Ok(Response::new(v1::RenameContainerResponse { warnings }))
    }

    async fn update(&self, request: Request<v1::UpdateContainerRequest>) -> Result<Response<v1::UpdateContainerResponse>, Status> {
        let asked = request.into_inner();
        let id = self.engine.resolve(&asked.container).map_err(refused)?;
        let changes = confinement::resources(asked.resources).map_err(refused)?;
        let restart = asked.restart.map(|policy| life::restart_policy(Some(policy)));
        let warnings = self.engine.update(id, changes, restart).await.map_err(refused)?;
        Ok(Response::new(v1::UpdateContainerResponse { warnings }))
    }

    async fn stats(&self, request: Request<v1::StatsRequest>) -> Result<Response<v1::StatsResponse>, Status> {
        stats::usage(&self.engine, request.into_inner()).await.map(Response::new).map_err(refused)
    }

    async fn processes(&self, request: Request<v1::ProcessesRequest>) -> Result<Response<v1::ProcessesResponse>, Status> {
        stats::processes(&self.engine, request.into_inner()).await.map(Response::new).map_err(refused)
    }

    async fn kill(&self, request: Request<v1::KillContainerRequest>) -> Result<Response<v1::KillContainerResponse>, Status> {
        let asked = request.into_inner();
        let id = self.engine.resolve(&asked.container).map_err(refused)?;
        self.engine.kill(id, &asked.signal).await.map_err(refused)?;
        Ok(Response::new(v1::KillContainerResponse {}))
    }

    async fn remove(&self, request: Request<v1::RemoveContainerRequest>) -> Result<Response<v1::RemoveContainerResponse>, Status> {
        let asked = request.into_inner();
        let id = self.engine.resolve(&asked.container).map_err(refused)?;
        self.engine.remove(id, asked.force, asked.volumes).await.map_err(refused)?;
        self.starter.clear(id).await;
        Ok(Response::new(v1::RemoveContainerResponse {}))
    }

    async fn wait(&self, request: Request<v1::ContainerReference>) -> Result<Response<v1::WaitContainerResponse>, Status> {
        let asked = request.into_inner().container;
        // One that has removed itself a moment ago is known to the engine no more, and may still have its networks.
        let id = self.engine.resolve(&asked).or_else(|unknown| asked.parse().map_err(|_| refused(unknown)))?;
        let exit = self.starter.wait(id).await.map_err(failure_to_status)?;
        Ok(Response::new(v1::WaitContainerResponse { exit_code: exit.code, error: exit.error }))
    }

    type LogsStream = std::pin::Pin<Box<dyn tokio_stream::Stream<Item = Result<v1::LogChunk, Status>> + Send>>;

    async fn logs(&self, request: Request<v1::LogsRequest>) -> Result<Response<Self::LogsStream>, Status> {
        let asked = request.into_inner();
        let record = self.record(&asked.container)?;
        let id = record.id;
        let details = if asked.details { life::log_details(&record) } else { String::new() };
        let query = LogQuery { follow: asked.follow, tail: asked.tail, since_ms: asked.since_ms, until_ms: asked.until_ms };
        let log = self.engine.logs(id, query).await.map_err(refused)?;
        let chunks = ReceiverStream::new(log.entries).map(move |entry| {
            let entry = entry.map_err(refused)?;
            let stream = if entry.stream == StreamKind::Stderr { 2 } else { 1 };
            Ok(v1::LogChunk { stream, data: entry.data, time_ns: entry.time_ns, details: details.clone() })
        });
        Ok(Response::new(Box::pin(chunks)))
    }

    type AttachStream = streams::Output;

    async fn attach(&self, request: Request<Streaming<v1::StreamUp>>) -> Result<Response<Self::AttachStream>, Status> {
        let mut client = request.into_inner();
        let Some(v1::StreamUp { up: Some(Up::Attach(head)) }) = client.message().await? else {
            return Err(first_is_missing("an attachment"));
        };
        let id = self.engine.resolve(&head.container).map_err(refused)?;
        let asked = AttachRequest { stdin: head.stdin, size: head.size.map(streams::window), patient: head.patient };
        let session = self.engine.attach(id, asked).await.map_err(refused)?;
        let (events, record) = (self.events.clone(), self.engine.inspect(id).map_err(refused)?);
        events.tell_of(&record, "attach", None);
        let told = move |parting| {
            if parting == Parting::Left {
                events.tell_of(&record, "detach", None);
            }
        };
        Ok(Response::new(streams::join(session, Process::First(self.engine.clone(), id), client, told)))
    }

    type ExecStream = streams::Output;

    async fn exec(&self, request: Request<Streaming<v1::StreamUp>>) -> Result<Response<Self::ExecStream>, Status> {
        let mut client = request.into_inner();
        let Some(v1::StreamUp { up: Some(Up::Exec(head)) }) = client.message().await? else {
            return Err(first_is_missing("an exec"));
        };
        let id = self.engine.resolve(&head.container).map_err(refused)?;
        let asked = ExecRequest {
            command: head.command,
            env: head.env,
            user: head.user,
            workdir: head.workdir,
            tty: head.tty,
            privileged: head.privileged,
            stdin: head.stdin,
            size: head.size.map(streams::window),
        };
        let command = asked.command.join(" ");
        let session = self.engine.exec(id, asked).await.map_err(refused)?;
        let (events, record) = (self.events.clone(), self.engine.inspect(id).map_err(refused)?);
        for action in ["exec_create", "exec_start"] {
            events.tell_of(&record, format!("{action}: {command}"), None);
        }
        let told = move |parting| match parting {
            Parting::Exited(code) => events.tell_of(&record, "exec_die", Some(("exitCode", code.to_string()))),
            Parting::Left => events.tell_of(&record, "exec_detach", None),
        };
        Ok(Response::new(streams::join(session, Process::Exec, client, told)))
    }

    async fn network_connect(&self, request: Request<v1::NetworkConnectRequest>) -> Result<Response<v1::NetworkConnectResponse>, Status> {
        let asked = request.into_inner();
        let id = self.engine.resolve(&asked.container).map_err(refused)?;
        let mut wanted = places::one(asked.attachment).map_err(failure_to_status)?;
        // The end of its run waits until it has joined, and takes that down, too.
        let _turn = self.networking.turns.take(id).await;
        let record = self.engine.inspect(id).map_err(refused)?;
        let mut notes = Notes::parse(&record.notes);
        places::refuse_shared(&record, &notes).map_err(failure_to_status)?;
        let mut answer = v1::NetworkConnectResponse::default();
        if record.is_alive() {
            let guest = Guest { id, name: &record.name, hostname: &record.hostname, names: &notes.names };
            wanted.reach = Some(self.networking.reach(&wanted.network).await.map_err(failure_to_status)?);
            let joined = self.networking.connect(guest, &wanted).await.map_err(failure_to_status)?;
            (answer.endpoint, answer.warnings) = (Some(joined.endpoint), joined.warnings);
            self.engine.set_network_files(id, self.networking.files(guest).await).await.map_err(refused)?;
        } else {
            self.networking.check(std::slice::from_mut(&mut wanted)).await.map_err(failure_to_status)?;
        }
        notes.networks.retain(|network| network.network != wanted.network);
        notes.networks.push(wanted);
        self.keep(record.id, &notes).await?;
        Ok(Response::new(answer))
    }

    async fn network_disconnect(
        &self,
        request: Request<v1::NetworkDisconnectRequest>,
    ) -> Result<Response<v1::NetworkDisconnectResponse>, Status> {
        let asked = request.into_inner();
        let id = self.engine.resolve(&asked.container).map_err(refused)?;
        // A start or an end that is under way has its say about all of the container's networks first.
        let _turn = self.networking.turns.take(id).await;
        let record = self.engine.inspect(id).map_err(refused)?;
        let left = self.networking.disconnect(record.id, &asked.network).await.map_err(failure_to_status)?;
        let mut notes = Notes::parse(&record.notes);
        let before = notes.networks.len();
        notes.networks.retain(|network| network.network != asked.network && Some(&network.network) != left.as_ref());
        if left.is_none() && notes.networks.len() == before {
            let message = format!("container `{}` is not on network `{}`", record.name, asked.network);
            return Err(failure_to_status(Failure::new(FailureKind::NotFound, message).hint("`rconctl inspect` shows its networks")));
        }
        self.keep(record.id, &notes).await?;
        if left.is_some() {
            let guest = Guest { id: record.id, name: &record.name, hostname: &record.hostname, names: &notes.names };
            self.engine.set_network_files(record.id, self.networking.files(guest).await).await.map_err(refused)?;
        }
        Ok(Response::new(v1::NetworkDisconnectResponse {}))
    }
}

impl ContainersService {
    async fn keep(&self, id: ContainerId, notes: &Notes) -> Result<(), Status> {
        self.engine.set_notes(id, notes.to_text()).await.map_err(refused)
    }
}
