//! A stack as the request of a deploy, and the managers' answer at the lines of its files.

use std::collections::BTreeMap;

use rcon_proto::v1::{self, BuildPolicy, ObjectKind, SecretKind};
use rcon_types::{Failure, FailureKind, registry::ImageParts};

use crate::{Diagnostics, Host, Network, Position, Secret, Service, Stack};

impl Stack {
    /// Reads the secrets and configs, and returns all that the files say. The caller adds the options, the logins and what it has built.
    pub fn request(&self, host: &dyn Host, resolution: v1::ImageResolution, diagnostics: &mut Diagnostics) -> v1::DeployRequest {
        // A service gets the result of any build that has its image as a tag.
        let mut policies = BTreeMap::new();
        for build in self.services.iter().filter_map(|service| service.build.as_ref()) {
            for tag in build.tags() {
                let policy = policies.entry(key(tag)).or_insert(build.policy);
                *policy = build.policy.max(*policy);
            }
        }
        let service = |service: &Service| {
            let build = policies.get(&key(service.image())).copied().unwrap_or(BuildPolicy::Never);
            // Of the flag and the file, the one that looks up less counts.
            let image =
                v1::ImageSource { resolution: resolution.max(service.resolution).into(), build: build.into(), ..Default::default() };
            v1::DesiredService {
                spec: Some(service.spec.clone()),
                image: Some(image),
                kept_on_failure: service.is_kept_on_failure,
                relative_binds: service.relative_binds.clone(),
            }
        };
        let network = |network: &Network| v1::DesiredNetwork { spec: Some(network.spec.clone()), is_external: network.is_external };
        let secret = |secret: &Secret| {
            let external = || v1::PutSecretRequest { kind: secret.kind.into(), name: secret.name.clone(), ..Default::default() };
            v1::DesiredSecret { secret: Some(secret.request(host, diagnostics).unwrap_or_else(external)) }
        };
        let mut services: Vec<&Service> = self.services.iter().collect();
        services.sort_by_key(|service| service.level);
        v1::DeployRequest {
            networks: self.networks.iter().map(network).collect(),
            secrets: self.secrets.iter().map(secret).collect(),
            services: services.into_iter().map(service).collect(),
            set_variables: self.variables.with_value(),
            unset_variables: self.variables.unset.keys().cloned().collect(),
            is_complete: true,
            ..Default::default()
        }
    }

    /// Moves the refusals and warnings of objects that the files define to `diagnostics`. Other objects keep theirs.
    pub fn locate(&self, objects: &mut [v1::PlannedObject], diagnostics: &mut Diagnostics) {
        let services: BTreeMap<&str, &Service> = self.services.iter().map(|service| (service.spec.name.as_str(), service)).collect();
        let kind = |secret: &Secret| if secret.kind == SecretKind::Config { ObjectKind::Config } else { ObjectKind::Secret };
        let mut positions: BTreeMap<(ObjectKind, String), &Position> = BTreeMap::new();
        positions.extend(self.networks.iter().map(|network| ((ObjectKind::Network, network.spec.name.clone()), &network.position)));
        positions.extend(self.secrets.iter().map(|secret| ((kind(secret), secret.name.clone()), &secret.position)));
        positions.extend(self.variables.unset.iter().map(|(name, position)| ((ObjectKind::Variable, name.clone()), position)));
        for object in objects {
            let position = match object.kind() {
                ObjectKind::Service => services.get(object.name.as_str()).map(|service| service.position_of_field(object.refused_field())),
                kind => positions.get(&(kind, object.name.clone())).copied(),
            };
            let Some(position) = position else { continue };
            diagnostics.errors.extend(object.failure.take().map(|detail| position.refusal(&refusal(detail))));
            diagnostics.warnings.extend(object.warnings.drain(..).map(|warning| position.problem(warning, "")));
        }
    }
}

/// Why the managers refuse an object.
#[must_use]
pub fn refusal(detail: v1::FailureDetail) -> Failure {
    Failure { causes: detail.causes, hint: detail.hint, ..Failure::new(FailureKind::InvalidArgument, detail.message) }
}

/// Equal for all spellings of an image's name.
fn key(image: &str) -> (&str, &str, &str, Option<&str>) {
    let ImageParts { host, repository, tag, digest } = ImageParts::of(image);
    (host, repository, tag, digest)
}
