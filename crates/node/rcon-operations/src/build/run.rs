//! One build, from its parsed Dockerfile to its tags.

use std::{sync::Arc, time::Duration};

use rcon_build::{BuildFailure, Planner};
use rcon_image::{BuildContent, Digest, ImageError, ProtectedImage, Reference, Retention};
use rcon_proto::v1::{self, build_update::Update};
use rcon_types::{Failure, NodeId};
use tokio::{
    sync::{OwnedSemaphorePermit, mpsc},
    time::timeout,
};
use tokio_util::sync::CancellationToken;
use tracing::info;

use super::{
    Builds,
    bases::Bases,
    blocking,
    client::{Client, Message},
    executor::{self, Built, Resources},
    unless_cancelled,
};

/// The longest that a client can keep its image from being pruned.
const HOLD_LIMIT: Duration = Duration::from_secs(24 * 3600);

/// A build whose Dockerfile has arrived.
pub struct Run {
    pub builds: Builds,
    pub tags: Vec<Reference>,
    pub manager: Option<NodeId>,
    pub resources: Arc<Resources>,
    pub slot: OwnedSemaphorePermit,
}

impl Run {
    /// Builds, and removes everything but the image and the cache before the client hears of the outcome.
    pub async fn finish(self, planner: Planner, sender: mpsc::Sender<Message>) {
        let Resources { head, workspace, content, cancel, .. } = &*self.resources;
        let (build, is_held) = (workspace.id().short(), head.hold_image);
        let client = Client::new(sender.clone(), cancel.clone());
        let outcome = {
            let mut building = rcon_spawn::boxed(self.build(planner, &client));
            tokio::select! {
                biased;
                () = cancellation(&sender, Stop { cancel, content }) => building.await,
                outcome = &mut building => outcome,
            }
        };
        client.end_line().await;
        self.release().await;
        // Not the reason: it may quote what a step has printed.
        match &outcome {
            Ok((done, _)) => info!(build, image = done.id, tags = ?done.references, "built an image"),
            Err(_) if sender.is_closed() => info!(build, "a build was cancelled"),
            Err(_) => info!(build, "a build failed"),
        }
        let (last, protection) = match outcome {
            Ok((done, protection)) => (Ok(v1::BuildUpdate { update: Some(Update::Done(done)) }), is_held.then_some(protection)),
            Err(failure) => (Err(client.stalled().map_or(failure, BuildFailure::from)), None),
        };
        if sender.send(last).await.is_ok() && protection.is_some() && timeout(HOLD_LIMIT, sender.closed()).await.is_err() {
            info!(build, "the client of a build has held its image for too long; it may be pruned now");
        }
    }

    async fn build(&self, planner: Planner, client: &Client) -> Result<(v1::BuildDone, ProtectedImage), BuildFailure> {
        let Resources { head, content, contexts, cancel, cache, .. } = &*self.resources;
        let bases = Bases { parts: &self.builds.0.parts, manager: self.manager, head, content, client };
        let (graph, images) = unless_cancelled(cancel, Box::pin(bases.plan(planner))).await??;
        unless_cancelled(cancel, Box::pin(contexts.receive_directories(&graph, head, cache))).await??;
        if let Some(summary) = contexts.summary() {
            client.send(Update::Output(format!("{summary}\n").into())).await;
        }
        client.warn(graph.warnings.clone()).await;
        let built = executor::execute(&graph, &images, &self.resources, client).await?;
        let protection = self.builds.0.parts.engine.images().protect(Digest::of(&built.configuration));
        Ok((self.publish(built).await?, protection))
    }

    /// Stores the image, and writes the tags last.
    async fn publish(&self, Built { configuration, sources }: Built) -> Result<v1::BuildDone, Failure> {
        let (resources, tags) = (self.resources.clone(), self.tags.clone());
        let image = blocking(move || {
            let failed = |error: ImageError| error.failure().during("could not store the image");
            let manifest = resources.content.store_image(&configuration).map_err(failed)?;
            if resources.cancel.is_cancelled() {
                return Err(super::cancelled());
            }
            let retention = match (resources.head.hold_image, tags.is_empty()) {
                // The deploy protects it until its services name it.
                (true, _) => Retention::Released,
                (false, false) => Retention::starting_now(),
                // Its user holds it by its id.
                (false, true) => Retention::Kept,
            };
            let image = resources.content.publish(&manifest, tags, retention).map_err(failed)?;
            sources.map(|sources| resources.content.record_result(&sources, image.id)).transpose().map_err(failed)?;
            Ok(image)
        })
        .await?;
        let references: Vec<String> = self.tags.iter().map(ToString::to_string).collect();
        for name in &references {
            let attributes = image.defaults.labels.clone().into_iter().chain([("name".to_owned(), name.clone())]);
            self.builds.0.parts.events.tell("image", "tag", image.id.to_string(), attributes);
        }
        Ok(v1::BuildDone {
            id: image.id.to_string(),
            digest: image.pinned_manifest().to_string(),
            references,
            platform: image.platform.to_string(),
        })
    }

    async fn release(self) {
        let Self { resources, slot, .. } = self;
        Box::pin(resources.runner.close()).await;
        let released = rcon_spawn::blocking(move || {
            let workspace = resources.workspace.clone();
            drop(resources);
            workspace.remove();
            drop(slot);
        });
        // A panic there has been logged.
        let _ = released.await;
    }
}

/// Stops a build's work when dropped. A daemon that is stopping drops it with the build's task, and so ends the blocking work too.
struct Stop<'a> {
    cancel: &'a CancellationToken,
    content: &'a BuildContent,
}

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.cancel.cancel();
        self.content.cancel();
    }
}

/// Stops the build when its client has gone or a step has failed.
async fn cancellation(sender: &mpsc::Sender<Message>, stop: Stop<'_>) {
    stop.cancel.run_until_cancelled(sender.closed()).await;
}
