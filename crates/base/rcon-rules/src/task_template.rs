//! Placeholders such as `{{.Task.Slot}}` in the container of a service.
//!
//! They are expanded in environment values, the host name, and a mount's source, target, volume labels and driver options. Managers
//! [`check`] a specification before they store it; nodes [`expand`] it for each task.

use std::collections::BTreeMap;

use rcon_proto::v1::{self, mount::Source};
use rcon_types::{Failure, NodeId, ServiceId, TaskId};
use serde_json::{Value, json};

use crate::{invalid, template::Template};

/// The longest template, and the longest result: what Linux allows for one environment variable (`MAX_ARG_STRLEN`).
const MAX_TEXT_BYTES: usize = 128 * 1024;

/// The most that all templates of one container may expand to.
const MAX_EXPANDED_BYTES: usize = 1 << 20;

/// What all templates of one container may produce on the way. It bounds the time that their expansion takes.
const BUDGET_BYTES: usize = 32 << 20;

const HINT: &str = "the placeholders are .Service.ID, .Service.Name, .Service.Labels, .Node.ID, .Node.Hostname, .Node.Platform.OS, \
                    .Node.Platform.Architecture, .Task.ID, .Task.Name and .Task.Slot; write {{\"{{\"}} for literal braces";

/// The values of the placeholders for one task.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TaskContext {
    /// `.Service.ID`
    pub service_id: String,
    /// `.Service.Name`
    pub service_name: String,
    /// `.Service.Labels`
    pub service_labels: BTreeMap<String, String>,
    /// `.Node.ID`
    pub node_id: String,
    /// `.Node.Hostname`
    pub node_hostname: String,
    /// `.Node.Platform.Architecture`
    pub node_architecture: String,
    /// `.Task.ID`
    pub task_id: String,
    /// `.Task.Name`
    pub task_name: String,
    /// `.Task.Slot`: the slot's number, or the node's id in global modes.
    pub task_slot: String,
}

impl TaskContext {
    /// The values for `task`, which was made from `template`, on `node`.
    #[must_use]
    pub fn new(template: &v1::Template, task: &v1::Task, node: &v1::Node) -> Self {
        let node_id = NodeId::from_slice(&node.id).map(|id| id.to_string()).unwrap_or_default();
        let description = node.description.as_ref();
        Self {
            service_id: ServiceId::from_slice(&template.service_id).map(|id| id.to_string()).unwrap_or_default(),
            service_name: template.service_name.clone(),
            service_labels: template.service_labels.clone().into_iter().collect(),
            node_hostname: description.map(|node| node.hostname.clone()).unwrap_or_default(),
            node_architecture: description.map(|node| node.architecture.clone()).unwrap_or_default(),
            task_id: TaskId::from_slice(&task.id).map(|id| id.to_string()).unwrap_or_default(),
            task_name: task.name(&template.service_name),
            task_slot: if task.slot == 0 { node_id.clone() } else { task.slot.to_string() },
            node_id,
        }
    }

    /// Values that stand for any task of the service `service_name`, which has no labels. Those that vary are as short as they can be.
    #[must_use]
    pub fn sample(service_name: &str, has_slots: bool) -> Self {
        let description = v1::NodeDescription { hostname: "n".into(), architecture: "x86_64".into(), ..Default::default() };
        let node = v1::Node { id: vec![1; 16].into(), description: Some(description), ..Default::default() };
        let template = v1::Template { service_id: vec![2; 16].into(), service_name: service_name.into(), ..Default::default() };
        let task = v1::Task { id: vec![3; 16].into(), slot: has_slots.into(), node_id: node.id.clone(), ..Default::default() };
        Self::new(&template, &task, &node)
    }

    pub(crate) fn to_value(&self) -> Value {
        let platform = json!({ "OS": "linux", "Architecture": self.node_architecture });
        json!({
            "Service": { "ID": self.service_id, "Name": self.service_name, "Labels": self.service_labels },
            "Node": { "ID": self.node_id, "Hostname": self.node_hostname, "Platform": platform },
            "Task": { "ID": self.task_id, "Name": self.task_name, "Slot": self.task_slot },
        })
    }
}

/// `container` with its placeholders replaced.
///
/// # Errors
/// A malformed template, an unknown field or function, or too large a result. The message names the flag.
pub fn expand(container: &v1::CreateContainerRequest, context: &TaskContext) -> Result<v1::CreateContainerRequest, Failure> {
    let mut expanded = container.clone();
    let mut expansion = Expansion::new(context);
    expansion.text(&mut expanded.hostname, "--hostname")?;
    for variable in &mut expanded.env {
        let Some((name, value)) = variable.split_once('=') else { continue };
        let mut value = value.to_owned();
        expansion.text(&mut value, &format!("--env {}", name.escape_debug()))?;
        *variable = format!("{name}={value}");
    }
    for mount in &mut expanded.mounts {
        expansion.mount(mount)?;
    }
    Ok(expanded)
}

