//! Converts a project into the specifications of a stack.

mod build;
mod container;
mod deploy;
mod devices;
mod field;
mod ignored;
mod jobs;
mod links;
mod logging;
mod mounts;
mod networks;
mod policy;
mod pre_start;
mod secrets;
mod security;
mod sidecars;
pub mod standby;

use std::collections::{BTreeMap, BTreeSet};

use field::{Field, Record};
use rcon_proto::{
    services::RESTART_WITH_LABEL,
    v1::{self, DependencyCondition, RestartCondition, ServiceField},
};
use rcon_types::ContainerName;

use crate::{Building, Diagnostics, Host, IMAGE_LABEL, Project, STACK_LABEL, Service, Stack, limits::Budget, load::references, node::Node};

/// The keys of each field that managers can name in a refusal.
const SETTINGS: &[(ServiceField, &[&str])] = &[
    (ServiceField::Replicas, &["deploy", "replicas"]),
    (ServiceField::MaxConcurrent, &["deploy", "x-rcon", "max_concurrent"]),
    (ServiceField::Schedule, &["deploy", "x-rcon", "schedule"]),
    (ServiceField::Schedule, &["triggers", "schedule"]),
    (ServiceField::Update, &["deploy", "update_config"]),
    (ServiceField::Rollback, &["deploy", "rollback_config"]),
    (ServiceField::Restart, &["deploy", "restart_policy"]),
    (ServiceField::Constraints, &["deploy", "placement", "constraints"]),
    (ServiceField::Spread, &["deploy", "placement", "preferences"]),
    (ServiceField::MaxReplicasPerNode, &["deploy", "placement", "max_replicas_per_node"]),
    (ServiceField::DependsOn, &["depends_on"]),
    (ServiceField::Networks, &["networks"]),
    (ServiceField::Networks, &["network_mode"]),
    (ServiceField::Ports, &["ports"]),
    (ServiceField::Routes, &["deploy", "x-rcon", "routes"]),
    (ServiceField::AllowFrom, &["deploy", "x-rcon", "allow_from"]),
    (ServiceField::AllowTo, &["deploy", "x-rcon", "allow_to"]),
    (ServiceField::Secrets, &["secrets"]),
    (ServiceField::Configs, &["configs"]),
    (ServiceField::Image, &["image"]),
    (ServiceField::Workdir, &["working_dir"]),
    (ServiceField::Hostname, &["hostname"]),
    (ServiceField::StopSignal, &["stop_signal"]),
    (ServiceField::Log, &["logging"]),
    (ServiceField::CapAdd, &["cap_add"]),
    (ServiceField::CapDrop, &["cap_drop"]),
    (ServiceField::Devices, &["devices"]),
    (ServiceField::Ulimits, &["ulimits"]),
    (ServiceField::Sysctls, &["sysctls"]),
];

/// By their names in the cluster.
type Services = BTreeMap<String, Service>;

impl Project {
    /// The stack called `name`. It is complete only if this has added no errors to `diagnostics`.
    pub fn convert(&self, host: &dyn Host, name: &str, diagnostics: &mut Diagnostics) -> Stack {
        self.convert_with(host, name, Building::ByPolicy, diagnostics)
    }

