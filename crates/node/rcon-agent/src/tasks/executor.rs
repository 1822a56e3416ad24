//! The slow operations of workers, with the bounds that all of them share.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex, Weak},
};

use rcon_membership::membership::Membership;
use rcon_operations::Operations;
use rcon_proto::{convert::id_bytes, v1};
use rcon_session::ledger::Ledger;
use rcon_types::{Failure, FailureKind, MutexExt, TaskId};
use tokio::sync::{Mutex as AsyncMutex, Semaphore};
use tracing::warn;

use super::{markers::StartMarkers, occupancy::Occupancy, secret_files::SecretFiles};
use crate::limits;

/// What the node keeps of tasks beside their containers.
pub struct TaskFiles {
    /// Which tasks were started.
    pub markers: StartMarkers,
    /// Their secrets and configs.
    pub secrets: SecretFiles,
}

/// The image of a task, which this host has now.
pub struct FetchedImage {
    /// What to create the container from.
    pub reference: String,
    /// Why it may not be what the registry has for the tag.
    pub warning: Option<Failure>,
}

/// Fetches images, and creates, starts and removes containers.
pub struct Executor {
    /// The host's operations.
    pub operations: Operations,
    /// The node's assignments.
    pub ledger: Arc<Ledger>,
    /// Which tasks were started.
    pub markers: StartMarkers,
    /// The secrets and configs of tasks.
    pub secret_files: SecretFiles,
    /// The way to the managers.
    pub membership: Arc<Membership>,
    /// Which containers of tasks run.
    pub occupancy: Occupancy,
    container_permits: Semaphore,
    pull_permits: Semaphore,
    /// One lock for each image that is being fetched, so that its replicas take one permit between them.
    image_locks: Mutex<BTreeMap<String, Weak<AsyncMutex<()>>>>,
}

impl Executor {
    /// An executor with nothing in flight.
    pub fn new(operations: Operations, membership: Arc<Membership>, ledger: Arc<Ledger>, files: TaskFiles) -> Self {
        let TaskFiles { markers, secrets: secret_files } = files;
        let (container_permits, pull_permits) = (Semaphore::new(limits::TASK_OPERATIONS), Semaphore::new(limits::TASK_PULLS));
        Self {
            operations,
            ledger,
            markers,
            secret_files,
            membership,
            occupancy: Occupancy::default(),
            container_permits,
            pull_permits,
            image_locks: Mutex::default(),
        }
    }

    /// Fetches the image unless this host has it. A tag without a digest means what its registry says now. May be cancelled.
    pub async fn fetch_image(&self, task: TaskId, image: &str, platform: &str) -> Result<FetchedImage, Failure> {
        let refreshed = Box::pin(self.refresh_tag(task, image, platform)).await;
        let reference = Box::pin(self.fetch_missing_image(task, image, platform)).await?;
        let warning = refreshed.err().map(|failure| {
            warn!(%failure, image, "could not pull the tag's current image; using a copy");
            let remedy = "when the node can pull it, `rconctl service update --force` replaces the task";
            failure.during(format!("its image may be outdated: it runs a node's copy of `{image}`")).hint(remedy)
        });
        Ok(FetchedImage { reference, warning })
    }

    /// Fetches the images that fill a task's volumes, and returns their references by target. May be cancelled.
    pub async fn fetch_seeds(&self, task: TaskId, template: &v1::Template) -> Result<BTreeMap<String, String>, Failure> {
        let mut references = BTreeMap::new();
        for seed in template.task.as_ref().map(|spec| spec.seeds.as_slice()).unwrap_or_default() {
            let fetched = Box::pin(self.fetch_missing_image(task, &seed.image, "")).await;
            let reference = fetched.map_err(|failure| failure.during(format!("could not fetch the files of `{}`", seed.target)))?;
            references.insert(seed.target.clone(), reference);
        }
        Ok(references)
    }