/// The names of the local volumes that a task mounts on a node. Where its placeholders cannot be expanded, they stay.
#[must_use]
pub fn local_volumes(template: &v1::Template, task: &v1::Task, node: &v1::Node) -> Vec<String> {
    let context = TaskContext::new(template, task, node);
    template.task.iter().flat_map(v1::TaskSpec::local_volumes).map(|source| volume_name(source, &context)).collect()
}

/// The `--hostname` of a task on a node. Empty if it has none, or none that can be a DNS name.
#[must_use]
pub fn hostname(template: &v1::Template, task: &v1::Task, node: &v1::Node) -> String {
    let container = template.task.as_ref().and_then(|spec| spec.container.as_ref());
    let mut name = container.map(|container| container.hostname.clone()).unwrap_or_default();
    if name.contains("{{") && Expansion::new(&TaskContext::new(template, task, node)).text(&mut name, "--hostname").is_err() {
        return String::new();
    }
    if rcon_types::ContainerName::parse_long(&name).is_ok() { name } else { String::new() }
}

/// The source of a mount with its placeholders replaced. Where they cannot be expanded, they stay.
#[must_use]
pub fn volume_name(source: &str, context: &TaskContext) -> String {
    let mut text = source.to_owned();
    Expansion::new(context).text(&mut text, "--mount source").map_or_else(|_| source.to_owned(), |()| text)
}

/// Expands `container` with sample values, to find mistakes before any task runs.
///
/// # Errors
/// As [`expand`].
pub fn check(container: &v1::CreateContainerRequest) -> Result<(), Failure> {
    let mut sample = TaskContext::sample("service", true);
    // The service's labels are not known here, so each `.Service.Labels.KEY` that the container names counts as present.
    sample.service_labels = label_keys(&format!("{container:?}")).map(|key| (key.to_owned(), "value".to_owned())).collect();
    expand(container, &sample).map(drop)
}

fn label_keys(text: &str) -> impl Iterator<Item = &str> {
    text.split(".Labels.").skip(1).filter_map(|rest| rest.split(|character: char| !character.is_alphanumeric() && character != '_').next())
}

/// Whether a template has a condition, so that its result for one task says little about that for another.
#[must_use]
pub fn has_condition(text: &str) -> bool {
    text.split("{{").skip(1).any(|action| action.trim_start_matches(|c: char| c == '-' || c.is_whitespace()).starts_with("if"))
}

/// The expansion of one container, whose templates share their limits.
struct Expansion {
    values: Value,
    budget_bytes: usize,
    expanded_bytes: usize,
}

impl Expansion {
    fn new(context: &TaskContext) -> Self {
        Self { values: context.to_value(), budget_bytes: BUDGET_BYTES, expanded_bytes: 0 }
    }

    fn mount(&mut self, mount: &mut v1::Mount) -> Result<(), Failure> {
        self.text(&mut mount.target, "--mount target")?;
        match &mut mount.source {
            Some(Source::Volume(volume)) => {
                self.text(&mut volume.name, "--mount source")?;
                volume.labels.values_mut().try_for_each(|label| self.text(label, "--mount volume-label"))?;
                volume.options.values_mut().try_for_each(|option| self.text(option, "--mount volume-opt"))
            }
            Some(Source::Bind(bind)) => self.text(&mut bind.source, "--mount source"),
            Some(Source::Tmpfs(_)) | None => Ok(()),
        }
    }

