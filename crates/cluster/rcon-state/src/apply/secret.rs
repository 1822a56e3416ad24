//! Operations on secrets and configs. A refusal stays in snapshots for a while, so none quotes data.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::{
    convert,
    secrets::{self, SecretId},
    services::STACK_LABEL,
    v1::{self, ServiceChange},
};
use rcon_types::ServiceId;

use super::{Halt, Transition};
use crate::{
    ObjectKey,
    error::Refusal,
    limits::{MAX_SECRET_BYTES, MAX_SECRETS},
    secrets::references,
    validate,
    workloads::service_name,
};

/// How many services a refusal to remove a secret names.
const NAMED_SERVICES: usize = 8;

impl Transition {
    pub(super) fn put_secret(&mut self, put: &v1::PutSecret) -> Result<(), Halt> {
        self.store_secret(put)?;
        self.collect_released_secrets();
        if put.data.is_some() {
            self.check_capacity()?;
        }
        Ok(())
    }

    /// Removes no version, so that a release may still return a service to an earlier one.
    pub(super) fn store_secret(&mut self, put: &v1::PutSecret) -> Result<(), Halt> {
        self.cluster()?;
        let asked = put.secret.as_ref().ok_or_else(|| Refusal::invalid("field `secret` is missing"))?;
        let id: SecretId = convert::id("secret.id", &asked.id)?;
        let (kind, name) = (v1::SecretKind::try_from(asked.kind).map_err(|_| Refusal::invalid("field `kind` is unknown"))?, &asked.name);
        secrets::check_name(kind, name).map_err(Refusal::invalid)?;
        validate::labels("labels", &asked.labels)?;
        let old = self.state.secret(id);
        let named = self.state.secret_by_name(kind, name).map(|(named, _)| named);
        if old.map_or(0, |old| old.version) != asked.version || named != old.map(|_| id) {
            return Err(changed_in_between(asked).into());
        }
        let secret = v1::Secret {
            version: self.index,
            created_ms: old.map_or(self.time_ms, |old| old.created_ms),
            updated_ms: self.time_ms,
            data_version: old.map_or(0, |old| old.data_version) + u64::from(put.data.is_some()),
            ..asked.clone()
        };
        if secret.data_version == 0 {
            return Err(Refusal::invalid(format!("a new {} needs data", kind.noun())).into());
        }
        self.write_secret(id, Some(secret.clone()));
        let Some(data) = &put.data else { return Ok(()) };
        secrets::check_size(kind, data.data.len()).map_err(Refusal::invalid)?;
        validate::text("template_driver", &data.template_driver)?;
        let data = v1::SecretData { secret_id: secret.id.clone(), data_version: secret.data_version, ..data.clone() };
        self.state.workloads.secrets.write_version(id, secret.data_version, Some(data));
        self.update_users(id, &secret, put)?;
        self.released_secrets.insert(id);
        Ok(())
    }

    pub(super) fn remove_secret(&mut self, id: &[u8]) -> Result<(), Halt> {
        let id: SecretId = convert::id("secret_id", id)?;
        let secret = self.state.secret(id).ok_or_else(|| Refusal::not_found(format!("there is no secret or config {id}")))?;
        let mut users: Vec<String> = self.state.services_of_secret(id).map(|(_, user)| format!("`{}`", service_name(user))).collect();
        if !users.is_empty() {
            users.sort();
            let unnamed = users.len().saturating_sub(NAMED_SERVICES);
            users.truncate(NAMED_SERVICES);
            let (noun, more) = (secret.kind().noun(), if unnamed > 0 { format!(" and {unnamed} more") } else { String::new() });
            let refusal = Refusal::in_use(format!("{noun} `{}` is in use by service {}{more}", secret.name, users.join(", ")));
            return Err(refusal.hint(format!("remove the service first, or run `rconctl service update --{noun}-rm`")).into());
        }
        if let Some((service, route)) = self.state.routes_of_secret(secret).next() {
            let refusal =
                Refusal::in_use(format!("secret `{}` is in use by route {} of service `{service}`", secret.name, route.location()));
            return Err(refusal
                .hint("remove that route first, or give it another `auth` with `rconctl service update --route-add`")
                .into());
        }
        self.write_secret(id, None);
        self.released_secrets.insert(id);
        Ok(())
    }

