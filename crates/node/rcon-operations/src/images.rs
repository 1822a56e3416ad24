//! Images of this host, and transfers to and from registries.

mod collection;
mod lookup;
mod names;
mod needed;
mod platforms;
mod resolve;
mod tags;

use std::sync::Arc;

use rcon_clock::now_ms;
use rcon_compat::image::Shown;
use rcon_engine::Engine;
use rcon_image::{
    Image, ImageName, ImportRequest, OtherPlatforms, Platform, PruneFilter, PullRequest, Reference, RegistryError, Removed, Repository,
    Retention, Transfers,
};
use rcon_membership::membership::Membership;
use rcon_peers::blobs::ImageCopies;
use rcon_proto::{seeds, v1};
use rcon_session::events::EventLog;
use rcon_types::{Failure, FailureKind};
use tokio_stream::{StreamExt, wrappers::ReceiverStream};

pub use self::collection::ImageCollection;
use super::{
    Messages,
    archive::{self, Upload},
    transfers,
};

/// Images of this host.
#[derive(Clone)]
pub struct Images {
    engine: Engine,
    transfers: Transfers,
    events: Arc<EventLog>,
    membership: Arc<Membership>,
    copies: ImageCopies,
}

impl Images {
    /// The operations on the images of `engine`.
    pub fn new(engine: Engine, transfers: Transfers, events: Arc<EventLog>, membership: Arc<Membership>, copies: ImageCopies) -> Self {
        Self { engine, transfers, events, membership, copies }
    }

    /// Creates an image from the archive of a root file system.
    pub async fn import(&self, head: v1::ImportHead, upload: Upload) -> Result<v1::ImportResponse, Failure> {
        let asked = ImportRequest {
            reference: Some(head.reference).filter(|reference| !reference.is_empty()),
            changes: head.changes,
            message: head.message,
            platform: platform(&head.platform)?,
            retention: if head.is_seed { Retention::starting_now() } else { Retention::Kept },
        };
        let imported = archive::with_reader(upload, |reader| self.engine.import_image(asked, reader)).await?;
        let name = imported.reference.as_ref().map_or_else(|| imported.id.to_string(), ToString::to_string);
        self.record_event("import", imported.id.to_string(), name);
        let (id, reference) = (imported.id.to_string(), imported.reference.map(|r| r.to_string()).unwrap_or_default());
        let digest = self.engine.images().resolve(&id).map_err(|error| error.failure())?.pinned_manifest().to_string();
        Ok(v1::ImportResponse { id, reference, digest })
    }

    /// Loads the images of a Docker or OCI archive.
    pub async fn load(&self, head: v1::LoadHead, upload: Upload) -> Result<v1::LoadResponse, Failure> {
        let (platform, others) = match platform(&head.platform)? {
            Some(requested) => (requested, OtherPlatforms::Skip),
            None => (Platform::host(), OtherPlatforms::Load),
        };
        let loaded = archive::with_reader(upload, |reader| self.engine.load_images(platform, others, reader)).await?;
        for image in &loaded {
            let name = image.references.first().map_or_else(|| image.id.to_string(), ToString::to_string);
            self.record_event("load", image.id.to_string(), name);
        }
        let images = loaded.into_iter().map(|image| v1::LoadedImage {
            id: image.id.to_string(),
            references: image.references.iter().map(ToString::to_string).collect(),
        });
        Ok(v1::LoadResponse { images: images.collect() })
    }

    /// Images as an archive that [`Images::load`] reads.
    pub fn save(&self, names: Vec<String>) -> Messages<v1::ArchivePiece> {
        for name in &names {
            self.record_event("save", name.clone(), name);
        }
        Box::pin(ReceiverStream::new(self.engine.save_images(names)).map(|piece| Ok(v1::ArchivePiece { data: piece? })))
    }

