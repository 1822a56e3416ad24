//! The image build of a service.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use rcon_proto::{Bytes, v1};

use crate::{Diagnostics, Host, Position, Stack, path, stack::Source};

/// Which services with `build` are built.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Building {
    /// Those without `image`, and the others as their `pull_policy` says.
    ByPolicy,
    /// All of them, as with `--build`.
    All,
}

/// What the key `build` of a service asks for.
pub struct Build {
    /// Where the key is.
    pub position: Position,
    /// The name of the result, which is the image of the service.
    pub image: String,
    /// Whether it runs at each deploy, or only when the managers ask for it.
    pub policy: v1::BuildPolicy,
    /// The directory of the context; absolute. Empty with `remote_context`.
    pub context: PathBuf,
    /// The context, if it is a Git address or another URL.
    pub remote_context: Option<String>,
    /// Where the instructions are.
    pub dockerfile: Dockerfile,
    /// The additional contexts that are directories, by name; absolute.
    pub directories: BTreeMap<String, PathBuf>,
    /// The additional contexts that are services, with the names of their images.
    pub service_contexts: BTreeMap<String, String>,
    /// By id, the socket of an SSH agent or a private key; `None` for the user's agent.
    pub ssh: BTreeMap<String, Option<PathBuf>>,
    /// Without the Dockerfile, the secrets and the logins.
    pub(crate) head: v1::BuildHead,
    pub(crate) secrets: Vec<BuildSecret>,
    /// What is wrong with a build that may not have to run.
    pub(crate) deferred: Diagnostics,
}

/// The source of a build's instructions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Dockerfile {
    /// `Dockerfile` in the context.
    Default,
    /// An absolute path, which may be outside the context. With a remote context, a path in that.
    File(PathBuf),
    /// The instructions themselves.
    Text(Vec<u8>),
}

/// A secret that `RUN --mount=type=secret` can mount.
pub(crate) struct BuildSecret {
    pub id: String,
    pub position: Position,
    pub source: Source,
}

/// Whether a context is named by a URL or a Git address, and not by a path.
#[must_use]
pub fn is_remote_context(source: &str) -> bool {
    source.contains("://") || source.starts_with("git@")
}

/// The indices of `count` builds in their order, except that each follows those that it `needs`, unless they form a cycle.
pub fn build_order(count: usize, needs: impl Fn(usize, usize) -> bool) -> Vec<usize> {
    let (mut ordered, mut path, mut is_visited) = (Vec::new(), Vec::new(), vec![false; count]);
    // Depth first: a build is added when none that it needs is left.
    while ordered.len() < count {
        match (0..count).find(|&index| !is_visited[index] && path.last().is_none_or(|&last| needs(last, index))) {
            Some(index) => {
                is_visited[index] = true;
                path.push(index);
            }
            None => ordered.extend(path.pop()),
        }
    }
    ordered
}

impl Build {
    /// Whether both read the same directories and SSH keys.
    #[must_use]
    pub fn has_inputs_of(&self, other: &Self) -> bool {
        (&self.context, &self.directories, &self.ssh) == (&other.context, &other.directories, &other.ssh)
            && self.remote_context == other.remote_context
    }

    /// The names of its result.
    #[must_use]
    pub fn tags(&self) -> &[String] {
        &self.head.tags
    }

    fn context_images(&self) -> BTreeSet<&String> {
        self.service_contexts.values().collect()
    }

    /// The settings of the build with its secrets, each of at most `secret_limit_bytes`. The caller adds the Dockerfile and the logins.
    /// Call it only for a build that is to run: it reports the problems that do not count otherwise.
    pub fn head(&self, host: &dyn Host, secret_limit_bytes: usize, diagnostics: &mut Diagnostics) -> v1::BuildHead {
        diagnostics.errors.extend(self.deferred.errors.iter().cloned());
        diagnostics.warnings.extend(self.deferred.warnings.iter().cloned());
        let mut head = self.head.clone();
        for secret in &self.secrets {
            let data = match &secret.source {
                Source::External => None,
                Source::Text(text) => Some(text.clone().into_bytes()),
                Source::File(file) => {
                    diagnostics.check(host.read(file, secret_limit_bytes).map_err(|error| path::unreadable(&secret.position, file, &error)))
                }
            };
            head.secrets.extend(data.map(|data| (secret.id.clone(), Bytes::from(data))));
        }
        head
    }
}

impl Stack {
    /// The builds of its services. A service's dependencies come first, so that its Dockerfile can start from their images.
    /// So do the services that are its additional contexts.
    #[must_use]
    pub fn builds(&self) -> Vec<&Build> {
        let mut services: Vec<_> = self.services.iter().collect();
        services.sort_by_key(|service| service.level);
        let builds: Vec<&Build> = services.into_iter().filter_map(|service| service.build.as_ref()).collect();
        let needed: Vec<_> = builds.iter().map(|build| build.context_images()).collect();
        build_order(builds.len(), |a, b| needed[a].contains(&builds[b].image)).into_iter().map(|index| builds[index]).collect()
    }

    /// Refuses builds that need each other's images.
    pub(crate) fn check_build_order(&self, diagnostics: &mut Diagnostics) {
        let mut builds = self.builds();
        builds.retain(|build| build.policy == v1::BuildPolicy::Always);
        for (index, build) in builds.iter().enumerate() {
            let needed = build.context_images();
            if let Some(later) = builds[index..].iter().find(|later| needed.contains(&later.image)) {
                let message = format!("the additional contexts form a cycle through image `{}`", later.image);
                diagnostics.errors.insert(build.position.problem(message, "remove one of the `service:` contexts"));
            }
        }
    }
}