    /// Moves the tag of a copy that may be outdated to the image that its registry has for it.
    async fn refresh_tag(&self, task: TaskId, image: &str, platform: &str) -> Result<(), Failure> {
        let images = &self.operations.images;
        if let Some(tag) = Box::pin(images.tag_to_check(image)).await
            && let Some(pinned) = Box::pin(images.pin_tag(&tag, self.registry_login(task).await)).await?
        {
            Box::pin(self.fetch_missing_image(task, &pinned, platform)).await?;
            images.move_tag(image, &pinned).await?;
        }
        Ok(())
    }

    async fn fetch_missing_image(&self, task: TaskId, image: &str, platform: &str) -> Result<String, Failure> {
        let images = &self.operations.images;
        let lock = self.image_lock(image);
        let _image = lock.lock().await;
        if images.inspect(v1::ImageReference { image: image.to_owned(), platform: platform.to_owned() }).await.is_ok() {
            return images.ensure(image, platform, None).await;
        }
        let _permit = self.pull_permits.acquire().await;
        images.ensure(image, platform, self.registry_login(task).await).await
    }

    /// Creates the task's container.
    pub async fn create(&self, task: TaskId, request: v1::CreateContainerRequest) -> Result<(), Failure> {
        let _permit = self.container_permits.acquire().await;
        self.operations.containers.create_task(task, request).await
    }

    /// Has on disk that the task is started, and the assignment that its networks need after a restart of the daemon.
    pub async fn record_start(&self, task: TaskId) -> Result<(), Failure> {
        let (marked, ()) = tokio::join!(self.with_markers(move |markers| markers.set(task)), self.ledger.wait_stored(|set| has(set, task)));
        marked.map_err(|failure| failure.during("could not record the task's start").hint("free space in rcond's data directory"))
    }

    /// Starts the task's container.
    pub async fn start(&self, task: TaskId) -> Result<(), Failure> {
        let _permit = self.container_permits.acquire().await;
        self.operations.containers.start_task(task).await
    }

    /// Removes the task's container and secrets. Its marker goes once the ledger's file cannot bring the task back.
    pub async fn remove(&self, task: TaskId) -> Result<(), Failure> {
        let permit = self.container_permits.acquire().await;
        self.operations.containers.remove_task(task).await?;
        drop(permit);
        self.with_secret_files(move |files| files.remove(task)).await?;
        self.ledger.wait_stored(|set| !has(set, task)).await;
        self.with_markers(move |markers| markers.remove(task)).await
    }

    /// The login of the task's service. Without an answer the image may still come from a peer, or be public.
    async fn registry_login(&self, task: TaskId) -> Option<v1::RegistryCredentials> {
        let link = self.membership.view()?.link;
        let asked = v1::GetRegistryLoginRequest { task_id: id_bytes(task) };
        let answer =
            link.ask("for a registry login", asked, |mut manager, request| async move { manager.get_registry_login(request).await });
        let login = answer.await.inspect_err(|failure| warn!(%failure, "fetching an image without a login")).ok()?.login?;
        Some(v1::RegistryCredentials { user: login.user, secret: login.secret })
    }

    fn image_lock(&self, image: &str) -> Arc<AsyncMutex<()>> {
        let mut locks = self.image_locks.locked();
        locks.retain(|_, lock| lock.strong_count() > 0);
        let lock = locks.get(image).and_then(Weak::upgrade).unwrap_or_default();
        locks.insert(image.to_owned(), Arc::downgrade(&lock));
        lock
    }

    async fn with_markers(&self, work: impl FnOnce(&StartMarkers) -> io::Result<()> + Send + 'static) -> Result<(), Failure> {
        let markers = self.markers.clone();
        let done = rcon_spawn::blocking(move || work(&markers)).await.unwrap_or_else(|error| Err(io::Error::other(error)));
        done.map_err(|error| Failure::from_error(FailureKind::Internal, &error))
    }
}

fn has(set: &v1::Assignments, task: TaskId) -> bool {
    let id = task.to_bytes();
    set.tasks.iter().any(|task| task.id[..] == id)
}