    /// Pulls an image from another node or a registry. Dropping the stream cancels the pull.
    pub fn pull(&self, asked: v1::PullImageRequest) -> Result<Messages<v1::TransferUpdate>, Failure> {
        let name: ImageName = asked.image.parse().map_err(bad_name)?;
        let request = PullRequest {
            platform: platform(&asked.platform)?.unwrap_or_else(Platform::host),
            credentials: transfers::credentials(asked.credentials),
            name,
            cluster_first: asked.cluster_first,
        };
        let this = self.clone();
        Ok(transfers::run(move |progress| async move {
            let pulled = this.transfers.pull(&request, &progress).await?;
            this.record_event("pull", request.name.to_string(), &request.name);
            Ok(v1::TransferDone {
                id: pulled.image.id.to_string(),
                digest: pulled.digest.to_string(),
                reference: request.name.canonical(),
                is_new: pulled.is_new,
                manifest_bytes: 0,
            })
        }))
    }

    /// Makes sure that this node has a task's image, and returns the reference to create the container from. A missing image is fetched
    /// from other nodes, or else from its registry. Concurrent calls for one image share one transfer. An empty `platform` is this host's.
    /// A seed comes only from nodes, whatever its platform is.
    pub async fn ensure(&self, image: &str, platform: &str, credentials: Option<v1::RegistryCredentials>) -> Result<String, Failure> {
        if seeds::is_seed(image) {
            let lost = |failure: Failure| {
                failure.during("could not fetch the files of a relative bind").hint("deploy the stack again, which uploads lost files")
            };
            return Box::pin(self.copies.keep(&image.parse().map_err(bad_name)?)).await.map(|()| image.to_owned()).map_err(lost);
        }
        let platform = self::platform(platform)?;
        if let Ok(found) = self.engine.images().resolve_for(image, platform.as_ref()) {
            self.record_task_use(&found).await;
            return Ok(image.to_owned());
        }
        let request = PullRequest {
            name: image.parse().map_err(bad_name)?,
            platform: platform.unwrap_or_else(Platform::host),
            credentials: transfers::credentials(credentials),
            cluster_first: true,
        };
        let mut pulled = self.transfers.ensure(&request).await;
        if request.credentials.is_some() && pulled.as_ref().is_err_and(|error| is_denied(error)) {
            // An expired login must not block a public image.
            pulled = self.transfers.ensure(&PullRequest { credentials: None, ..request.clone() }).await.or(pulled);
        }
        if pulled.map_err(|error| unavailable(&request.name, &error))?.is_some() {
            self.record_event("pull", request.name.to_string(), &request.name);
        }
        Ok(image.to_owned())
    }

    /// The local image that a text names by its id, unless an image has that text as its name.
    fn by_id(&self, text: &str) -> Option<Arc<Image>> {
        let image = self.engine.images().resolve(text).ok()?;
        let is_name = text.parse::<ImageName>().is_ok_and(|name| name.digest.is_some() || image.references.contains(&name.reference));
        (!is_name).then_some(image)
    }

    /// Pushes an image to its registry. Dropping the stream cancels the push.
    pub fn push(&self, asked: v1::PushImageRequest) -> Result<Messages<v1::TransferUpdate>, Failure> {
        let name: Reference = asked.image.parse().map_err(bad_name)?;
        let credentials = transfers::credentials(asked.credentials);
        let this = self.clone();
        Ok(transfers::run(move |progress| async move {
            let pushed = this.transfers.push(&name, credentials.as_ref(), &progress).await?;
            this.record_event("push", name.to_string(), &name);
            Ok(v1::TransferDone {
                digest: pushed.digest.to_string(),
                reference: name.canonical(),
                manifest_bytes: pushed.bytes,
                ..Default::default()
            })
        }))
    }

    /// The tags of a repository at its registry.
    pub async fn list_tags(&self, asked: v1::ListTagsRequest) -> Result<v1::ListTagsResponse, Failure> {
        let repository: Repository = asked.repository.parse().map_err(bad_name)?;
        let tags = self.transfers.tags(&repository, transfers::credentials(asked.credentials).as_ref()).await;
        Ok(v1::ListTagsResponse { tags: tags.map_err(|error| error.failure())? })
    }