    /// Refuses a specification that refers to a version which is not stored.
    pub(super) fn check_secrets(&self, spec: &v1::ServiceSpec) -> Result<(), Refusal> {
        let is_stored = |used: &&v1::SecretReference| used.id().is_some_and(|id| self.state.secret_data(id, used.data_version).is_some());
        let Some(missing) = spec.secrets().iter().find(|used| !is_stored(used)) else { return Ok(()) };
        let noun = missing.kind().noun();
        let refusal = Refusal::not_found(format!("version {} of {noun} `{}` was removed", missing.data_version, missing.name));
        Err(refusal.hint(format!("create the {noun} again, and add it with `rconctl service update --{noun}-add`")))
    }

    /// Removes the versions of the released secrets that are neither current, nor in a service's current or previous specification, nor
    /// in a release of the secret's stack.
    ///
    /// Tasks do not count: a node fetches a version before its task starts, and tasks of other specifications are not started.
    pub(super) fn collect_released_secrets(&mut self) {
        // The releases of a stack are read once, however many secrets it has.
        let mut of_stacks: BTreeMap<String, BTreeSet<(SecretId, u64)>> = BTreeMap::new();
        for id in std::mem::take(&mut self.released_secrets) {
            let mut unused: BTreeSet<u64> = self.state.secret_versions(id).collect();
            if let Some(secret) = self.state.secret(id) {
                unused.remove(&secret.data_version);
                for used in self.state.holders_of_secret(id).flat_map(|(_, service)| references(service)) {
                    if used.id() == Some(id) {
                        unused.remove(&used.data_version);
                    }
                }
                if let Some(stack) = secret.labels.get(STACK_LABEL).filter(|_| !unused.is_empty()) {
                    let saved = of_stacks.entry(stack.clone()).or_insert_with(|| self.state.saved_versions(stack).collect());
                    unused.retain(|version| !saved.contains(&(id, *version)));
                }
            }
            for version in unused {
                self.state.workloads.secrets.write_version(id, version, None);
            }
        }
    }

    /// Updates the services that use a secret to its current version.
    fn update_users(&mut self, id: SecretId, secret: &v1::Secret, put: &v1::PutSecret) -> Result<(), Halt> {
        let users: Vec<ServiceId> = self.state.services_of_secret(id).filter(|(_, user)| !user.is_retiring).map(|(user, _)| user).collect();
        let skipped: BTreeSet<_> = put.skipped_services.iter().collect();
        // Reversed, so that the first of several entries for a service counts.
        let statuses = put.updated_services.iter().rev().map(|set| ((set.service_id.clone(), set.spec_version), set));
        let statuses: BTreeMap<_, _> = statuses.collect();
        for user in users {
            let Some(service) = self.state.service(user).filter(|service| !skipped.contains(&service.id)) else { continue };
            // Another secret of the same release may have updated it, to a version that the proposer could not know.
            let is_updated = self.releasing.is_some() && service.spec_version == self.index;
            let oldest = if is_updated { 0 } else { service.spec_version };
            let listed =
                statuses.range((service.id.clone(), oldest)..=(service.id.clone(), service.spec_version)).next().map(|(_, set)| set);
            let update = v1::UpdateService {
                service_id: service.id.clone(),
                spec_version: service.spec_version,
                change: ServiceChange::Update.into(),
                spec: service.spec.as_ref().map(|spec| spec.with_secret_version(id, secret.data_version)),
                status: listed.ok_or_else(|| changed_in_between(secret))?.status.clone(),
                keep_previous_spec: false,
            };
            self.update_service(&update)?;
        }
        Ok(())
    }

    pub(super) fn check_capacity(&self) -> Result<(), Refusal> {
        let secrets = &self.state.workloads.secrets;
        if secrets.count() <= MAX_SECRETS && secrets.index.bytes <= MAX_SECRET_BYTES {
            return Ok(());
        }
        let message = format!("a cluster keeps at most {MAX_SECRETS} secrets and configs, with {} MiB in all", MAX_SECRET_BYTES >> 20);
        Err(Refusal::exhausted(message).hint("remove unused ones with `rconctl secret rm` and `rconctl config rm`"))
    }

    /// No node is sent the data: it fetches what its tasks and routes refer to.
    fn write_secret(&mut self, id: SecretId, secret: Option<v1::Secret>) {
        self.state.workloads.secrets.write(id, secret);
        self.dirty.keys.insert(ObjectKey::Secret(id));
    }
}

fn changed_in_between(secret: &v1::Secret) -> Refusal {
    let message = format!("{} `{}` or a service that uses it was modified concurrently", secret.kind().noun(), secret.name);
    Refusal::conflict(message).hint("read it again and retry")
}
