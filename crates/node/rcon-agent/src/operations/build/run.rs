//! One build, from its plan to its tags.

use std::sync::Arc;

use nix::sys::resource::{Resource, getrlimit};
use rcon_build::{
    Output, Plan,
    cache::CACHE_MOUNTS,
    command::{Build, Network},
    configuration,
};
use rcon_image::{BuildContent, Digest, Image, Reference};
use rcon_proto::v1::{self, build_update::Update};
use rcon_types::Failure;
use tracing::{info, warn};

use super::{
    Buildah, Builds, Client,
    bases::{Base, Bases},
    blocking, context, file_error, internal, network,
    sandbox::Sandbox,
    text,
    workspace::Workspace,
};
use crate::network::attachments::Notes;

/// A build whose context has arrived.
pub struct Run {
    pub builds: Builds,
    pub head: v1::BuildHead,
    pub tags: Vec<Reference>,
    pub notes: Notes,
    pub plan: Plan,
    pub buildah: Buildah,
    pub workspace: Workspace,
    pub client: Client,
}

impl Run {
    /// Builds, and removes everything but the image and the cache before the client hears of the outcome.
    pub async fn finish(mut self) {
        let storage_use = self.builds.0.storage_use.clone().read_owned().await;
        let outcome = Box::pin(self.build()).await;
        let Self { builds, workspace, client, .. } = self;
        let build = workspace.id().short();
        workspace.remove().await;
        drop(storage_use);
        // Not the reason: it may quote what a step has printed.
        match &outcome {
            Ok(done) => info!(build, image = done.id, tags = ?done.references, "built an image"),
            Err(_) if client.0.is_closed() => info!(build, "a build was cancelled"),
            Err(_) => info!(build, "a build failed"),
        }
        // The client may have gone.
        let _ = client.0.send(outcome.map(|done| v1::BuildUpdate { update: Some(Update::Done(done)) })).await;
        drop(client);
        builds.enforce_cache_limit().await;
    }

