//! What a service shares with another one, which is its primary: `pid`, `ipc`, `volumes_from`, and the network.

use std::collections::BTreeSet;

use rcon_proto::{
    Message,
    sidecars::{self, PREFIX},
    v1::{self, mount::Source},
};

use super::{Converter, Services, field::Field, mounts};
use crate::{Problem, limits::Budget};

impl Converter<'_> {
    /// Gives the service in `service:KEY` its name in the cluster, and leaves other values as they are.
    pub(super) fn reference(&self, text: &str) -> String {
        text.strip_prefix(PREFIX).map_or_else(|| text.to_owned(), |key| format!("{PREFIX}{}", self.scoped(key)))
    }

    pub(super) fn share(&self, service: Field<'_>, container: &mut v1::CreateContainerRequest) {
        let security = container.security.get_or_insert_default();
        [security.pid, security.ipc] = ["pid", "ipc"].map(|key| self.reference(&service.get(key).string()));
        let reference = |text: &str| {
            text.split_once(':').is_none_or(|(_, mode)| ["ro", "rw"].contains(&mode)).then(|| format!("{PREFIX}{}", self.scoped(text)))
        };
        container.volumes_from = service.get("volumes_from").items().filter_map(|item| item.parse("SERVICE[:ro|rw]", reference)).collect();
    }
}

/// Gives each service the named volumes and binds of its `volumes_from`, so that it claims them too. Its own mounts win, then later entries.
pub fn copy_mounts(services: &mut Services, budget: &mut Budget) -> Result<(), Problem> {
    let order: BTreeSet<(usize, String)> = services.iter().map(|(name, service)| (service.level, name.clone())).collect();
    for (_, name) in order {
        let references = services.get_mut(&name).map(|service| service.container().volumes_from.clone()).unwrap_or_default();
        for reference in references.iter().rev() {
            let Some(primary) = sidecars::primary(reference).and_then(|primary| services.get_mut(primary)) else { continue };
            budget.spend(primary.spec.encoded_len(), &primary.position)?;
            let (mut copies, binds) = (primary.container().mounts.clone(), primary.relative_binds.clone());
            let Some(service) = services.get_mut(&name) else { continue };
            let taken: BTreeSet<String> = service.container().mounts.iter().map(|mount| mount.target.clone()).collect();
            copies.retain(|mount| is_shared(mount) && !taken.contains(&mount.target));
            copies.iter_mut().for_each(|mount| mount.read_only |= reference.ends_with(":ro"));
            service.container().mounts.append(&mut copies);
            service.container().mounts.sort_by(|a, b| a.target.cmp(&b.target));
            service.relative_binds.extend(binds.into_iter().filter(|bind| !taken.contains(&bind.target)));
            service.spec.required_volumes = mounts::external_volumes(&service.spec);
        }
    }
    Ok(())
}

/// Whether another service gets the same files from this mount. A placeholder may expand differently for it.
pub fn is_shared(mount: &v1::Mount) -> bool {
    match &mount.source {
        Some(Source::Volume(v1::VolumeMount { name: source, .. }) | Source::Bind(v1::BindMount { source, .. })) => {
            !source.is_empty() && !source.contains("{{")
        }
        _ => false,
    }
}
