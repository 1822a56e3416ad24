//! `--filter` of `service ls`, `service ps` and `node ps`.

use rcon_proto::v1;
use rcon_types::{
    Failure,
    id::{NodeKind, ServiceKind, TaskKind},
};

use super::words;
use crate::{filters::Filters, text::id_text};

/// Selects services. `id` and `name` match prefixes, as in Docker.
#[derive(Debug, Clone, Default)]
pub struct ServiceFilter(Filters);

impl ServiceFilter {
    /// Parses `KEY=VALUE` texts.
    ///
    /// # Errors
    /// When a key or a mode is unknown.
    pub fn parse(filters: &[String]) -> Result<Self, Failure> {
        let filters = Filters::parse(filters, &["id", "label", "mode", "name"])?;
        filters.require("mode", &["replicated", "global", "replicated-job", "global-job"])?;
        Ok(Self(filters))
    }

    /// Whether the service passes all filters.
    #[must_use]
    pub fn matches(&self, view: &v1::ServiceView) -> bool {
        let Some(service @ v1::Service { spec: Some(spec), .. }) = &view.service else { return false };
        self.0.any("id", |value| id_text::<ServiceKind>(&service.id).starts_with(value))
            && self.0.any("name", |value| spec.name.starts_with(value))
            && self.0.any("mode", |value| words::mode(spec.mode()) == value)
            && self.0.match_labels(&spec.labels)
    }
}

/// Selects tasks. `id` and `name` match prefixes; `node` and `service` match a whole name or a prefix of an id.
#[derive(Debug, Clone, Default)]
pub struct TaskFilter(Filters);

impl TaskFilter {
    /// Parses `KEY=VALUE` texts.
    ///
    /// # Errors
    /// When a key or a desired state is unknown.
    pub fn parse(filters: &[String]) -> Result<Self, Failure> {
        let filters = Filters::parse(filters, &["desired-state", "id", "name", "node", "service"])?;
        // Docker documents `accepted`, which no task ever has as its desired state.
        filters.require("desired-state", &["accepted", "ready", "running", "complete", "shutdown", "remove"])?;
        Ok(Self(filters))
    }

    /// Whether the task passes all filters.
    #[must_use]
    pub fn matches(&self, view: &v1::TaskView) -> bool {
        self.matches_among(view, |_| false)
    }

    /// [`TaskFilter::matches`] where `is_id` knows the full ids of nodes and services, which are then not taken for names.
    #[must_use]
    pub fn matches_among(&self, view: &v1::TaskView, is_id: impl Fn(&str) -> bool) -> bool {
        let Some(task) = &view.task else { return false };
        let selects = |value: &str, name: &str, id: &str| if is_id(value) { value == id } else { refers_to(value, name, id) };
        self.0.any("id", |value| id_text::<TaskKind>(&task.id).starts_with(value))
            && self.0.any("name", |value| task.name(&view.service_name).starts_with(value))
            && self.0.any("desired-state", |value| words::task_state(task.desired_state()) == value)
            && self.0.any("node", |value| selects(value, &view.node_hostname, &id_text::<NodeKind>(&task.node_id)))
            && self.0.any("service", |value| selects(value, &view.service_name, &id_text::<ServiceKind>(&task.service_id)))
    }
}

/// The shortest prefix that counts as an id, so that a name such as `db` does not also select the ids that begin with it.
const MIN_ID_PREFIX: usize = 6;

fn refers_to(reference: &str, name: &str, id: &str) -> bool {
    (!name.is_empty() && reference == name) || (reference.len() >= MIN_ID_PREFIX && id.starts_with(reference))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(line: &str) -> Vec<String> {
        line.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn services_are_selected_by_prefix_mode_and_labels() {
        let spec = v1::ServiceSpec { name: "web".into(), labels: [("tier".into(), "front".into())].into(), ..Default::default() };
        let service = v1::Service { id: vec![0xab; 16].into(), spec: Some(spec), ..Default::default() };
        let id = format!("id={}", &id_text::<ServiceKind>(&service.id)[..4]);
        let view = v1::ServiceView { service: Some(service), ..Default::default() };
        let matches = |line: &str| ServiceFilter::parse(&texts(line)).unwrap().matches(&view);
        for line in ["", "name=we", "name=db name=web", "mode=replicated label=tier", "label=tier=front", &id] {
            assert!(matches(line), "{line}");
        }
        for line in ["name=eb", "mode=global", "label=tier label=zone", "name=web id=-"] {
            assert!(!matches(line), "{line}");
        }
        assert!(ServiceFilter::parse(&texts("mode=some")).unwrap_err().message.contains("global-job"));
    }

    #[test]
    fn tasks_are_selected_by_name_node_and_desired_state() {
        let (id, node_id) = (vec![1; 16].into(), vec![0xdb; 16].into());
        let task = v1::Task { id, node_id, slot: 2, desired_state: v1::TaskState::Running.into(), ..Default::default() };
        let node = id_text::<NodeKind>(&task.node_id);
        let view = v1::TaskView { task: Some(task), service_name: "web".into(), node_hostname: "h10".into(), ..Default::default() };
        let matches = |line: &str| TaskFilter::parse(&texts(line)).unwrap().matches(&view);
        for line in ["name=web", "name=web.2.", "node=h10 service=web", "desired-state=running", &format!("node={}", &node[..12])] {
            assert!(matches(line), "{line}");
        }
        for line in ["name=web.1", "node=h1", "node=", "desired-state=shutdown", &format!("node={}", &node[..2])] {
            assert!(!matches(line), "{line}");
        }
        let by_name = TaskFilter::parse(&[format!("service={}", view.service_name)]).unwrap();
        assert!(by_name.matches(&view) && !by_name.matches_among(&view, |_| true), "the name is the id of another service");
        assert!(TaskFilter::parse(&texts("desired-state=up")).is_err());
    }
}
