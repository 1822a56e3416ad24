//! Cache keys.
//!
//! No list of fields is kept by hand. An operation is serialized whole; it can name other files only by an index into the step's inputs;
//! and each input needs a digest. Steps, inputs and requests are destructured without `..`, so a new field does not compile until it has
//! been put into the key or left out here.

use std::fmt;

use rcon_proto::{Message, v1};
use rcon_types::{Failure, FailureKind};
use serde::{Serialize, Serializer};
use sha2::{Digest, Sha256};

use super::{Input, Mount, Step};

/// Raise it when a release gives another result for the same operation and inputs. That invalidates every cached step.
const FORMAT_VERSION: u32 = 1;

/// The SHA-256 of everything that decides the result of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CacheKey(pub [u8; 32]);

/// A part of an operation that is deliberately left out of the cache key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Unkeyed<T>(pub T);

impl Step {
    /// `parent` identifies the state that the step starts with, and is none for `scratch`. `input_digests` has, for each of
    /// [`Step::inputs`], a digest that changes whenever the selected files do.
    ///
    /// # Errors
    /// When an input has no digest.
    pub fn cache_key(&self, parent: Option<&str>, input_digests: &[String]) -> Result<CacheKey, Failure> {
        let Self { text: _, line: _, operation, inputs } = self;
        if inputs.len() != input_digests.len() || input_digests.iter().any(String::is_empty) {
            return Err(Failure::new(FailureKind::Internal, "a cache key needs exactly one digest for each input of its step"));
        }
        let inputs = Vec::from_iter(inputs.iter().map(|Input { origin: _, selection }| selection).zip(input_digests));
        // JSON delimits every value, so different steps never have the same encoding.
        let encoded = serde_json::to_vec(&(FORMAT_VERSION, parent, operation, inputs))
            .map_err(|error| Failure::from_error(FailureKind::Internal, &error).during("could not encode a cache key"))?;
        Ok(CacheKey(Sha256::digest(encoded).into()))
    }
}

impl fmt::Display for CacheKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl<T> Serialize for Unkeyed<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_unit()
    }
}

/// What a `RUN` step can observe of a request without the planner's help.
#[derive(Debug)]
pub(crate) struct RunSettings {
    sandbox_digest: [u8; 32],
    secret_ids: Vec<String>,
    ssh_ids: Vec<String>,
}

impl RunSettings {
    pub fn of(head: &v1::BuildHead) -> Self {
        let v1::BuildHead {
            network,
            extra_hosts,
            resources,
            ulimits,
            shm_size_bytes,
            secrets,
            ssh_ids,
            // These reach a step only through its operation, its parent or its inputs.
            dockerfile: _,
            dockerfile_text: _,
            target: _,
            build_args: _,
            platform: _,
            git_context: _,
            contexts: _,
            directories: _,
            pull: _,
            // No step sees these.
            tags: _,
            labels: _,
            no_cache: _,
            credentials: _,
            hold_image: _,
        } = head;
        // Clients spell the defaults differently, and still share the cache.
        let sandbox = v1::BuildHead {
            network: if network == "default" { String::new() } else { network.clone() },
            extra_hosts: extra_hosts.clone(),
            resources: Some(resources.clone().unwrap_or_default()),
            ulimits: ulimits.clone(),
            shm_size_bytes: shm_size_bytes.filter(|bytes| *bytes != 0),
            ..v1::BuildHead::default()
        };
        Self {
            sandbox_digest: Sha256::digest(sandbox.encode_to_vec()).into(),
            secret_ids: secrets.keys().cloned().collect(),
            ssh_ids: ssh_ids.clone(),
        }
    }

    /// The digest for a step with these mounts. It says which of their secrets and agents exist, so that a step that ran without an
    /// optional secret runs again when it is given.
    pub fn digest(&self, mounts: &[Mount]) -> String {
        let present = mounts.iter().filter_map(|mount| match mount {
            Mount::Secret(secret) => Some(self.secret_ids.contains(&secret.id)),
            Mount::Ssh(agent) => Some(self.ssh_ids.contains(&agent.id)),
            Mount::Bind { .. } | Mount::Cache(_) | Mount::Tmpfs { .. } | Mount::Script { .. } => None,
        });
        hex::encode(Sha256::new().chain_update(self.sandbox_digest).chain_update(Vec::from_iter(present.map(u8::from))).finalize())
    }
}
