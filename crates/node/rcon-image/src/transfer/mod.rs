//! Bringing images from registries and other nodes, and sending them there.
//!
//! Whoever asks for a blob that is on its way waits for it; a transfer that broke off goes on where it ended; nothing is seen of an image
//! before all of it is here and has the digests that its name promises.

mod certificates;
mod document_cache;
mod documents;
mod endpoint;
mod ensure;
mod fetch;
mod lab_guard;
mod lookup;
mod peers;
mod progress;
mod pull;
mod push;
mod registry;
mod registry_error;
mod resolve;
mod sink;
mod tag_lookup;
mod tls_files;

use std::{
    fmt,
    num::NonZero,
    sync::{Arc, OnceLock},
};

use tokio::sync::{Mutex, Semaphore};

pub use endpoint::RegistrySettings;
pub use lookup::RemoteManifest;
pub use peers::{Duties, Duty, Offer, PeerImage, Peers, Reach};
pub use progress::{Part, PartStep, Progress, Update};
pub use pull::{PullRequest, Pulled};
pub use push::Pushed;
#[cfg(fuzzing)]
pub use registry::fuzzing;
pub use registry::{BlobStream, WebServer};
pub use registry_error::RegistryError;
pub use resolve::{Resolved, Search};
pub use tls_files::TlsFiles;

use crate::{
    error::ImageError, limits::TRANSFERS, reference::ReferenceError, repository::Repository, store::ImageStore,
    transfer::registry::Registry, turns::Turns,
};

/// What Docker's tools call the user where the secret is an identity token: the registry's authorization service gives tokens for it.
pub const TOKEN_USER: &str = "<token>";

/// Who one is to a registry.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    /// The account; [`TOKEN_USER`] for whoever has an identity token, nothing with a token for the registry itself.
    pub user: String,
    /// Its password, or the token.
    pub secret: String,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("user", &self.user).finish_non_exhaustive()
    }
}

/// Pulls and pushes of this host. Cheap to clone; all clones share their work.
#[derive(Clone)]
pub struct Transfers {
    inner: Arc<Inner>,
}

struct Inner {
    store: Arc<ImageStore>,
    settings: RegistrySettings,
    /// Blobs on their way, by digest.
    fetching: Turns<Mutex<()>>,
    /// Blobs being written: an abandoned transfer may still be at its last bytes when the next one begins.
    writing: Turns<std::sync::Mutex<()>>,
    /// Calls of [`Transfers::ensure`] in progress, by a hash of their request.
    ensuring: Turns<ensure::SharedPull>,
    /// Calls of [`Transfers::current_digest`] in progress, by a hash of their request.
    tag_lookups: Turns<Mutex<Option<tag_lookup::Lookup>>>,
    documents: document_cache::DocumentCache,
    /// Other nodes that are asked before registries.
    peers: OnceLock<Arc<dyn Peers>>,
    duties: Duties,
    /// Blobs that may be on their way at a time.
    transfers: Semaphore,
    /// Layers that may be unpacked at a time.
    unpackers: Semaphore,
}

impl Transfers {
    /// Transfers into and out of a store.
    #[must_use]
    pub fn new(store: Arc<ImageStore>, settings: RegistrySettings) -> Self {
        let processors = std::thread::available_parallelism().map_or(1, NonZero::get);
        Self {
            inner: Arc::new(Inner {
                store,
                settings,
                fetching: Turns::default(),
                writing: Turns::default(),
                ensuring: Turns::default(),
                tag_lookups: Turns::default(),
                documents: document_cache::DocumentCache::default(),
                peers: OnceLock::new(),
                duties: Duties::default(),
                transfers: Semaphore::new(TRANSFERS),
                unpackers: Semaphore::new(processors),
            }),
        }
    }

    /// Has other nodes asked for content from now on. Only the first call counts.
    pub fn ask_peers(&self, peers: Arc<dyn Peers>) {
        if self.inner.peers.set(peers).is_err() {
            tracing::error!("a source of images on other nodes is already set");
        }
    }

    /// Where all content is.
    #[must_use]
    pub fn store(&self) -> &Arc<ImageStore> {
        &self.inner.store
    }

    /// The blobs that this node brings from registries now.
    #[must_use]
    pub fn duties(&self) -> &Duties {
        &self.inner.duties
    }

    /// Finds out whether a registry (HOST[:PORT]) takes these credentials. Returns an identity token to be used in their place, where it has such.
    ///
    /// # Errors
    /// When it does not, or cannot be reached.
    pub async fn log_in(&self, host: &str, credentials: &Credentials) -> Result<Option<String>, ImageError> {
        // Only the host of this name is used.
        let repository: Repository = format!("{host}/login").parse()?;
        if repository.host() != host && host != "index.docker.io" {
            // A name without a dot would mean Docker Hub, which these credentials are not for.
            return Err(ReferenceError::Part { text: host.to_owned(), part: "host" }.into());
        }
        let failed = |error| ImageError::registry("log in to", host, error);
        let registry = self.inner.connect(&repository, Some(credentials), "log in to").await?;
        registry.log_in().await.map_err(failed)
    }

    /// The tags of a repository at its registry. Mirrors are asked only if that cannot be reached: they list only what they have cached.
    ///
    /// # Errors
    /// When the registry cannot be reached or refuses.
    pub async fn tags(&self, repository: &Repository, credentials: Option<&Credentials>) -> Result<Vec<String>, ImageError> {
        let registry = match self.inner.connect(repository, credentials, "list tags at").await {
            Ok(registry) => registry,
            Err(error) => return self.inner.tags_at_mirrors(repository).await.ok_or(error),
        };
        registry.tags().await.map_err(|error| ImageError::registry("list tags at", repository.host(), error))
    }
}

impl Inner {
    /// The registries that may have a repository, ours to speak to, in order.
    async fn registries(&self, repository: &Repository, credentials: Option<&Credentials>) -> Result<Vec<Registry>, ImageError> {
        let (settings, repository, credentials) = (self.settings.clone(), repository.clone(), credentials.cloned());
        blocking(move || {
            let failed = |error| ImageError::registry("set up a client for", repository.host(), error);
            let registry = |endpoint| Registry::new(endpoint, &repository, credentials.as_ref()).map_err(failed);
            settings.endpoints(repository.host())?.into_iter().map(registry).collect()
        })
        .await
    }

    /// A repository's own registry, not a mirror, at the first address that answers.
    async fn connect(
        &self,
        repository: &Repository,
        credentials: Option<&Credentials>,
        action: &'static str,
    ) -> Result<Registry, ImageError> {
        let mut last = RegistryError::Unreachable("it has no address".into());
        for registry in self.registries(repository, credentials).await? {
            if registry.endpoint().mirror {
                continue;
            }
            match registry.connect().await {
                Ok(()) => return Ok(registry),
                Err(error) => last = error,
            }
            if registry.has_answered() {
                break;
            }
        }
        Err(ImageError::registry(action, repository.host(), last))
    }
}

/// Runs what blocks where it may.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T, ImageError> + Send + 'static) -> Result<T, ImageError> {
    match rcon_spawn::blocking(work).await {
        Ok(outcome) => outcome,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        Err(_) => Err(ImageError::Stopping),
    }
}