    /// Checks credentials with a registry.
    pub async fn log_in(&self, asked: v1::LogInRequest) -> Result<v1::LogInResponse, Failure> {
        let credentials = transfers::credentials(asked.credentials)
            .ok_or_else(|| Failure::new(FailureKind::InvalidArgument, "a login needs a user name and a password"))?;
        let identity = self.transfers.log_in(&asked.host, &credentials).await.map_err(|e| e.failure())?;
        Ok(v1::LogInResponse { identity_token: identity.unwrap_or_default() })
    }

    /// The images that match the filters of `image ls`.
    pub async fn list(&self, filters: &[String]) -> Result<v1::ListImagesResponse, Failure> {
        let shown = Shown::parse(filters, now_ms())?;
        let images = self.ask(|images| Ok(images.list())).await?;
        Ok(v1::ListImagesResponse { images: shown.apply(images.iter().map(|image| view(image)).collect())? })
    }

    /// The configuration, layers and history of an image.
    pub async fn inspect(&self, asked: v1::ImageReference) -> Result<v1::ImageDetail, Failure> {
        let platform = platform(&asked.platform)?;
        let details = self.ask(move |images| images.describe(&asked.image, platform.as_ref())).await?;
        let history = details.history.into_iter().map(|step| v1::ImageStep {
            created_ms: step.created_ms,
            created_by: step.created_by,
            comment: step.comment,
            size_bytes: step.size_bytes,
        });
        Ok(v1::ImageDetail {
            image: Some(view(&details.image)),
            configuration: details.configuration.into(),
            layers: details.diff_ids.iter().map(ToString::to_string).collect(),
            history: history.collect(),
            manifest: details.image.manifest.to_string(),
        })
    }

    /// The name of the storage driver that holds the images' layers.
    pub fn storage_driver(&self) -> String {
        self.engine.storage_driver().to_string()
    }

    /// Gives an image another name.
    pub async fn tag(&self, asked: v1::TagRequest) -> Result<(), Failure> {
        let name = asked.reference.clone();
        let image = self
            .ask(move |images| {
                images.tag(&asked.image, &asked.reference)?;
                images.resolve(&asked.reference)
            })
            .await?;
        self.record_event("tag", image.id.to_string(), name);
        Ok(())
    }

    /// Removes a name, and the image with its last name. Without `force`, an image that a service needs and no registry has stays.
    pub async fn remove(&self, asked: v1::RemoveImageRequest) -> Result<v1::RemoveImageResponse, Failure> {
        let service = if asked.force { None } else { Box::pin(self.service_against_removal(&asked.image)).await? };
        let (removed, warning) = match service {
            Some(service) => {
                let warning = format!("the image stays without a tag: service {service} needs it, and no registry has it");
                (self.engine.untag_image(&asked.image).await?, warning)
            }
            None => (self.engine.remove_image(&asked.image, asked.force).await?, String::new()),
        };
        self.tell_of_removed(&removed);
        let (untagged, deleted) = gone(&removed);
        Ok(v1::RemoveImageResponse { untagged, deleted, warning })
    }

    /// Removes the images that no container uses and no service needs.
    pub async fn prune(&self, asked: v1::PruneImagesRequest) -> Result<v1::PruneImagesResponse, Failure> {
        let label = |text: String| match text.split_once('=') {
            Some((key, value)) => (key.to_owned(), Some(value.to_owned())),
            None => (text, None),
        };
        let filter = PruneFilter {
            all: asked.all,
            until_ms: Some(asked.until_ms).filter(|ms| *ms > 0),
            labels: asked.labels.into_iter().map(label).collect(),
            unwanted_labels: asked.unwanted_labels.into_iter().map(label).collect(),
            ..PruneFilter::default()
        };
        let (pruned, warning) = Box::pin(self.prune_unneeded(filter)).await?;
        self.tell_of_removed(&pruned.removed);
        self.events.tell("image", "prune", String::new(), [("reclaimed".to_owned(), pruned.reclaimed_bytes.to_string())]);
        let (untagged, deleted) = gone(&pruned.removed);
        Ok(v1::PruneImagesResponse { untagged, deleted, reclaimed_bytes: pruned.reclaimed_bytes, warning })
    }

