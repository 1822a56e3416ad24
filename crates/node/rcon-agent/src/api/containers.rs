//! The service `Containers`.

use rcon_proto::v1::{self, stream_up::Up};
use rcon_rpc::{
    batches,
    tonic::{Request, Streaming},
    v1::containers_server::ContainersHandler,
};

use super::wire::{Replies, Reply, incoming, missing_head, reply, reply_stream};

/// Containers of this host over gRPC.
pub struct ContainersService(pub rcon_operations::Containers);

impl ContainersHandler for ContainersService {
    async fn create(&self, request: Request<v1::CreateContainerRequest>) -> Reply<v1::CreateContainerResponse> {
        let (_, extensions, request) = request.into_parts();
        reply(self.0.create(request).await.inspect(|created| self.0.record_origin(extensions.get(), "create", Some(&created.id))))
    }

    async fn start(&self, request: Request<v1::ContainerReference>) -> Reply<v1::StartContainerResponse> {
        self.0.record_origin(request.extensions().get(), "start", Some(&request.get_ref().container));
        reply(self.0.start(&request.into_inner().container).await)
    }

    type StreamListStream = Replies<v1::ListContainersResponse>;

    async fn stream_list(&self, request: Request<v1::StreamContainersRequest>) -> Reply<Self::StreamListStream> {
        batches::respond(self.0.list(request.get_ref()))
    }

    type PruneStream = Replies<v1::PruneContainersResponse>;

    async fn prune(&self, request: Request<v1::PruneContainersRequest>) -> Reply<Self::PruneStream> {
        self.0.record_origin(request.extensions().get(), "prune", None);
        batches::respond(self.0.prune(&request.into_inner().filters).await)
    }

    async fn inspect(&self, request: Request<v1::ContainerReference>) -> Reply<v1::ContainerView> {
        reply(self.0.inspect(&request.into_inner().container))
    }

    async fn stop(&self, request: Request<v1::StopContainerRequest>) -> Reply<v1::StopContainerResponse> {
        self.0.record_origin(request.extensions().get(), "stop", Some(&request.get_ref().container));
        reply(self.0.stop(request.into_inner()).await.map(|()| v1::StopContainerResponse {}))
    }

    async fn restart(&self, request: Request<v1::StopContainerRequest>) -> Reply<v1::StartContainerResponse> {
        self.0.record_origin(request.extensions().get(), "restart", Some(&request.get_ref().container));
        reply(self.0.restart(request.into_inner()).await)
    }

    async fn pause(&self, request: Request<v1::ContainerReference>) -> Reply<v1::PauseContainerResponse> {
        self.0.record_origin(request.extensions().get(), "pause", Some(&request.get_ref().container));
        reply(self.0.pause(&request.into_inner().container).await.map(|()| v1::PauseContainerResponse {}))
    }

    async fn unpause(&self, request: Request<v1::ContainerReference>) -> Reply<v1::PauseContainerResponse> {
        self.0.record_origin(request.extensions().get(), "unpause", Some(&request.get_ref().container));
        reply(self.0.unpause(&request.into_inner().container).await.map(|()| v1::PauseContainerResponse {}))
    }

    async fn rename(&self, request: Request<v1::RenameContainerRequest>) -> Reply<v1::RenameContainerResponse> {
        self.0.record_origin(request.extensions().get(), "rename", Some(&request.get_ref().container));
        reply(self.0.rename(request.into_inner()).await)
    }

    async fn update(&self, request: Request<v1::UpdateContainerRequest>) -> Reply<v1::UpdateContainerResponse> {
        self.0.record_origin(request.extensions().get(), "update", Some(&request.get_ref().container));
        reply(self.0.update(request.into_inner()).await)
    }

    type StreamStatsStream = Replies<v1::StatsResponse>;

    async fn stream_stats(&self, request: Request<v1::StatsRequest>) -> Reply<Self::StreamStatsStream> {
        batches::respond(self.0.stats(request.into_inner()).await)
    }

    type StreamProcessesStream = Replies<v1::ProcessesResponse>;

    async fn stream_processes(&self, request: Request<v1::ProcessesRequest>) -> Reply<Self::StreamProcessesStream> {
        batches::respond(self.0.processes(request.into_inner()).await)
    }

    async fn kill(&self, request: Request<v1::KillContainerRequest>) -> Reply<v1::KillContainerResponse> {
        self.0.record_origin(request.extensions().get(), "kill", Some(&request.get_ref().container));
        reply(self.0.kill(request.into_inner()).await.map(|()| v1::KillContainerResponse {}))
    }

    async fn remove(&self, request: Request<v1::RemoveContainerRequest>) -> Reply<v1::RemoveContainerResponse> {
        self.0.record_origin(request.extensions().get(), "remove", Some(&request.get_ref().container));
        reply(self.0.remove(request.into_inner()).await.map(|()| v1::RemoveContainerResponse {}))
    }

    async fn wait(&self, request: Request<v1::ContainerReference>) -> Reply<v1::WaitContainerResponse> {
        reply(self.0.wait(&request.into_inner().container).await)
    }

    type LogsStream = Replies<v1::LogChunk>;

    async fn logs(&self, request: Request<v1::LogsRequest>) -> Reply<Self::LogsStream> {
        reply_stream(self.0.logs(request.into_inner()).await)
    }

    type AttachStream = Replies<v1::StreamDown>;

    async fn attach(&self, request: Request<Streaming<v1::StreamUp>>) -> Reply<Self::AttachStream> {
        let (_, extensions, mut client) = request.into_parts();
        let Some(v1::StreamUp { up: Some(Up::Attach(head)) }) = client.message().await? else {
            return Err(missing_head("the first message of an attach request must name the container"));
        };
        self.0.record_origin(extensions.get(), "attach", Some(&head.container));
        reply_stream(self.0.attach(head, incoming(client)).await)
    }

    type ExecStream = Replies<v1::StreamDown>;

    async fn exec(&self, request: Request<Streaming<v1::StreamUp>>) -> Reply<Self::ExecStream> {
        let (_, extensions, mut client) = request.into_parts();
        let Some(v1::StreamUp { up: Some(Up::Exec(head)) }) = client.message().await? else {
            return Err(missing_head("the first message of an exec must name the container"));
        };
        self.0.record_origin(extensions.get(), &format!("exec {}", head.command.join(" ")), Some(&head.container));
        reply_stream(self.0.exec(head, incoming(client)).await)
    }

    async fn network_connect(&self, request: Request<v1::NetworkConnectRequest>) -> Reply<v1::NetworkConnectResponse> {
        self.0.record_origin(request.extensions().get(), "connect", Some(&request.get_ref().container));
        reply(self.0.connect(request.into_inner()).await)
    }

    async fn network_disconnect(&self, request: Request<v1::NetworkDisconnectRequest>) -> Reply<v1::NetworkDisconnectResponse> {
        self.0.record_origin(request.extensions().get(), "disconnect", Some(&request.get_ref().container));
        reply(self.0.disconnect(request.into_inner()).await.map(|()| v1::NetworkDisconnectResponse {}))
    }
}
