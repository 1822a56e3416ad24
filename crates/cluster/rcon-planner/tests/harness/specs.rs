//! Short ways to write specifications.

use rcon_proto::v1::{self, ServiceMode};

use super::log::SMALL_NETWORK;

#[derive(Clone)]
pub struct Spec(pub v1::ServiceSpec);

impl From<Spec> for v1::ServiceSpec {
    fn from(spec: Spec) -> Self {
        spec.0
    }
}

/// The replicated service `web`, with the image `v1`.
pub fn web(replicas: u64) -> Spec {
    Spec(v1::ServiceSpec { name: "web".into(), replicas: Some(replicas), ..Default::default() }).image("v1")
}

pub fn global() -> Spec {
    Spec(v1::ServiceSpec { mode: ServiceMode::Global.into(), replicas: None, ..web(0).0 })
}

pub fn job(completions: u64) -> Spec {
    web(completions).image("batch").with(|spec| spec.set_mode(ServiceMode::ReplicatedJob))
}

pub fn global_job() -> Spec {
    global().image("batch").with(|spec| spec.set_mode(ServiceMode::GlobalJob))
}

impl Spec {
    pub fn with(mut self, edit: impl FnOnce(&mut v1::ServiceSpec)) -> Self {
        edit(&mut self.0);
        self
    }

    pub fn named(self, name: &str) -> Self {
        self.with(|spec| spec.name = name.into())
    }

    pub fn task(self, edit: impl FnOnce(&mut v1::TaskSpec)) -> Self {
        self.with(|spec| edit(spec.task.get_or_insert_default()))
    }

    pub fn container(self, edit: impl FnOnce(&mut v1::CreateContainerRequest)) -> Self {
        self.task(|task| edit(task.container.get_or_insert_default()))
    }

    pub fn placement(self, edit: impl FnOnce(&mut v1::Placement)) -> Self {
        self.task(|task| edit(task.placement.get_or_insert_default()))
    }

    pub fn restart(self, edit: impl FnOnce(&mut v1::TaskRestartPolicy)) -> Self {
        self.task(|task| edit(task.restart.get_or_insert_default()))
    }

    pub fn reserve(self, edit: impl FnOnce(&mut v1::Resources)) -> Self {
        self.task(|task| edit(task.reservations.get_or_insert_default()))
    }

    pub fn update(self, edit: impl FnOnce(&mut v1::UpdateConfig)) -> Self {
        self.with(|spec| edit(spec.update.get_or_insert_default()))
    }

    pub fn image(self, image: &str) -> Self {
        self.container(|container| container.image = image.into())
    }

    pub fn constraint(self, constraint: &str) -> Self {
        self.placement(|placement| placement.constraints.push(constraint.into()))
    }

    pub fn spread(self, label: &str) -> Self {
        self.placement(|placement| placement.spread.push(label.into()))
    }

    pub fn one_per_node(self) -> Self {
        self.placement(|placement| placement.max_replicas_per_node = 1)
    }

    pub fn memory(self, bytes: u64) -> Self {
        self.reserve(|resources| resources.memory_bytes = bytes)
    }

    pub fn start_first(self) -> Self {
        self.update(|update| update.set_order(v1::UpdateOrder::StartFirst))
    }

    pub fn automatic_order(self) -> Self {
        self.with(|spec| spec.request_automatic_orders([false; 2]))
    }

    pub fn parallelism(self, slots: u64) -> Self {
        self.update(|update| update.parallelism = Some(slots))
    }

    pub fn on_failure(self, action: v1::FailureAction) -> Self {
        self.update(|update| update.set_failure_action(action))
    }

    pub fn host_port(self, published: u32) -> Self {
        let port =
            v1::ServicePort { protocol: "tcp".into(), target: 80, published, mode: v1::PublishMode::Host.into(), ..Default::default() };
        self.with(|spec| spec.endpoint.get_or_insert_default().ports.push(port))
    }

    pub fn volume(self, driver: &str) -> Self {
        self.named_volume("data", driver)
    }

    pub fn named_volume(self, name: &str, driver: &str) -> Self {
        let source = v1::mount::Source::Volume(v1::VolumeMount { name: name.into(), driver: driver.into(), ..Default::default() });
        self.container(|container| container.mounts.push(v1::Mount { target: "/data".into(), source: Some(source), ..Default::default() }))
    }

    pub fn label(self) -> Self {
        self.with(|spec| drop(spec.labels.insert("owner".into(), "ops".into())))
    }

    pub fn forced(self) -> Self {
        self.task(|task| task.force_update += 1)
    }

    pub fn monitor(self, monitor_ms: u64) -> Self {
        self.update(|update| update.monitor_ms = Some(monitor_ms))
    }

    pub fn on_small_network(self) -> Self {
        self.container(|container| {
            container.networks.push(v1::NetworkAttachment { network: SMALL_NETWORK.to_string(), ..Default::default() })
        })
    }
}
