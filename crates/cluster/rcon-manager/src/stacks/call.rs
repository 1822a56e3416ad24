//! A call that streams `DeployUpdate`s. Its work ends when the client goes away.

use std::sync::{Arc, Mutex};

use rcon_proto::{batches, v1};
use rcon_rpc::{
    batches::Batches,
    tonic::{Response, Status},
};
use rcon_spawn::BoxFuture;
use rcon_types::{Failure, FailureKind, MutexExt};
use tokio::{sync::mpsc, time::sleep};
use tokio_stream::wrappers::ReceiverStream;

use crate::{
    limits::{DEPLOY_HEARTBEAT, DEPLOY_QUEUE},
    shared::{Shared, refused},
};

#[derive(Clone)]
pub(super) struct Call {
    pub shared: Arc<Shared>,
    updates: mpsc::Sender<Result<v1::DeployUpdate, Status>>,
    /// Repeated in each heartbeat.
    waiting: Arc<Mutex<String>>,
}

/// Runs `work` in a task of its own, once the cluster accepts changes.
pub(super) fn respond(
    shared: Arc<Shared>,
    work: impl FnOnce(Call) -> BoxFuture<'static, Result<(), Failure>>,
) -> Response<Batches<v1::DeployUpdate>> {
    let (updates, stream) = mpsc::channel(DEPLOY_QUEUE);
    let call = Call { shared, updates, waiting: Arc::default() };
    let work = work(call.clone());
    rcon_spawn::task(async move {
        let migrated = async {
            call.shared.replica.require_migrated().await?;
            work.await
        };
        let outcome = tokio::select! {
            biased;
            () = call.updates.closed() => return,
            outcome = migrated => outcome,
            outcome = call.send_heartbeats() => outcome,
        };
        if let Err(failure) = outcome {
            let _ = call.updates.send(Err(refused(failure))).await;
        }
    });
    Response::new(Box::pin(ReceiverStream::new(stream)))
}

impl Call {
    /// Sends an update, in batches.
    pub async fn send(&self, update: v1::DeployUpdate) -> Result<(), Failure> {
        self.waiting.locked().clone_from(&update.waiting);
        for batch in batches::split(update).map_err(|error| Failure::from_error(FailureKind::Internal, &error))? {
            self.updates.send(Ok(batch)).await.map_err(|_| gone())?;
        }
        Ok(())
    }

    pub fn require_client(&self) -> Result<(), Failure> {
        if self.updates.is_closed() { Err(gone()) } else { Ok(()) }
    }

    /// Lets the client tell a long lookup, copy or wait from a lost connection.
    async fn send_heartbeats(&self) -> Result<(), Failure> {
        loop {
            sleep(DEPLOY_HEARTBEAT).await;
            let waiting = self.waiting.locked().clone();
            self.send(v1::DeployUpdate { waiting, ..Default::default() }).await?;
        }
    }
}

fn gone() -> Failure {
    Failure::new(FailureKind::Unavailable, "the client has gone")
}
