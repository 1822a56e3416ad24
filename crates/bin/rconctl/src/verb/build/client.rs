//! One call of `Builds.Build`: sends the context while it shows the output.

use std::collections::VecDeque;

use rcon_proto::v1::{self, build_request::Part, build_update::Update};
use rcon_rpc::{status::is_unknown_method, tonic::Status};
use rcon_types::{Failure, FailureKind};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{context::Context, logins};
use crate::{
    connect::Agent,
    credentials,
    output::warnings,
    reference::parse_pairs,
    report::{Report, local},
    stdio::{Output, Target},
    verb::{
        container::cp::pieces::{PieceWriter, WAITING},
        image::progress::{Screen, To},
    },
};

/// How much of the end of a quiet build's output is kept, to be shown if the build fails.
const QUIET_TAIL_BYTES: usize = 64 << 10;

/// Builds an image, with the output on standard error. Adds the user's logins and proxies to `head`.
pub async fn build(agent: &Agent, mut head: v1::BuildHead, context: Context, is_quiet: bool) -> Result<v1::BuildDone, Report> {
    for (name, proxy) in parse_pairs::<Vec<_>>(&credentials::proxies()) {
        head.build_args.entry(name).or_insert(proxy);
    }
    head.credentials = logins::for_build(&head).await?;
    let (requests, stream) = mpsc::channel(2);
    let (output, mut tail) = (Output::start(), VecDeque::<u8>::new());
    let follow = async {
        let mut updates = agent.builds().build(ReceiverStream::new(stream)).await.map_err(explain)?.into_inner();
        let mut pulls = Screen::new(if is_quiet { To::Nobody } else { To::Stderr });
        while let Some(message) = updates.message().await? {
            match message.update {
                Some(Update::Output(text)) if is_quiet => {
                    tail.extend(text);
                    tail.drain(..tail.len().saturating_sub(QUIET_TAIL_BYTES));
                }
                Some(Update::Output(text)) => show(&output, text).await,
                Some(Update::Warning(text)) => warnings(&[text]),
                Some(Update::Pull(update)) => drop(pulls.update(update)),
                Some(Update::Done(done)) => return Ok(done),
                None => {}
            }
        }
        let failure = Failure::new(FailureKind::Unavailable, "the build ended without a result");
        Err(Report::from(failure.hint("build again: finished steps are cached")))
    };
    // The first failure drops the other half. That cancels the build, or ends the packing.
    let outcome = tokio::try_join!(biased; Box::pin(send(head, context, requests)), Box::pin(follow));
    if outcome.is_err() {
        show(&output, Vec::from(tail).into()).await;
    }
    // A log that cannot be written does not undo the build.
    let _ = output.finish().await;
    outcome.map(|((), done)| done)
}

/// The failure of a call to `Builds`.
pub fn explain(status: Status) -> Report {
    if !is_unknown_method(&status) {
        return status.into();
    }
    Failure::new(FailureKind::Unimplemented, "this daemon does not build images").hint("upgrade rcond and restart it").into()
}

async fn show(output: &Output, text: rcon_proto::Bytes) {
    if let Some(place) = output.place().await {
        place.send((Target::Stderr, text));
    }
}

/// Fails only if the context cannot be read. A daemon that stops reading says why in its response.
async fn send(head: v1::BuildHead, context: Context, requests: mpsc::Sender<v1::BuildRequest>) -> Result<(), Report> {
    let is_sent = async |part| requests.send(v1::BuildRequest { part: Some(part) }).await.is_ok();
    if !is_sent(Part::Head(head)).await {
        return Ok(());
    }
    let (writer, mut pieces) = mpsc::channel(WAITING);
    let packer = tokio::task::spawn_blocking(move || context.write(PieceWriter::new(writer)));
    while let Some(piece) = pieces.recv().await {
        if !is_sent(Part::Data(piece?)).await {
            return Ok(());
        }
    }
    packer.await.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic())).map_err(|error| {
        local("could not read the build context", &error).with_hint("make it readable, or exclude it in .dockerignore".to_owned())
    })?;
    is_sent(Part::End(true)).await;
    Ok(())
}