    async fn build(&mut self) -> Result<v1::BuildDone, Failure> {
        self.warn(&self.plan.warnings).await?;
        self.head.build_args.extend(self.plan.predefined.clone());
        let content = Arc::new(BuildContent::new(self.workspace.engine().images()));
        let sandbox = Sandbox { buildah: self.buildah.clone(), workspace: self.workspace.clone() };
        let provider = Bases { shared: &self.builds.0, head: &self.head, content: &content, sandbox: &sandbox, client: &self.client };
        let mut bases = Vec::new();
        for wanted in &self.plan.images {
            bases.push(Box::pin(provider.provide(wanted)).await?);
        }
        let triggers = || bases.iter().flat_map(|base| &base.triggers);
        // Inherited instructions cannot be given the cache keys that those of the Dockerfile get.
        self.head.no_cache |= triggers().any(|trigger| trigger.starts_with("ARG") || trigger.contains("--MOUNT"));
        let has_run = self.plan.has_run || triggers().any(|trigger| trigger.starts_with("RUN"));
        let built = if has_run {
            Box::pin(self.run_on_network(&sandbox, &bases)).await?
        } else {
            self.run_steps(&sandbox, &bases, &Network { namespace: "none".to_owned(), ..Network::default() }).await?
        };
        let is_a_base = bases.iter().any(|base| base.image.id == built);
        let image = self.store(&sandbox, content, built, is_a_base).await?;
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

    async fn run_on_network(&self, sandbox: &Sandbox, bases: &[Base]) -> Result<Digest, Failure> {
        let (networking, id) = (&self.builds.0.parts.networking, self.workspace.id());
        let _lock = networking.turns.take(id).await;
        let (network, warnings) = network::join(networking, id, &self.notes).await?;
        let outcome = match self.warn(&warnings).await {
            Ok(()) => self.run_steps(sandbox, bases, &network).await,
            Err(cancelled) => Err(cancelled),
        };
        networking.tear_down(id).await;
        outcome
    }

    /// Returns the result's id in Buildah's storage.
    async fn run_steps(&self, sandbox: &Sandbox, bases: &[Base], network: &Network) -> Result<Digest, Failure> {
        let (workspace, mounted) = (self.workspace.clone(), self.plan.mounted.clone());
        let digests: Vec<String> = blocking(move || {
            let context = workspace.context();
            mounted.iter().map(|paths| context::digest(&context, paths).map_err(file_error("read", &context))).collect()
        })
        .await?;
        let ids: Vec<String> = bases.iter().map(|base| base.image.id.hex()).collect();
        let (context, id_file) = (text(&self.workspace.context()), self.workspace.path("id"));
        let dockerfile = self.plan.render(&ids, &digests);
        let call = sandbox.paths().build(&Build {
            head: &self.head,
            target: &self.plan.target,
            dockerfile: &dockerfile,
            context: &context,
            id_file: &text(&id_file),
            cgroup: &text(&self.workspace.cgroup()),
            network,
            ulimits: &own_ulimits(),
        });
        let names: Vec<(String, String)> = ids.into_iter().zip(self.plan.images.iter().map(|image| image.name.clone())).collect();
        let mut output = Output::new([names.clone(), vec![(context, ".".to_owned())]].concat());
        let outcome = sandbox.build(call, &mut output, &self.client).await;

        let hits = output.cache_hits().filter(|id| Digest::from_hex(id).is_ok());
        let used = hits.chain(dockerfile.contains("type=cache").then_some(CACHE_MOUNTS)).map(|id| (id.to_owned(), String::new()));
        let (storage, used): (_, Vec<_>) = (self.workspace.storage().clone(), used.chain(names).collect());
        if let Err(failure) = blocking(move || storage.note_use(&used).map_err(internal("could not note the use of the build cache"))).await
        {
            warn!(%failure, "recently used parts of the build cache may be pruned first");
        }
        outcome?;
        let id = std::fs::read_to_string(&id_file).map_err(file_error("read", &id_file))?;
        id.trim().parse::<Digest>().map_err(internal("Buildah did not report the id of the image"))
    }

    /// Copies the layers that the image store lacks, and writes the tags last.
    async fn store(&self, sandbox: &Sandbox, content: Arc<BuildContent>, built: Digest, is_a_base: bool) -> Result<Arc<Image>, Failure> {
        let (storage, labels, layout, held) =
            (self.workspace.storage().clone(), self.head.labels.clone(), sandbox.layout(), content.clone());
        let platform = self.plan.scratch_platform.clone();
        let (id, is_incomplete) = blocking(move || {
            let mut bytes = storage.configuration(&built)?;
            // A Dockerfile of one `FROM` gives that image itself, as in Docker.
            if !is_a_base || !labels.is_empty() {
                bytes = configuration::complete(&bytes, &labels, platform.as_deref())?;
            }
            held.begin_result(&bytes, &layout).map_err(|error| error.failure())
        })
        .await?;
        if is_incomplete {
            sandbox.call(sandbox.paths().export(&built.hex()), Some(&self.client), "Buildah could not export the image").await?;
        }
        let (layout, held) = (sandbox.layout(), content.clone());
        let failed = |error: rcon_image::ImageError| error.failure().during("could not store the image");
        let manifest = blocking(move || held.take_result(&id, &layout).map_err(failed)).await?;
        if self.client.0.is_closed() {
            return Err(super::cancelled());
        }
        let tags = self.tags.clone();
        blocking(move || content.publish(&manifest, tags).map_err(failed)).await
    }

    async fn warn(&self, warnings: &[String]) -> Result<(), Failure> {
        for warning in warnings {
            self.client.send(Update::Warning(warning.clone())).await?;
        }
        Ok(())
    }
}

/// The daemon's hard limits for open files and processes, which steps get as containers do.
fn own_ulimits() -> Vec<v1::Ulimit> {
    let limit = |(name, resource): (&str, Resource)| {
        let hard = i64::try_from(getrlimit(resource).ok()?.1).unwrap_or(-1);
        Some(v1::Ulimit { name: name.to_owned(), soft: hard, hard })
    };
    [("nofile", Resource::RLIMIT_NOFILE), ("nproc", Resource::RLIMIT_NPROC)].into_iter().filter_map(limit).collect()
}
