//! Registry logins. Each belongs to one service and one repository, so a rollback to another repository finds the login that it had.

use std::sync::Arc;

use imbl::OrdMap;
use rcon_proto::{convert, v1};
use rcon_types::{ServiceId, registry::ImageParts};

use crate::State;

#[derive(Debug, Clone, Default)]
pub(crate) struct Logins {
    /// By host. Only a state that awaits its migration has any.
    pub(crate) shared: OrdMap<String, Arc<v1::RegistryLogin>>,
    /// Each list is ordered by host and repository, and is not empty.
    pub(crate) by_service: OrdMap<ServiceId, Vec<Arc<v1::RegistryLogin>>>,
}

impl Logins {
    /// Stores a login in place of the one with the same key.
    pub(crate) fn put(&mut self, login: v1::RegistryLogin) -> Result<(), convert::Malformed> {
        if login.service_id.is_empty() {
            self.shared.insert(login.host.clone(), Arc::new(login));
        } else {
            self.put_own(convert::id("login.service_id", &login.service_id)?, login);
        }
        Ok(())
    }

    /// The same for a login whose service is known.
    pub(crate) fn put_own(&mut self, service: ServiceId, login: v1::RegistryLogin) {
        let own = self.by_service.entry(service).or_default();
        match own.binary_search_by(|other| (&other.host, &other.repository).cmp(&(&login.host, &login.repository))) {
            Ok(position) => own[position] = Arc::new(login),
            Err(position) => own.insert(position, Arc::new(login)),
        }
    }

    /// In the order of a snapshot.
    pub(crate) fn all(&self) -> impl Iterator<Item = &v1::RegistryLogin> {
        self.shared.values().chain(self.by_service.values().flatten()).map(Arc::as_ref)
    }

    /// The service's own login for the repository of an image.
    pub(crate) fn own(&self, service: ServiceId, image: &str) -> Option<&v1::RegistryLogin> {
        self.by_service.get(&service)?.iter().map(Arc::as_ref).find(|login| is_for(login, image))
    }
}

/// Whether a service's login is for the repository of an image.
pub(crate) fn is_for(login: &v1::RegistryLogin, image: &str) -> bool {
    let image = ImageParts::of(image);
    login.host == image.host && login.repository == image.repository
}

impl State {
    /// The login with which the tasks of a service pull an image.
    #[must_use]
    pub fn service_login(&self, service: ServiceId, image: &str) -> Option<&v1::RegistryLogin> {
        self.workloads.logins.own(service, image).or_else(|| self.registry_login(ImageParts::of(image).host))
    }
}
