//! What a deploy has to change: the differences between a stack and the cluster.
//!
//! [`Plan::new`] compares names and networks. Whether secrets and services differ is for the managers to say, in dry runs, whose answers
//! are added with [`Plan::add_secret`] and [`Plan::add_service`].

mod differences;
mod existing;
mod ports;

use rcon_proto::v1;
use rcon_types::{Failure, FailureKind};

use crate::{Diagnostics, STACK_LABEL, Service, Stack};

/// What the cluster has before a deploy.
#[derive(Debug, Default)]
pub struct Cluster {
    /// All overlays.
    pub networks: Vec<v1::Network>,
    /// All secrets and configs.
    pub secrets: Vec<v1::Secret>,
    /// The specifications of the services that have the stack's label.
    pub services: Vec<v1::ServiceSpec>,
    /// Whether it encrypts overlays by default.
    pub encrypts_overlays: bool,
}

impl Cluster {
    /// The specification of a service of the stack.
    #[must_use]
    pub fn service(&self, name: &str) -> Option<&v1::ServiceSpec> {
        self.services.iter().find(|spec| spec.name == name)
    }
}

/// The steps of a deploy, in their order. It prints as the output of a dry run.
#[derive(Debug, Default)]
pub struct Plan {
    stack: String,
    /// The existing networks to encrypt or to keep plain, by name.
    pub encryptions: Vec<(String, Encryption)>,
    /// The names of the services to prune.
    pub removals: Vec<String>,
    /// The names of the services that the files no longer have, and that stay because the deploy does not prune.
    pub orphans: Vec<String>,
    /// The networks to create, those with subnets of their own first.
    pub networks: Vec<v1::NetworkSpec>,
    /// The secrets and configs to create or change.
    pub secrets: Vec<SecretStep>,
    /// Current specifications without the ports and routes that other services take, where no order of the updates frees them in time.
    pub port_releases: Vec<v1::ServiceSpec>,
    /// All services of the stack.
    pub services: Vec<ServiceStep>,
}

/// What a deploy does to an existing network that is plain, or whose encryption a node has not confirmed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encryption {
    /// The files ask for encryption, so every node must confirm it.
    Requested,
    /// They say nothing, so it is encrypted, and a node that is down does not hold up the deploy.
    ByDefault,
    /// They say `encrypted: "false"`, which the network then records.
    Declined,
}

/// A secret or config that differs.
#[derive(Debug)]
pub struct SecretStep {
    /// Stores it.
    pub request: v1::PutSecretRequest,
    /// What the request will do.
    pub effect: v1::PutSecretResponse,
}

/// A service of the stack.
#[derive(Debug)]
pub struct ServiceStep {
    /// What to store.
    pub spec: v1::ServiceSpec,
    /// What the managers make of that, and what they have now.
    pub validated: v1::ValidatedService,
    /// Whether the service is in [`Plan::port_releases`]. That specification must not become its rollback target.
    pub follows_port_release: bool,
    level: usize,
}

impl Plan {
    /// Starts a plan. Sorts the stack's services into the order in which they are stored, and carries their force counters over.
    pub fn new(stack: &mut Stack, cluster: &Cluster, prune: bool, diagnostics: &mut Diagnostics) -> Self {
        for service in &mut stack.services {
            let current = cluster.service(&service.spec.name).and_then(|spec| spec.task.as_ref());
            service.spec.task.get_or_insert_default().force_update = current.map_or(0, |task| task.force_update);
        }
        // A dependency comes first, or its old tasks would satisfy the condition. Updates come first, since they may free ports.
        stack.services.sort_by_cached_key(|service| (service.level, cluster.service(&service.spec.name).is_none()));
        let port_releases = ports::order(&mut stack.services, cluster);
        let is_orphan = |spec: &&v1::ServiceSpec| !stack.services.iter().any(|service| service.spec.name == spec.name);
        let orphans: Vec<String> = cluster.services.iter().filter(is_orphan).map(|spec| spec.name.clone()).collect();
        let (removals, orphans) = if prune { (orphans, Vec::new()) } else { (Vec::new(), orphans) };
        existing::check_secrets(stack, cluster, diagnostics);
        Self {
            stack: stack.name.clone(),
            encryptions: existing::encryptions(stack, cluster),
            removals,
            orphans,
            port_releases,
            networks: existing::missing_networks(stack, cluster, diagnostics),
            ..Self::default()
        }
    }

