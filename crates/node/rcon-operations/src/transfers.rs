//! Pulls and pushes as a client sees them: news while they run, then their outcome.

use rcon_image::{Credentials, ImageError, PartStep, Progress, Update};
use rcon_proto::v1::{self, transfer_update};
use tokio::sync::mpsc;
use tokio_stream::{StreamExt, wrappers::ReceiverStream};
use tokio_util::task::AbortOnDropHandle;

use super::Messages;

/// News that may wait for a slow client; what waits longest are counts of bytes, which are dropped.
const UPDATES: usize = 64;

/// Runs a transfer for as long as the client listens. What an abandoned one has brought stays for the next.
pub fn run<F>(transfer: impl FnOnce(Progress) -> F) -> Messages<v1::TransferUpdate>
where
    F: Future<Output = Result<v1::TransferDone, ImageError>> + Send + 'static,
{
    let (listener, mut news) = mpsc::channel(UPDATES);
    let (sender, updates) = mpsc::channel(UPDATES);
    let transfer = transfer(Progress::to(listener));
    let told = sender.clone();
    let task = AbortOnDropHandle::new(rcon_spawn::task(async move {
        let telling = async move {
            while let Some(update) = news.recv().await {
                // A client that has gone ends this task.
                let _ = told.send(Ok(message(view(update)))).await;
            }
        };
        // The news end with the transfer, which has the other end of them.
        let (outcome, ()) = tokio::join!(transfer, telling);
        let last = outcome.map(|done| message(transfer_update::Update::Done(done))).map_err(|e| e.failure());
        let _ = sender.send(last).await;
    }));
    Box::pin(ReceiverStream::new(updates).map(move |update| {
        let _running = &task;
        update
    }))
}

/// Who the user is, where he says so.
pub fn credentials(wire: Option<v1::RegistryCredentials>) -> Option<Credentials> {
    wire.filter(|wire| !wire.secret.is_empty()).map(|wire| Credentials { user: wire.user, secret: wire.secret })
}

fn message(update: transfer_update::Update) -> v1::TransferUpdate {
    v1::TransferUpdate { update: Some(update) }
}

fn view(update: Update) -> transfer_update::Update {
    let part = match update {
        Update::Note(text) => return transfer_update::Update::Note(text),
        Update::Part(part) => part,
    };
    let step = match part.step {
        PartStep::Waiting => v1::TransferStep::Waiting,
        PartStep::Fetching => v1::TransferStep::Fetching,
        PartStep::FetchingFromNode => v1::TransferStep::FetchingFromNode,
        PartStep::Unpacking => v1::TransferStep::Unpacking,
        PartStep::Complete => v1::TransferStep::Complete,
        PartStep::Exists => v1::TransferStep::Exists,
        PartStep::Pushing => v1::TransferStep::Pushing,
        PartStep::Pushed => v1::TransferStep::Pushed,
        PartStep::ExistsThere => v1::TransferStep::ExistsThere,
    };
    transfer_update::Update::Part(v1::TransferPart {
        digest: part.digest.to_string(),
        step: step.into(),
        done_bytes: part.done_bytes,
        total_bytes: part.total_bytes,
    })
}
