//! Stores registry logins, and keeps those of a service in step with its images.

use std::collections::BTreeSet;

use rcon_proto::{Message, convert, v1};
use rcon_types::{ServiceId, registry::ImageParts};

use super::{Halt, Transition};
use crate::{error::Refusal, limits::MAX_LOGIN_BYTES, logins::is_for, validate};

impl Transition {
    pub(super) fn put_registry_login(&mut self, login: &v1::RegistryLogin) -> Result<(), Halt> {
        validate::text("host", &login.host)?;
        if login.host.is_empty() || login.encoded_len() > MAX_LOGIN_BYTES {
            return Err(Refusal::invalid(format!("a registry login needs a host, and has at most {MAX_LOGIN_BYTES} bytes")).into());
        }
        if login.service_id.is_empty() {
            return self.put_shared_login(login);
        }
        let service = convert::id("login.service_id", &login.service_id)?;
        self.state.workloads.logins.put_own(service, login.clone());
        self.remove_unused_logins(service);
        Ok(())
    }

    /// Follows a write or the removal of a service. As in Swarm, its login goes on to another repository, but never to another registry.
    pub(super) fn update_logins(&mut self, id: ServiceId, old: Option<&v1::Service>) {
        let old_image = old.and_then(|old| image_of(old.spec.as_ref()?.task.as_ref()));
        let login = old_image.and_then(|image| self.state.workloads.logins.own(id, image)).cloned();
        let image = self.state.service(id).and_then(|service| image_of(service.spec.as_ref()?.task.as_ref())).map(str::to_owned);
        // A rollback returns to what the service had, which may be no login.
        let is_update = self.state.service(id).is_some_and(|service| service.change() == v1::ServiceChange::Update);
        if let (Some(login), Some(image), true) = (login, image, is_update) {
            self.copy_login(&login, id, &image);
        }
        self.remove_unused_logins(id);
    }

    /// Gives a service a login for an image of the same registry, unless it has one.
    pub(crate) fn copy_login(&mut self, login: &v1::RegistryLogin, id: ServiceId, image: &str) {
        let (logins, parts) = (&mut self.state.workloads.logins, ImageParts::of(image));
        if parts.host == login.host && logins.own(id, image).is_none() {
            logins.put_own(
                id,
                v1::RegistryLogin { service_id: convert::id_bytes(id), repository: parts.repository.to_owned(), ..login.clone() },
            );
        }
    }

    fn remove_unused_logins(&mut self, id: ServiceId) {
        let Some(mut own) = self.state.workloads.logins.by_service.get(&id).cloned() else { return };
        let images = self.images_in_use(id);
        own.retain(|login| images.iter().any(|image| is_for(login, image)));
        if own.is_empty() {
            self.state.workloads.logins.by_service.remove(&id);
        } else {
            self.state.workloads.logins.by_service.insert(id, own);
        }
    }

    /// The images of a service's two specifications and of its unfinished tasks; none once it is removed.
    pub(crate) fn images_in_use(&self, id: ServiceId) -> BTreeSet<String> {
        let Some(service) = self.state.service(id) else { return BTreeSet::new() };
        let specified = service.spec.iter().chain(&service.previous_spec).map(|spec| spec.task.as_ref());
        let active = self.state.tasks_of_service(id).filter(|(_, task)| task.is_active());
        let running = active.filter_map(|(_, task)| self.state.template_of(task)).map(|template| template.task.as_ref());
        let images: BTreeSet<&str> = specified.chain(running).filter_map(image_of).collect();
        images.into_iter().map(str::to_owned).collect()
    }
}

/// The image of a task.
#[must_use]
pub fn image_of(task: Option<&v1::TaskSpec>) -> Option<&str> {
    Some(&task?.container.as_ref()?.image)
}