    /// Adds the answer to the dry run of a secret or config.
    pub fn add_secret(&mut self, request: v1::PutSecretRequest, effect: v1::PutSecretResponse) {
        if effect.created || effect.data_changed || effect.labels_changed {
            self.secrets.push(SecretStep { request, effect });
        }
    }

    /// The request that checks the stack's services as if the steps so far were done. Its answer begins with one entry for each port release.
    #[must_use]
    pub fn validation(&self, stack: &Stack) -> v1::ValidateServicesRequest {
        let versioned = self.secrets.iter().filter(|step| step.effect.created || step.effect.data_changed);
        let encrypted = self.encryptions.iter().filter(|(_, step)| *step != Encryption::Declined);
        v1::ValidateServicesRequest {
            specs: self.port_releases.iter().chain(stack.services.iter().map(|service| &service.spec)).cloned().collect(),
            planned_networks: self.networks.clone(),
            planned_encryptions: encrypted.map(|(name, _)| name.clone()).collect(),
            planned_secrets: versioned.map(|step| v1::SecretName { kind: step.request.kind, name: step.request.name.clone() }).collect(),
            planned_removals: self.removals.clone(),
        }
    }

    /// Adds the answer about one service of [`Plan::validation`], in order.
    pub fn add_service(&mut self, service: &Service, validated: v1::ValidatedService, diagnostics: &mut Diagnostics) {
        let name = &service.spec.name;
        let follows_port_release = self.port_releases.iter().any(|released| released.name == *name);
        let step = ServiceStep { spec: service.spec.clone(), validated, follows_port_release, level: service.level };
        let problem = match (step.current(), &step.validated.failure) {
            (Some(current), _) if current.labels.get(STACK_LABEL) != Some(&self.stack) => {
                service.position.problem(format!("service `{name}` exists, and is not part of this stack"), "remove it, or rename this one")
            }
            (Some(current), _) if current.mode != service.spec.mode => service.position.problem(
                format!("the mode of service `{name}` cannot be changed"),
                format!("remove it first: `rconctl service rm {name}`"),
            ),
            (_, Some(detail)) => {
                let mut failure = Failure::new(FailureKind::InvalidArgument, &detail.message);
                (failure.causes, failure.hint) = (detail.causes.clone(), detail.hint.clone());
                service.position_of_field(step.validated.refused_field()).refusal(&failure)
            }
            (_, None) => {
                diagnostics.warnings.extend(step.validated.warnings.iter().map(|warning| service.position.problem(warning, "")));
                return self.services.push(step);
            }
        };
        diagnostics.errors.insert(problem);
    }

    /// The services in groups. Those of a group can be stored at the same time, after the groups before it.
    pub fn service_groups(&self) -> impl Iterator<Item = &[ServiceStep]> {
        let group = |step: &ServiceStep| (step.level, step.current().is_none());
        // A port or a route may pass from one service to another.
        self.services.chunk_by(move |one, next| group(one) == group(next) && !one.changes_ports())
    }
}

impl ServiceStep {
    /// The specification that the cluster has.
    #[must_use]
    pub fn current(&self) -> Option<&v1::ServiceSpec> {
        self.validated.current.as_ref()?.service.as_ref()?.spec.as_ref()
    }

    fn changes_ports(&self) -> bool {
        self.current()
            .zip(self.validated.spec.as_ref())
            .is_some_and(|(current, next)| current.endpoint != next.endpoint || current.routes != next.routes)
    }
}