    fn text(&mut self, text: &mut String, flag: &str) -> Result<(), Failure> {
        if !text.contains("{{") {
            return Ok(());
        }
        let limited = |text: String| match text.len() {
            ..=MAX_TEXT_BYTES => Ok(text),
            length => Err(invalid(format!("it has {length} bytes, and the limit is {MAX_TEXT_BYTES}"))),
        };
        let during = || format!("could not expand the template in {flag}");
        let template = limited(std::mem::take(text)).and_then(|text| Template::parse_verbatim(&text));
        let rendered = template.and_then(|template| template.render_within(&self.values, &mut self.budget_bytes)).and_then(limited);
        *text = rendered.map_err(|failure| failure.during(during()).field(flag.split(' ').next().unwrap_or(flag)).hint(HINT))?;
        self.expanded_bytes += text.len();
        if self.expanded_bytes > MAX_EXPANDED_BYTES {
            let failure = invalid(format!("the templates expand to more than {MAX_EXPANDED_BYTES} bytes together"));
            return Err(failure.during(during()).field(flag.split(' ').next().unwrap_or(flag)).hint("mount a config for large values"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn context(slot: u64) -> TaskContext {
        let description = v1::NodeDescription { hostname: "h1".into(), architecture: "x86_64".into(), ..Default::default() };
        let node = v1::Node { id: vec![1; 16].into(), description: Some(description), ..Default::default() };
        let service_labels = [("tier".to_owned(), "front".to_owned())].into();
        let template = v1::Template { service_id: vec![2; 16].into(), service_name: "web".into(), service_labels, ..Default::default() };
        TaskContext::new(&template, &v1::Task { id: vec![3; 16].into(), slot, node_id: vec![1; 16].into(), ..Default::default() }, &node)
    }

    fn with_env(variable: &str) -> v1::CreateContainerRequest {
        v1::CreateContainerRequest { env: vec![variable.into()], ..Default::default() }
    }

    #[test]
    fn placeholders_are_replaced_in_values_but_not_in_names() {
        let context = context(2);
        for (given, expected) in [
            ("A={{.Service.Name}}-{{.Task.Slot}}", "A=web-2".to_owned()),
            ("A={{.Node.Hostname}} {{.Node.Platform.OS}}/{{.Node.Platform.Architecture}}", "A=h1 linux/x86_64".to_owned()),
            (r#"A={{index .Service.Labels "tier"}}{{index .Service.Labels "none"}}"#, "A=front".to_owned()),
            ("A={{.Task.Name}}", format!("A=web.2.{}", context.task_id)),
            (r#"A=C:\temp\{{join "-" .Service.Name .Task.Slot}}"#, r"A=C:\temp\web-2".to_owned()),
            (r#"A={{"{{"}}"#, "A={{".to_owned()),
            (r"{{.Task.ID}}=C:\temp", r"{{.Task.ID}}=C:\temp".to_owned()),
        ] {
            assert_eq!(expand(&with_env(given), &context).unwrap().env, [expected]);
        }
    }

    #[test]
    fn the_slot_of_a_global_task_is_its_node() {
        assert_eq!(context(0).task_slot, NodeId::from_bytes([1; 16]).to_string());
    }

    #[test]
    fn the_host_name_and_mounts_are_expanded() {
        let container = |text: &str| {
            let map = || [("key".to_owned(), text.to_owned())].into();
            let volume = Source::Volume(v1::VolumeMount { name: text.into(), labels: map(), options: map(), ..Default::default() });
            let bind = Source::Bind(v1::BindMount { source: text.into(), ..Default::default() });
            let mounts = [volume, bind].map(|source| v1::Mount { target: text.into(), read_only: false, source: Some(source) });
            v1::CreateContainerRequest { hostname: text.into(), mounts: mounts.into(), ..Default::default() }
        };
        assert_eq!(expand(&container("data-{{.Task.Slot}}"), &context(7)).unwrap(), container("data-7"));
    }

    #[test]
    fn mistakes_name_the_flag() {
        let failure = check(&with_env("SLOT={{.Task.Number}}")).unwrap_err();
        assert_eq!(failure.message, "could not expand the template in --env SLOT");
        assert_eq!(failure.causes, ["there is no field `Number`; available fields: ID, Name, Slot"]);
        let unclosed = v1::CreateContainerRequest { hostname: "{{.Node.ID".into(), ..Default::default() };
        assert!(check(&unclosed).unwrap_err().message.ends_with("--hostname"));
        assert!(check(&with_env(&format!("A={{{{.Task.ID}}}}{}", "x".repeat(MAX_TEXT_BYTES)))).is_err());
    }

    #[test]
    fn the_templates_of_a_container_share_their_limits() {
        let many = |value: &str, count| v1::CreateContainerRequest { env: vec![format!("A={value}"); count], ..Default::default() };
        let large = r#"{{range 120}}{{printf "%1000s" ""}}{{end}}"#;
        let costly = r#"{{range 500}}{{$unused := printf "%1000s" ""}}{{end}}"#;
        for (value, reason) in [(large, "more than 1048576 bytes together"), (costly, "too much data together")] {
            assert_eq!(check(&many(value, 4)), Ok(()));
            assert!(check(&many(value, 2000)).unwrap_err().causes.concat().contains(reason), "{value}");
        }
        assert_eq!(check(&many("{{.Service.Name}}.{{.Task.Slot}}", 2000)), Ok(()));
    }

    #[test]
    fn a_label_named_as_a_field_passes_the_check() {
        assert_eq!(check(&with_env("A={{.Service.Labels.tier}}")), Ok(()));
    }
}