    /// As [`Project::convert`], with a choice of the services that are built.
    pub fn convert_with(&self, host: &dyn Host, name: &str, building: Building, diagnostics: &mut Diagnostics) -> Stack {
        let (mut document, mut steps) = (self.root.clone(), Vec::new());
        if let Some(services) = document.get_mut("services") {
            steps = pre_start::add_jobs(services, name, diagnostics);
            links::add_dependencies(services, diagnostics);
        }
        let record = Record::default();
        let root = Field::new(&document, &record);
        let services = root.get("services");
        let levels = services.node().and_then(|services| diagnostics.check(references::start_levels(services))).unwrap_or_default();
        let entries = services.node().into_iter().flat_map(Node::entries).flat_map(|(_, service)| references::dependencies(service));
        let awaited = entries.filter(|(_, entry)| entry.text_of("condition") == "service_completed_successfully").map(|(name, _)| name);
        let (used, build_secrets, budget) = Default::default();
        let started = services.node().map(jobs::started).unwrap_or_default();
        let (awaited, finishing) = (awaited.collect(), services.node().map(deploy::may_finish).unwrap_or_default());
        let mut converter = Converter { host, name, root, awaited, finishing, started, used, building, build_secrets, budget };
        let services = services.entries().map(|(key, service)| converter.service(key, service, levels.get(key).copied().unwrap_or(0)));
        let mut services: Services = services.map(|service| (service.spec.name.clone(), service)).collect();
        converter.add_link_aliases(&mut services);
        diagnostics.check(sidecars::copy_mounts(&mut services, &mut converter.budget));
        pre_start::complete(&mut services, &steps, diagnostics);
        let services: Vec<Service> = services.into_values().collect();
        if services.is_empty() {
            root.get("services").error("there is no service to deploy", "add one under `services`, or enable a profile with --profile");
        }
        converter.ignore_unused("volumes");
        let variables = self.variables.clone();
        let stack = Stack { name: name.to_owned(), networks: converter.networks(), secrets: converter.secrets(), services, variables };
        stack.check_build_order(diagnostics);
        ignored::warn(&document, &record);
        crate::misplaced_routes::warn(&self.root, &stack, diagnostics);
        let mut found = record.diagnostics.take();
        diagnostics.errors.append(&mut found.errors);
        diagnostics.warnings.append(&mut found.warnings);
        stack
    }
}

struct Converter<'a> {
    host: &'a dyn Host,
    /// Of the stack.
    name: &'a str,
    root: Field<'a>,
    /// The services whose completion another one waits for.
    awaited: BTreeSet<&'a str>,
    /// The services that are not restarted after an exit with 0, unless they ask for it.
    finishing: BTreeSet<&'a str>,
    /// The services and jobs that a deploy starts or schedules.
    started: BTreeSet<&'a str>,
    /// The top-level section and the key of each object that a service uses.
    used: BTreeSet<(&'a str, &'a str)>,
    building: Building,
    /// The keys of the secrets that builds read.
    build_secrets: BTreeSet<&'a str>,
    budget: Budget,
}

impl<'a> Converter<'a> {
    fn service(&mut self, key: &'a str, service: Field<'a>, level: usize) -> Service {
        let name = self.scoped(key);
        if key.contains('.') || key.parse::<ContainerName>().is_err() || name.parse::<ContainerName>().is_err() {
            let hint = "with the stack's name it has at most 63 letters, digits, `-` and `_`, and it starts with a letter or digit";
            service.error(format!("`{name}` is not a valid service name"), hint);
        }
        let mut task = container::task(service, self.host);
        let container = task.container.get_or_insert_default();
        let built_image = self.built_image(key, service);
        if let Some(image) = &built_image {
            container.image.clone_from(image);
        }
        container.labels = self.labels(service.get("labels"));
        let (mounts, relative_binds) = self.mounts(service);
        container.mounts = mounts;
        standby::refuse_misplaced(service);
        container.networks = self.attachments(key, service);
        self.share(service, container);
        let mut labels = self.labels(service.get("deploy").get("labels"));
        standby::add_backup(service.get("deploy").get("x-rcon"), &mut labels);
        labels.insert(IMAGE_LABEL.to_owned(), container.image.clone());
        let endpoint = Some(networks::endpoint(service, &container.networks, self.port_address(service)));
        task.secrets = self.secret_references(service);
        let mut spec = v1::ServiceSpec { name, labels, task: Some(task), endpoint, ..Default::default() };
        spec.required_volumes = mounts::external_volumes(&spec);
        self.dependencies(service, &mut spec);
        deploy::apply(service, self.awaited.contains(key) || jobs::is_job(service), &mut spec);
        if self.finishing.contains(key) && !spec.mode().is_job() {
            deploy::default_restart(service, RestartCondition::OnFailure, &mut spec);
        }
        jobs::apply(service, self.started.contains(key), &mut spec);
        self.password_files(service, &mut spec);
        self.policy(service, &mut spec);
        let platform = spec.task.as_ref().and_then(|task| task.placement.as_ref()?.platforms.first());
        let build = built_image.and_then(|image| self.build(service, image, platform));
        // These have had their effect when the files were loaded.
        for key in ["profiles", "env_file", "label_file"] {
            service.get(key).items().for_each(|item| item.entries().for_each(drop));
        }
        let position = |keys: &[&str]| Some(keys.iter().try_fold(service.node()?, |node, key| node.get(key))?.position.clone());
        let settings = SETTINGS.iter().filter_map(|(field, keys)| Some((*field, position(keys)?))).collect();
        let is_kept_on_failure = deploy::is_kept_on_failure(service, &spec);
        // With `build`, the policy chooses between the build and the registry.
        let resolution = build::pull_policy(service).filter(|_| service.peek("build").is_none()).unwrap_or_default();
        Service { position: service.position.clone(), spec, build, relative_binds, resolution, is_kept_on_failure, level, settings }
    }

