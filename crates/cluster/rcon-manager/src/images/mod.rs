//! Pins the images of services to digests, for deploys and for single services alike.
//!
//! A tag means what its source says now: the stack's build, or the registry. [`choice`] decides which of them is asked, and this
//! manager's own node does the asking ([`node`]). Nothing here writes to the state.

mod choice;
mod copies;
mod node;

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, stream};
use rcon_proto::v1;
use rcon_state::State;
use rcon_types::{
    Failure,
    registry::{ImageParts, check_image, registry_host},
};

pub(crate) use self::copies::secure;
use self::{
    choice::{Choice, Image, image_of},
    node::{Login, Node, Query},
};
use crate::{limits::IMAGE_LOOKUPS, shared::Shared};

/// What else there is to know of a service whose image is pinned.
#[derive(Debug, Default)]
pub(crate) struct Pinned {
    /// The client has to build the image. Until then the service keeps the one that it has under that tag, if any.
    pub needs_build: bool,
    /// The digest of an image that only nodes have. [`secure`] needs it, since a prune may remove the image meanwhile.
    pub local_digest: Option<String>,
    pub warnings: Vec<String>,
}

/// Sets the image, the platforms and `has_built_image` of each service that has an `image`. Returns one entry for each service.
/// `logins` are the client's.
pub(crate) async fn pin(
    shared: &Shared,
    state: &State,
    services: &mut [v1::DesiredService],
    logins: &[v1::RegistryLogin],
) -> Vec<Result<Pinned, Failure>> {
    let wanted: Vec<Option<Wanted<'_>>> = services.iter().map(|service| Wanted::of(state, service, logins)).collect();
    let queries: BTreeSet<Query> = wanted.iter().flatten().filter_map(Wanted::lookup).collect();
    let node = Node::new(shared.daemon(), state, &queries);
    let found = concurrently(queries, |query| node.find(query)).await;

    let apply = |(service, wanted): (&mut v1::DesiredService, &Option<Wanted<'_>>)| match (wanted, service.spec.as_mut()) {
        (Some(wanted), Some(spec)) => wanted.apply(spec, wanted.lookup().and_then(|query| found.get(&query))),
        _ => Ok(Pinned::default()),
    };
    services.iter_mut().zip(&wanted).map(apply).collect()
}

/// The image that one service asks for.
struct Wanted<'a> {
    name: String,
    stack: Option<String>,
    source: v1::ImageSource,
    choice: Choice,
    before: Option<&'a v1::ServiceSpec>,
    /// The client's, and then the service's own.
    logins: Vec<Login>,
}

impl<'a> Wanted<'a> {
    /// None if the image is left alone. A malformed name is refused later, with the rest of the specification.
    fn of(state: &'a State, service: &v1::DesiredService, logins: &[v1::RegistryLogin]) -> Option<Self> {
        let (spec, source) = (service.spec.as_ref()?, service.image.as_ref()?);
        let name = image_of(spec).filter(|name| check_image(name).is_ok())?;
        let id = state.service_by_name(&spec.name);
        let before = id.and_then(|id| state.service(id)?.spec.as_ref());
        let sent = logins.iter().find(|login| login.host == registry_host(name));
        let stored = id.and_then(|id| state.service_login(id, name));
        let mut logins: Vec<Login> = sent.into_iter().chain(stored).map(|login| (login.user.clone(), login.secret.clone())).collect();
        logins.dedup();
        let choice = choice::choose(&Image::of(spec), source, before.map(Image::of).as_ref());
        Some(Self { name: name.to_owned(), stack: spec.stack().map(str::to_owned), source: source.clone(), choice, before, logins })
    }

    fn lookup(&self) -> Option<Query> {
        let logins = self.logins.clone();
        match &self.choice {
            Choice::Take(_) | Choice::Build => None,
            Choice::Unpinned(image) => Some(Query { image: image.clone(), logins, ..Query::default() }),
            Choice::LookUp => {
                let current = self.current().map(|current| current.reference).unwrap_or_default();
                Some(Query { image: self.name.clone(), logins, asks_registry: true, current, stack: self.stack.clone() })
            }
        }
    }

    /// The image that the service has, if the request names that one.
    fn current(&self) -> Option<Image> {
        self.before.map(Image::of).filter(|current| current.is_named_by(&self.name))
    }

    /// `found` is the answer to [`Self::lookup`].
    fn apply(&self, spec: &mut v1::ServiceSpec, found: Option<&Result<Image, Failure>>) -> Result<Pinned, Failure> {
        let current = self.current();
        let image = match (&self.choice, found) {
            (Choice::Take(image), _) | (_, Some(Ok(image))) => Some(image.clone()),
            (_, Some(Err(failure))) => choice::without_answer(&self.name, &self.source, current.as_ref(), failure)?,
            (_, None) => None,
        };
        // What was once built or loaded under the tag is no substitute for the service's own sources.
        let is_built_instead = |image: &Image| image.is_local_build && choice::may_build(&self.name, &self.source);
        let Some(image) = image.filter(|image| !is_built_instead(image)) else {
            if let Some(current) = current {
                current.apply(spec, None);
            }
            return Ok(Pinned { needs_build: true, ..Pinned::default() });
        };
        let local_digest = ImageParts::of(&image.reference).digest.filter(|_| image.is_local_build).map(str::to_owned);
        Ok(Pinned { needs_build: false, local_digest, warnings: image.apply(spec, current.as_ref()) })
    }
}

/// Calls `call` once for each key.
pub(crate) async fn concurrently<K: Ord + Clone, F: Future>(keys: BTreeSet<K>, call: impl Fn(K) -> F) -> BTreeMap<K, F::Output> {
    let calls: Vec<_> = keys.iter().map(|key| Box::pin(call(key.clone()))).collect();
    let answers: Vec<F::Output> = stream::iter(calls).buffered(IMAGE_LOOKUPS).collect().await;
    keys.into_iter().zip(answers).collect()
}