    /// Records an event of the image that `id` names, with its labels among the attributes, as Docker does.
    fn record_event(&self, action: &str, id: String, name: impl ToString) {
        let labels = self.engine.images().resolve(&id).map(|image| image.defaults.labels.clone()).unwrap_or_default();
        self.events.tell("image", action, id, labels.into_iter().chain([("name".to_owned(), name.to_string())]));
    }

    fn tell_of_removed(&self, removed: &Removed) {
        for name in &removed.untagged {
            self.events.tell_of_image("untag", name.to_string(), name);
        }
        for id in &removed.images {
            self.events.tell_of_image("delete", id.to_string(), id);
        }
    }

    /// Runs what blocks on the store where it may.
    async fn ask<T: Send + 'static>(
        &self,
        question: impl FnOnce(&rcon_image::ImageStore) -> Result<T, rcon_image::ImageError> + Send + 'static,
    ) -> Result<T, Failure> {
        let images = self.engine.images();
        let answer = rcon_spawn::blocking(move || question(&images)).await;
        answer.map_err(|error| Failure::from_error(FailureKind::Internal, &error))?.map_err(|error| error.failure())
    }
}

fn is_denied(error: &rcon_image::ImageError) -> bool {
    matches!(error, rcon_image::ImageError::Pull { source: RegistryError::Denied(_), .. })
}

/// Why a task's image could not be fetched, with a remedy that applies to services.
fn unavailable(name: &ImageName, error: &rcon_image::ImageError) -> Failure {
    let failure = error.failure();
    if !matches!(error, rcon_image::ImageError::Pull { .. }) {
        return failure;
    }
    let hint = if failure.kind == FailureKind::PermissionDenied {
        "check the name; for a private image, run `rconctl login` and then `rconctl service update --with-registry-auth`"
    } else if let rcon_image::ImageError::Pull { source: RegistryError::Busy(_) | RegistryError::Untrusted(_), .. } = error {
        // The name is not at fault, and the error has its own remedy.
        return failure.during(format!("no node has image `{name}`"));
    } else {
        "check the name and the tag, or put the image on any node with `rconctl image load` or `rconctl image import`"
    };
    failure.during(format!("no node has image `{name}`")).hint(hint)
}

fn bad_name(error: rcon_image::ReferenceError) -> Failure {
    rcon_image::ImageError::from(error).failure()
}

/// The platform that a text names; none where it is empty.
pub(super) fn platform(text: &str) -> Result<Option<Platform>, Failure> {
    let parsed = Some(text).filter(|text| !text.is_empty()).map(str::parse::<Platform>).transpose();
    parsed.map_err(|error| Failure::from_error(FailureKind::InvalidArgument, &error))
}

fn view(image: &Image) -> v1::ImageView {
    v1::ImageView {
        id: image.id.to_string(),
        references: image.references.iter().map(ToString::to_string).collect(),
        size_bytes: image.size_bytes,
        created_ms: image.created_ms,
        digests: image.digests.iter().map(ToString::to_string).collect(),
        labels: image.defaults.labels.clone(),
        os: image.platform.os().to_owned(),
        architecture: image.platform.architecture().to_owned(),
        variant: image.platform.variant().to_owned(),
    }
}

/// Names and ids of what is gone.
fn gone(removed: &Removed) -> (Vec<String>, Vec<String>) {
    (removed.untagged.iter().map(ToString::to_string).collect(), removed.deleted.iter().map(ToString::to_string).collect())
}
