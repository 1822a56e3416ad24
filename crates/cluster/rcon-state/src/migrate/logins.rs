//! Registry logins that all services share. Only old entries store them, and the migration gives each service its own.

use std::{mem::take, sync::Arc};

use rcon_proto::v1;
use rcon_types::registry::ImageParts;

use super::Rule;
use crate::{
    State,
    apply::{Halt, Transition},
    error::Refusal,
};

/// The most registries with a shared login.
const MAX_LOGINS: usize = 256;

impl State {
    /// The login that all services share for a registry, until the migration.
    #[must_use]
    pub fn registry_login(&self, host: &str) -> Option<&v1::RegistryLogin> {
        self.workloads.logins.shared.get(host).map(Arc::as_ref)
    }
}

impl Transition {
    pub(crate) fn put_shared_login(&mut self, login: &v1::RegistryLogin) -> Result<(), Halt> {
        self.state.workloads.logins.put(login.clone())?;
        if self.state.workloads.logins.shared.len() > MAX_LOGINS {
            return Err(Refusal::exhausted(format!("a cluster keeps logins for at most {MAX_LOGINS} registries")).into());
        }
        Ok(())
    }

    /// Once logins belong to services, gives each service a copy of the shared logins that it uses, and removes the shared ones.
    pub(crate) fn migrate_logins(&mut self) {
        if self.state.workloads.logins.shared.is_empty() || !self.state.follows(Rule::ServiceLogins) {
            return;
        }
        let shared = take(&mut self.state.workloads.logins.shared);
        for id in self.state.services().map(|(id, _)| id).collect::<Vec<_>>() {
            for image in self.images_in_use(id) {
                if let Some(login) = shared.get(ImageParts::of(&image).host) {
                    self.copy_login(login, id, &image);
                }
            }
        }
    }
}
