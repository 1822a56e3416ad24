//! The gRPC calls of the dashboard. All of them only read.

use std::{sync::Mutex, time::Duration};

use rcon_proto::v1;
use rcon_rpc::{
    Channel,
    batches::collect,
    status_to_failure,
    tonic::{Response, Status, Streaming},
    v1::{
        certificates_client::CertificatesClient, containers_client::ContainersClient, control_client::ControlClient,
        denials_client::DenialsClient, disk_usage_client::DiskUsageClient, doctor_client::DoctorClient,
        monitoring_client::MonitoringClient, services_client::ServicesClient, stacks_client::StacksClient, system_client::SystemClient,
        volumes_client::VolumesClient,
    },
};
use rcon_types::{Failure, FailureKind, MutexExt};

use crate::limits;

/// Makes a new channel to the daemon.
pub type Reconnect = Box<dyn Fn() -> Channel + Send + Sync>;

/// The daemon of the context.
pub struct Daemon {
    channel: Mutex<Channel>,
    reconnect: Reconnect,
}

impl Daemon {
    pub fn new(channel: Channel, reconnect: Reconnect) -> Self {
        Self { channel: Mutex::new(channel), reconnect }
    }

    /// Replaces the channel. One over ssh does not log in again after a failed attempt.
    pub fn reconnect(&self) {
        *self.channel.locked() = (self.reconnect)();
    }

    pub async fn info(&self) -> Result<v1::InfoResponse, Failure> {
        within(limits::ANSWER_TIMEOUT, SystemClient::new(self.channel()).info(v1::InfoRequest {})).await.map(Response::into_inner)
    }

    /// The revision of the cluster's state, confirmed by a quorum.
    pub async fn revision(&self) -> Result<u64, Failure> {
        let request = v1::GetClusterRequest { stale: false };
        Ok(within(limits::ANSWER_TIMEOUT, ControlClient::new(self.channel()).get_cluster(request)).await?.get_ref().revision)
    }

    /// The nodes as this manager knows them, also without a quorum.
    pub async fn nodes(&self) -> Result<Vec<v1::NodeView>, Failure> {
        let request = v1::StreamNodesRequest { stale: true, ..Default::default() };
        Ok(collect(ControlClient::new(self.channel()).stream_nodes(request)).await.map_err(status_to_failure)?.nodes)
    }

    pub async fn services(&self) -> Result<Vec<v1::ServiceView>, Failure> {
        let request = v1::ListServicesRequest::default();
        Ok(collect(ServicesClient::new(self.channel()).list(request)).await.map_err(status_to_failure)?.services)
    }

    pub async fn service(&self, service: &str) -> Result<v1::ServiceView, Failure> {
        let request = v1::ServiceReference { service: service.to_owned() };
        within(limits::ANSWER_TIMEOUT, ServicesClient::new(self.channel()).inspect(request)).await.map(Response::into_inner)
    }

    /// The denials to and from a service. The nodes do not know one that is on no overlay, and it has none.
    pub async fn denials(&self, service: &str) -> Result<v1::ClusterDenials, Failure> {
        let request = v1::DenialsRequest { subject: service.to_owned(), reset: false };
        match collect(DenialsClient::new(self.channel()).list(request)).await.map_err(status_to_failure) {
            Err(failure) if failure.kind == FailureKind::NotFound => Ok(v1::ClusterDenials::default()),
            listed => listed,
        }
    }

    pub async fn tasks(&self) -> Result<Vec<v1::TaskView>, Failure> {
        let request = v1::ListTasksRequest::default();
        Ok(collect(ServicesClient::new(self.channel()).list_tasks(request)).await.map_err(status_to_failure)?.tasks)
    }

    pub async fn networks(&self) -> Result<Vec<v1::Network>, Failure> {
        let request = v1::ListNetworksRequest::default();
        Ok(collect(ControlClient::new(self.channel()).stream_networks(request)).await.map_err(status_to_failure)?.networks)
    }

    pub async fn routes(&self) -> Result<Vec<v1::RouteView>, Failure> {
        Ok(collect(ServicesClient::new(self.channel()).list_routes(v1::ListRoutesRequest {})).await.map_err(status_to_failure)?.routes)
    }

