//! Asks the `Images` service of this manager's own node.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::v1::{self, ImageSearch};
use rcon_rpc::{Channel, status_to_failure, v1::images_client::ImagesClient};
use rcon_state::State;
use rcon_types::{Failure, FailureKind, registry::ImageParts};
use tokio::time::{Instant, timeout_at};

use super::choice::{Image, image_of};
use crate::limits::IMAGE_LOOKUPS_DEADLINE;

/// A user and a secret.
pub(super) type Login = (String, String);

/// A question about an image. Services with equal ones share the answer.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Query {
    pub image: String,
    /// Tried in this order.
    pub logins: Vec<Login>,
    /// Otherwise the image is not pinned.
    pub asks_registry: bool,
    /// The image that the service has under that tag, or nothing.
    pub current: String,
    pub stack: Option<String>,
}

/// The lookups of one request.
pub(super) struct Node {
    channel: Result<Channel, Failure>,
    architectures: Vec<String>,
    /// The stacks that have built an image, by its digest.
    builders: BTreeMap<String, BTreeSet<String>>,
    deadline: Instant,
}

impl Node {
    /// Reads only as much of the state as `queries` need.
    pub(super) fn new(channel: Result<Channel, Failure>, state: &State, queries: &BTreeSet<Query>) -> Self {
        let architectures = queries.iter().any(|query| !query.asks_registry).then(|| rcon_planner::architectures(state));
        Self {
            channel,
            architectures: architectures.into_iter().flatten().map(str::to_owned).collect(),
            builders: if queries.iter().any(|query| query.stack.is_some()) { builders(state) } else { BTreeMap::new() },
            deadline: Instant::now() + IMAGE_LOOKUPS_DEADLINE,
        }
    }

    /// Fails only for an image that is to be pinned.
    pub(super) async fn find(&self, query: Query) -> Result<Image, Failure> {
        if !query.asks_registry {
            let platforms = timeout_at(self.deadline, Box::pin(self.platforms(&query))).await.ok().flatten().unwrap_or_default();
            return Ok(Image { reference: query.image, platforms, ..Image::default() });
        }
        let late = || Failure::new(FailureKind::DeadlineExceeded, "the registries have taken too long").hint("try again later");
        timeout_at(self.deadline, Box::pin(self.pin(&query))).await.map_err(|_| late())?
    }

    async fn platforms(&self, query: &Query) -> Option<Vec<String>> {
        let (image, architectures) = (query.image.clone(), self.architectures.clone());
        let request = v1::FindPlatformsRequest { image, credentials: query.logins.first().map(credentials), architectures };
        if request.architectures.is_empty() {
            return None;
        }
        Some(self.client().ok()?.find_platforms(request).await.ok()?.into_inner().platforms)
    }

    async fn pin(&self, query: &Query) -> Result<Image, Failure> {
        let mut found = self.resolve(query, ImageSearch::Everywhere).await?;
        let stacks = ImageParts::of(&found.reference).digest.and_then(|digest| self.builders.get(digest)).filter(|_| found.is_local_build);
        let is_built = stacks.zip(query.stack.as_ref()).is_some_and(|(stacks, own)| stacks.contains(own));
        // Tags on nodes are shared by all stacks. A digest is the user's own choice.
        let is_foreign = !is_built && query.stack.is_some() && ImageParts::of(&query.image).digest.is_none();
        if let Some(other) = stacks.and_then(BTreeSet::first).filter(|_| is_foreign) {
            found = self.resolve(query, ImageSearch::Registry).await.map_err(|failure| {
                let hint = "give this service a `build` or another `image`; to run the other stack's build, name its digest";
                failure.during(format!("the cluster's image of that name is a build of stack {other}")).hint(hint)
            })?;
        }
        let v1::ResolveImageResponse { reference, platforms, warnings, is_local_build } = found;
        Ok(Image { reference, platforms, is_built, is_local_build, warnings })
    }

    async fn resolve(&self, query: &Query, search: ImageSearch) -> Result<v1::ResolveImageResponse, Failure> {
        let client = self.client()?;
        let ask = |credentials: Option<v1::RegistryCredentials>| {
            let mut client = client.clone();
            let request =
                v1::ResolveImageRequest { image: query.image.clone(), credentials, current: query.current.clone(), search: search.into() };
            Box::pin(async move { Ok::<_, Failure>(client.resolve(request).await.map_err(status_to_failure)?.into_inner()) })
        };
        with_logins(&query.logins, ask).await
    }

    fn client(&self) -> Result<ImagesClient<Channel>, Failure> {
        self.channel.clone().map(ImagesClient::new)
    }
}

/// The registry's answer to the first login that gets one, else the outcome of the first that is not denied.
async fn with_logins<F: Future<Output = Result<v1::ResolveImageResponse, Failure>>>(
    logins: &[Login],
    ask: impl Fn(Option<v1::RegistryCredentials>) -> F,
) -> Result<v1::ResolveImageResponse, Failure> {
    // The last attempt is anonymous: an expired login must not block a public image.
    let attempts: Vec<_> = logins.iter().map(|login| Some(credentials(login))).chain([None]).collect();
    // A denial comes at once. To ask a silent registry again would use up the deadline.
    let (mut denial, mut fallback, patience) = (None, None, Instant::now() + IMAGE_LOOKUPS_DEADLINE / 10);
    for credentials in attempts {
        match ask(credentials).await {
            Ok(found) if !found.is_local_build => return Ok(found),
            Err(failure) if failure.kind == FailureKind::PermissionDenied => denial = denial.or(Some(failure)),
            Err(failure) if failure.kind != FailureKind::FailedPrecondition => return fallback.unwrap_or(Err(failure)),
            outcome if Instant::now() > patience => return fallback.unwrap_or(outcome),
            // A node's image, or its refusal as too old, may hide a denial.
            outcome => fallback = fallback.or(Some(outcome)),
        }
    }
    fallback.unwrap_or_else(|| Err(denial.unwrap_or_else(|| Failure::new(FailureKind::PermissionDenied, "access is denied"))))
}

fn credentials((user, secret): &Login) -> v1::RegistryCredentials {
    v1::RegistryCredentials { user: user.clone(), secret: secret.clone() }
}

fn builders(state: &State) -> BTreeMap<String, BTreeSet<String>> {
    let stored = state.services().flat_map(|(_, service)| service.spec.iter().chain(&service.previous_spec));
    let mut builders: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for spec in stored.chain(state.saved_specs()).filter(|spec| spec.has_built_image) {
        if let Some((digest, stack)) = image_of(spec).and_then(|image| ImageParts::of(image).digest).zip(spec.stack()) {
            builders.entry(digest.to_owned()).or_default().insert(stack.to_owned());
        }
    }
    builders
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use futures::FutureExt;

    use super::*;

    #[test]
    fn an_image_of_a_node_stands_in_only_after_all_logins() {
        let found = |is_local_build| Ok(v1::ResolveImageResponse { is_local_build, ..Default::default() });
        let logins = ["sent", "stored"].map(|user| (user.to_owned(), String::new()));
        for denied in [found(true), Err(Failure::new(FailureKind::FailedPrecondition, "too old"))] {
            for (accepted, expected) in [("stored", found(false)), ("", found(false)), ("other", denied.clone())] {
                let ask = |login: Option<v1::RegistryCredentials>| {
                    ready(if login.unwrap_or_default().user == accepted { found(false) } else { denied.clone() })
                };
                assert_eq!(with_logins(&logins, ask).now_or_never(), Some(expected), "{accepted}");
            }
        }
    }
}
