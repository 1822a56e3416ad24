//! Secrets and configs with their versions, and how they are read.

use std::sync::Arc;

use imbl::OrdMap;
use rcon_proto::{
    secrets::SecretId,
    v1::{self, SecretKind},
};
use rcon_types::ServiceId;

use crate::{
    State,
    index::{first, last},
};

#[derive(Debug, Clone, Default)]
pub(crate) struct Secrets {
    objects: OrdMap<SecretId, Arc<v1::Secret>>,
    versions: OrdMap<(SecretId, u64), Arc<v1::SecretData>>,
    pub(crate) index: SecretIndex,
}

/// Derived from the objects alone; never in a snapshot.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct SecretIndex {
    names: OrdMap<(SecretKind, String), SecretId>,
    /// The data of all versions.
    pub(crate) bytes: usize,
}

impl Secrets {
    pub(crate) fn count(&self) -> usize {
        self.objects.len()
    }

    /// Stores or removes a secret, without its versions.
    pub(crate) fn write(&mut self, id: SecretId, secret: Option<v1::Secret>) {
        if let Some(old) = self.objects.remove(&id) {
            self.index.names.remove(&(old.kind(), old.name.clone()));
        }
        if let Some(secret) = secret {
            self.index.names.insert((secret.kind(), secret.name.clone()), id);
            self.objects.insert(id, Arc::new(secret));
        }
    }

    /// Stores or removes one version.
    pub(crate) fn write_version(&mut self, id: SecretId, version: u64, data: Option<v1::SecretData>) {
        if let Some(old) = self.versions.remove(&(id, version)) {
            self.index.bytes -= old.data.len();
        }
        if let Some(data) = data {
            self.index.bytes += data.data.len();
            self.versions.insert((id, version), Arc::new(data));
        }
    }

    pub(crate) fn all_versions(&self) -> impl Iterator<Item = &v1::SecretData> {
        self.versions.values().map(Arc::as_ref)
    }
}

impl State {
    /// A secret or config.
    #[must_use]
    pub fn secret(&self, id: SecretId) -> Option<&v1::Secret> {
        self.workloads.secrets.objects.get(&id).map(Arc::as_ref)
    }

    /// All secrets and configs, in order of their ids.
    pub fn secrets(&self) -> impl Iterator<Item = (SecretId, &v1::Secret)> {
        self.workloads.secrets.objects.iter().map(|(id, secret)| (*id, secret.as_ref()))
    }

    /// The secret or config of a name.
    #[must_use]
    pub fn secret_by_name(&self, kind: SecretKind, name: &str) -> Option<(SecretId, &v1::Secret)> {
        let id = *self.workloads.secrets.index.names.get(&(kind, name.to_owned()))?;
        Some((id, self.secret(id)?))
    }

    /// One version of a secret or config.
    #[must_use]
    pub fn secret_data(&self, id: SecretId, version: u64) -> Option<&v1::SecretData> {
        self.workloads.secrets.versions.get(&(id, version)).map(Arc::as_ref)
    }

    /// The numbers of the versions that are kept, oldest first.
    pub fn secret_versions(&self, id: SecretId) -> impl Iterator<Item = u64> + '_ {
        self.workloads.secrets.versions.range((id, 0)..=(id, u64::MAX)).map(|((_, version), _)| *version)
    }

    /// The services whose current specification refers to a secret or config, in order of their ids.
    pub fn services_of_secret(&self, id: SecretId) -> impl Iterator<Item = (ServiceId, &v1::Service)> {
        self.holders_of_secret(id)
            .filter(move |(_, service)| service.spec.iter().flat_map(v1::ServiceSpec::secrets).any(|used| used.id() == Some(id)))
    }

    /// The services whose current or previous specification does.
    pub(crate) fn holders_of_secret(&self, id: SecretId) -> impl Iterator<Item = (ServiceId, &v1::Service)> {
        let ids = self.workloads.index.secret_services.range((id, first())..=(id, last()));
        ids.filter_map(|(_, service)| Some((*service, self.service(*service)?)))
    }
}

/// The references of a service's current and previous specification.
pub(crate) fn references(service: &v1::Service) -> impl Iterator<Item = &v1::SecretReference> {
    service.spec.iter().chain(&service.previous_spec).flat_map(v1::ServiceSpec::secrets)
}