    pub async fn certificates(&self) -> Result<Vec<v1::CertificateView>, Failure> {
        Ok(collect(CertificatesClient::new(self.channel()).list(v1::ListCertificatesRequest {}))
            .await
            .map_err(status_to_failure)?
            .certificates)
    }

    /// The list of problems, again whenever it changes.
    pub async fn problems(&self) -> Result<Streaming<v1::ProblemList>, Failure> {
        let request = v1::WatchProblemsRequest::default();
        ControlClient::new(self.channel()).watch_problems(request).await.map(Response::into_inner).map_err(status_to_failure)
    }

    pub async fn stack_history(&self, stack: &str) -> Result<v1::StackHistoryResponse, Failure> {
        let request = v1::StackHistoryRequest { stack: stack.to_owned() };
        collect(StacksClient::new(self.channel()).history(request)).await.map_err(status_to_failure)
    }

    pub async fn endpoints(&self, network: String) -> Result<Vec<v1::Endpoint>, Failure> {
        let request = v1::NetworkReference { network };
        Ok(collect(ControlClient::new(self.channel()).stream_network(request)).await.map_err(status_to_failure)?.endpoints)
    }

    pub async fn sample(&self, node: &str, request: v1::SampleRequest) -> Result<v1::HostSample, Failure> {
        let mut client = MonitoringClient::new(self.channel_to(node)?);
        within(limits::SAMPLE_TIMEOUT, collect(client.sample(request))).await
    }

    /// The containers of a node that belong to no service, stopped ones included.
    pub async fn standalone_containers(&self, node: &str) -> Result<Vec<v1::ContainerView>, Failure> {
        let request = v1::StreamContainersRequest { all: true, filters: vec!["is-task=false".to_owned()], limit: None };
        let mut client = ContainersClient::new(self.channel_to(node)?);
        Ok(within(limits::SAMPLE_TIMEOUT, collect(client.stream_list(request))).await?.containers)
    }

    /// The volumes of all nodes, with their sizes.
    pub async fn volumes(&self) -> Result<v1::ListVolumesResponse, Failure> {
        let request = v1::ListVolumesRequest { filters: Vec::new(), cluster: true, sizes: true, contents: false };
        let mut client = VolumesClient::new(self.channel());
        within(limits::STORAGE_TIMEOUT, collect(client.stream_list(request))).await
    }

    pub async fn disk_usage(&self, node: &str) -> Result<v1::MeasureResponse, Failure> {
        let mut client = DiskUsageClient::new(self.channel_to(node)?);
        within(limits::STORAGE_TIMEOUT, collect(client.stream_measure(v1::MeasureRequest { without_volumes: true }))).await
    }

    pub async fn events(&self, since_ms: u64) -> Result<Streaming<v1::HostEvent>, Failure> {
        let request = v1::EventsRequest { since_ms: Some(since_ms), ..Default::default() };
        SystemClient::new(self.channel()).events(request).await.map(Response::into_inner).map_err(status_to_failure)
    }

    pub async fn logs(&self, node: &str, request: v1::LogsRequest) -> Result<Streaming<v1::LogChunk>, Failure> {
        ContainersClient::new(self.channel_to(node)?).logs(request).await.map(Response::into_inner).map_err(status_to_failure)
    }

    pub async fn examine(&self, request: v1::ExamineRequest) -> Result<v1::Examination, Failure> {
        DoctorClient::new(self.channel()).examine(request).await.map(Response::into_inner).map_err(status_to_failure)
    }

    fn channel(&self) -> Channel {
        self.channel.locked().clone()
    }

    fn channel_to(&self, node: &str) -> Result<Channel, Failure> {
        self.channel().forwarded_to(node).ok_or_else(|| Failure::new(FailureKind::InvalidArgument, "malformed node id"))
    }
}

async fn within<T>(limit: Duration, call: impl Future<Output = Result<T, Status>>) -> Result<T, Failure> {
    match tokio::time::timeout(limit, Box::pin(call)).await {
        Ok(answer) => answer.map_err(status_to_failure),
        Err(_) => Err(Failure::new(FailureKind::DeadlineExceeded, format!("no answer for {} s", limit.as_secs()))),
    }
}
