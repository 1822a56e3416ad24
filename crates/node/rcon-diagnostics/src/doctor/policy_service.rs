//! Network policy in what this node serves: `Diagnosis` with the lists of containers added, and `DenialTally`.

use std::sync::{Arc, OnceLock};

use futures::stream::BoxStream;
use rcon_proto::v1;
use rcon_rpc::{
    Caller,
    batches::{self, Batches},
    caller, failure_to_status,
    tonic::{Request, Response, Status},
    v1::{denial_tally_server::DenialTallyHandler, diagnosis_server::DiagnosisHandler},
};
use rcon_types::{Failure, FailureKind};

use super::{
    policy_facts::PolicyParts,
    service::{self, DiagnosisParts},
    visible::Asker,
};
use crate::denials::Collector;

type Reply<T> = Result<Response<T>, Status>;
type Arrivals = BoxStream<'static, Result<v1::Heard, Status>>;

/// What this node tells of its networks. It answers once the agent has given it the parts.
#[derive(Clone, Default)]
pub struct DiagnosisService {
    /// Checks the caller of every `Diagnosis` call before anything is added here.
    base: service::DiagnosisService,
    parts: Arc<OnceLock<PolicyParts>>,
}

impl DiagnosisService {
    /// Starts answering, without facts of network policy or denials. Only the first call has an effect.
    pub fn fill(&self, parts: DiagnosisParts) {
        self.base.fill(parts);
    }

    /// Starts answering, also with facts of network policy and denials. Only the first call has an effect.
    pub fn fill_with_policy(&self, parts: DiagnosisParts, denials: Arc<Collector>) {
        let (net, networking, members) = (parts.net.clone(), parts.networking.clone(), parts.members.clone());
        // There is one agent in a process.
        let _ = self.parts.set(PolicyParts { net, networking, members, denials });
        self.fill(parts);
    }

    fn parts(&self) -> Result<&PolicyParts, Status> {
        self.parts.get().ok_or_else(|| failure_to_status(Failure::new(FailureKind::Unavailable, "this node is starting")))
    }
}

impl DenialTallyHandler for DiagnosisService {
    type ReadStream = Batches<v1::NodeDenials>;

    async fn read(&self, request: Request<v1::DenialsRequest>) -> Reply<Self::ReadStream> {
        let PolicyParts { networking, members, denials, .. } = self.parts()?;
        let set = networking.ledger.current();
        let asker = match caller(&request)? {
            Caller::Local => Asker::Administrator,
            Caller::Node(_) => Asker::of(&members.admit(&request).await?, &set),
        };
        let (asked, restricted) = (request.into_inner(), asker != Asker::Administrator);
        if asked.reset && restricted {
            return Err(failure_to_status(Failure::new(FailureKind::PermissionDenied, "only managers may reset this node's denials")));
        }
        let read = denials.read(&asked, move |network: &[u8]| asker.sees(network, &set)).await;
        batches::respond(read.map(|read| v1::NodeDenials { restricted, ..read }))
    }
}

impl DiagnosisHandler for DiagnosisService {
    async fn look(&self, request: Request<v1::LookRequest>) -> Reply<v1::NodeFacts> {
        let asked = request.get_ref().clone();
        let mut response = self.base.look(request).await?;
        if let Some(parts) = self.parts.get() {
            response.get_mut().policy = parts.facts(&asked).await;
        }
        Ok(response)
    }

    type HearStream = Arrivals;

    async fn hear(&self, request: Request<v1::HearRequest>) -> Reply<Self::HearStream> {
        self.base.hear(request).await
    }

    async fn find(&self, request: Request<v1::FindRequest>) -> Reply<v1::FindResponse> {
        self.base.find(request).await
    }

    async fn send(&self, request: Request<v1::SendRequest>) -> Reply<v1::SendResponse> {
        self.base.send(request).await
    }

    async fn reach(&self, request: Request<v1::ReachRequest>) -> Reply<v1::ReachResponse> {
        self.base.reach(request).await
    }

    async fn call_back(&self, request: Request<v1::CallBackRequest>) -> Reply<v1::ReachResponse> {
        self.base.call_back(request).await
    }

    async fn probe_mesh(&self, request: Request<v1::ProbeMeshRequest>) -> Reply<v1::MeshFacts> {
        self.base.probe_mesh(request).await
    }

    async fn paths(&self, request: Request<v1::PathsRequest>) -> Reply<v1::HostPaths> {
        self.base.paths(request).await
    }

    async fn check_relay(&self, request: Request<v1::CheckRelayRequest>) -> Reply<v1::CheckRelayResponse> {
        self.base.check_relay(request).await
    }
}
