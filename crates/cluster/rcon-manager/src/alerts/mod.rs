//! The gRPC service `Alerts`, and what it shares with the leader's loops in `leader::alerts`.

use rcon_alerts::{Notification, SendError, Sender, Source, settings};
use rcon_proto::v1;
use rcon_rpc::{
    tonic::{Request, Response, Status},
    v1::{alerts_client::AlertsClient, alerts_server::AlertsHandler},
};
use rcon_state::State;
use rcon_types::{Failure, FailureKind};

use crate::{
    authorise::table,
    replica::Change,
    shared::{ManagerGate, Shared, refused, reply},
};

/// Answers while a manager is behind the gate.
#[derive(Clone)]
pub struct AlertsApi {
    pub gate: ManagerGate,
}

impl AlertsHandler for AlertsApi {
    async fn get(&self, request: Request<v1::GetAlertsRequest>) -> Result<Response<v1::AlertStatus>, Status> {
        let at = self.gate.admit(&table::GET_ALERTS, &request).await?;
        reply(at.shared.replica.read().await.map(|state| settings::status(&stored(&state))))
    }

    async fn update(&self, request: Request<v1::UpdateAlertsRequest>) -> Result<Response<v1::AlertStatus>, Status> {
        let at = self.gate.admit(&table::UPDATE_ALERTS, &request).await?;
        let asked = request.into_inner();
        let decide = |state: &State| Ok(put(state, settings::update(&stored(state), &asked)?));
        let changed = at.shared.replica.change(decide).await.map_err(refused)?;
        let status = settings::status(&stored(&at.shared.replica.state()));
        if changed.applied.is_some() {
            tracing::info!(?status, "alert settings changed");
        }
        Ok(Response::new(status))
    }

    async fn test(&self, request: Request<v1::TestAlertRequest>) -> Result<Response<v1::AlertStatus>, Status> {
        let at = self.gate.admit(&table::TEST_ALERT, &request).await?;
        let state = at.shared.replica.read().await.map_err(refused)?;
        // Real alerts leave through the leader's network. A call is forwarded at most once.
        let leader = at.shared.replica.consensus().leader().filter(|leader| *leader != at.shared.identity.node_id());
        if let Some(leader) = leader.filter(|_| at.caller.node.is_none_or(|caller| caller == at.shared.identity.node_id())) {
            let mut client = AlertsClient::new(at.shared.peers.channel(leader, &state).map_err(refused)?);
            return client.test(v1::TestAlertRequest {}).await.map(|response| Response::new(response.into_inner()));
        }
        reply(Box::pin(send_test(&at.shared, &stored(&state))).await)
    }
}

async fn send_test(shared: &Shared, used: &v1::Alerting) -> Result<v1::AlertStatus, Failure> {
    settings::require_url(used)?;
    let error = post(shared, used, &Notification::test(used.reported.len())).await.err().map(|error| error.reason);
    record(shared, |now| {
        if now.alert_url == used.alert_url {
            now.alert_error = error.clone().unwrap_or_default();
        }
    })
    .await;
    let Some(reason) = error else { return Ok(settings::status(&stored(&shared.replica.state()))) };
    let failure = Failure::new(FailureKind::FailedPrecondition, format!("{} could not send the test alert: {reason}", hostname(shared)));
    Err(failure.hint("check --alert-url and --alert-format, and that this manager can reach the receiver"))
}

pub(crate) fn stored(state: &State) -> v1::Alerting {
    state.alerting().cloned().unwrap_or_default()
}

fn put(state: &State, new: v1::Alerting) -> Option<Change> {
    (new != stored(state)).then(|| Change::new(vec![v1::op::Op::PutAlerting(new)]))
}

/// Stores the outcome of a request, unless that changes nothing.
pub(crate) async fn record(shared: &Shared, edit: impl Fn(&mut v1::Alerting) + Send + Sync) {
    let decide = |state: &State| {
        let mut new = stored(state);
        edit(&mut new);
        Ok(put(state, new))
    };
    if let Err(failure) = Box::pin(shared.replica.change(decide)).await {
        tracing::warn!(%failure, "could not store the outcome of an alert or heartbeat");
    }
}

/// A new client for each request, so that changed root certificates need no restart.
pub(crate) async fn sender() -> Result<Sender, SendError> {
    rcon_spawn::blocking(Sender::new).await.map_err(|error| SendError::new(&error.to_string()))?
}

pub(crate) async fn post(shared: &Shared, settings: &v1::Alerting, notification: &Notification) -> Result<(), SendError> {
    let time = rcon_rules::text::time_text(rcon_clock::now_ms());
    let source = Source { cluster: shared.identity.cluster_id().to_string(), manager: hostname(shared), time };
    sender().await?.post(settings, notification, &source).await
}

fn hostname(shared: &Shared) -> String {
    let state = shared.replica.state();
    state.node(shared.identity.node_id()).and_then(|node| Some(node.description.as_ref()?.hostname.clone())).unwrap_or_default()
}
