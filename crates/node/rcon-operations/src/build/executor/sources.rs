//! One digest for all that a build reads, known before any step has run.

use rcon_build::{
    BuildFailure,
    graph::{Base, Origin, Step, StepResult},
};
use rcon_image::Digest;

use super::Executor;

impl Executor<'_> {
    /// It covers what the cache keys of all steps cover, and the image's configuration. A stage stands for its result.
    pub(super) async fn sources_digest(&self) -> Result<Digest, BuildFailure> {
        let mut lines = Vec::new();
        for stage in &self.graph.stages {
            let base = match &stage.base {
                Base::Scratch => None,
                Base::Image(image) => self.image(image)?.id().map(|id| id.to_string()),
                Base::Stage(index) => Some(format!("stage {index}")),
            };
            lines.push(format!("from {} {}", stage.platform, base.unwrap_or_default()));
            for step in &stage.steps {
                let digests = self.source_digests(step).await?;
                lines.push(step.cache_key(None, &digests)?.to_string());
            }
        }
        let configuration = self.graph.configuration(|_| Some(StepResult { diff_id: None, created_ms: 0 }))?;
        lines.push(Digest::of(&configuration).to_string());
        Ok(Digest::of(lines.join("\n").as_bytes()))
    }

    async fn source_digests(&self, step: &Step) -> Result<Vec<String>, BuildFailure> {
        let mut digests = Vec::new();
        for input in &step.inputs {
            if let Origin::Stage(index) = input.origin {
                digests.push(format!("stage {index}"));
            } else {
                let mut ready = self.wait_for_input(step, input).await?;
                digests.push(self.digest(&mut ready).await?);
            }
        }
        Ok(digests)
    }
}