    fn dependencies(&self, service: Field<'a>, spec: &mut v1::ServiceSpec) {
        let field = service.get("depends_on");
        let entries: BTreeMap<&str, Field<'a>> =
            field.items().map(|item| (item.text().unwrap_or_default(), item)).chain(field.entries()).collect();
        let mut followed = Vec::new();
        for (key, entry) in entries {
            let optional = entry.get("required").text() == Some("false");
            let condition = match entry.get("condition").text() {
                Some("service_healthy") => DependencyCondition::Healthy,
                Some("service_completed_successfully") => DependencyCondition::CompletedSuccessfully,
                _ => DependencyCondition::Started,
            };
            if entry.get("restart").is_true() {
                followed.push(self.scoped(key));
            }
            match self.root.get("services").peek(key) {
                Some(other) if jobs::is_scheduled(other) => {
                    entry.error(format!("job `{key}` runs on its schedule, not at a deploy"), "depend on a copy of it without a schedule");
                }
                Some(_) => spec.depends_on.push(v1::ServiceDependency { service: self.scoped(key), condition: condition.into(), optional }),
                None if optional => entry.ignore(&format!("service `{key}` is not deployed")),
                None => entry.error(format!("there is no service `{key}`"), "correct the name, or remove the dependency"),
            }
        }
        spec.labels.extend((!followed.is_empty()).then(|| (RESTART_WITH_LABEL.to_owned(), followed.join(","))));
    }

    /// The top-level definition of what a service refers to.
    fn definition(&mut self, section: &'a str, key: &'a str, reference: Field<'a>) -> Field<'a> {
        let definition = self.root.get(section).get(key);
        if !definition.is_present() && !matches!((section, key), ("networks", "default" | "bridge")) {
            let hint = format!("add `{key}:` under the top-level `{section}`, with `external: true` if it already exists");
            reference.error(format!("`{key}` is not defined"), hint);
        }
        self.used.insert((section, key));
        definition
    }

    fn ignore_unused(&self, section: &'a str) {
        let unused = self.root.get(section).entries().filter(|(key, _)| !self.used.contains(&(section, *key)));
        unused.for_each(|(_, definition)| definition.ignore("no service uses it"));
    }

    /// The name in the cluster of a network, volume, secret or config.
    fn object_name(&self, key: &str, definition: Field<'a>) -> String {
        definition.get("name").text().filter(|name| !name.is_empty()).map_or_else(|| self.scoped(key), str::to_owned)
    }

    fn scoped(&self, key: &str) -> String {
        format!("{}_{key}", self.name)
    }

    fn labels(&self, labels: Field<'a>) -> BTreeMap<String, String> {
        let mut labels = labels.pairs();
        labels.insert(STACK_LABEL.to_owned(), self.name.to_owned());
        labels
    }
}
