//! One call of `Builds.BuildSession`: sends the contexts while it shows the output.

use std::{collections::VecDeque, io, mem::take};

use rcon_proto::v1::{self, build_request::Part, build_update::Update};
use rcon_rpc::tonic::Streaming;
use rcon_types::{Failure, FailureKind};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{inputs::Inputs, logins, ssh::Forwarder, upload::Upload};
use crate::{
    connect::Agent,
    credentials,
    output::warnings,
    reference::parse_pairs,
    report::{Report, local},
    stdio::{Output, Target},
    verb::image::progress::{Screen, To},
};

/// How much of the end of a quiet build's output is kept, to be shown if the build fails.
const QUIET_TAIL_BYTES: usize = 64 << 10;
/// Messages that may wait in each direction.
const QUEUE: usize = 4;

/// A finished build. With `hold_image`, no prune removes its image until this is dropped.
pub struct Built {
    /// The image.
    pub done: v1::BuildDone,
    _response: Streaming<v1::BuildUpdate>,
}

/// Builds an image, with the output on standard error. Adds the user's logins and proxies to `head`.
pub async fn build(agent: &Agent, mut head: v1::BuildHead, mut inputs: Inputs, is_quiet: bool) -> Result<Built, Report> {
    for (name, proxy) in parse_pairs::<Vec<_>>(&credentials::proxies()) {
        head.build_args.entry(name).or_insert(proxy);
    }
    inputs.announce(&mut head);
    head.credentials = logins::for_build(&head).await?;
    let mut ssh = Box::pin(Forwarder::start(take(&mut inputs.ssh))).await?;
    let uses_fingerprints = !head.no_cache;
    let ((requests, stream), (requested, for_upload)) = (mpsc::channel(QUEUE), mpsc::channel(QUEUE));
    // A new channel has room.
    let _ = requests.try_send(v1::BuildRequest { part: Some(Part::Head(head)) });
    let mut updates = Box::pin(agent.builds().build_session(ReceiverStream::new(stream))).await?.into_inner();
    let upload = Upload { requests: requests.clone(), updates: for_upload, uses_fingerprints };
    let (output, mut tail) = (Output::start(), VecDeque::<u8>::new());
    let follow = async {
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
                Some(update @ (Update::Sources(_) | Update::FileRequests(_))) => drop(requested.send(update).await),
                Some(Update::SshRequest(request)) => ssh.forward(request, requests.clone()).await,
                Some(Update::Done(done)) => return Ok(done),
                None => {}
            }
        }
        let failure = Failure::new(FailureKind::Unavailable, "the build ended without a result");
        Err(Report::from(failure.hint("build again: finished steps are cached")))
    };
    // The first failure drops the other half. That cancels the build, or ends the packing.
    let outcome = tokio::try_join!(biased; Box::pin(send(inputs, upload)), Box::pin(follow));
    if outcome.is_err() {
        show(&output, Vec::from(tail).into()).await;
    }
    // A log that cannot be written does not undo the build.
    let _ = output.finish().await;
    outcome.map(|((), done)| Built { done, _response: updates })
}

async fn show(output: &Output, text: rcon_proto::Bytes) {
    if let Some(place) = output.place().await {
        place.send((Target::Stderr, text));
    }
}

/// Fails only if a context cannot be read or is refused. A daemon that stops reading says why in its response.
async fn send(inputs: Inputs, mut upload: Upload) -> Result<(), Report> {
    let sender = tokio::task::spawn_blocking(move || inputs.send(&mut upload));
    match sender.await.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic())).map_err(io::Error::downcast::<Failure>) {
        Err(Ok(refusal)) => Err(refusal.into()),
        Err(Err(error)) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(local("could not read the build context", &error).with_hint("make it readable, or exclude it in .dockerignore".to_owned()))
        }
        _ => Ok(()),
    }
}
