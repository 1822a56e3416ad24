//! Placement constraints (`node.labels.zone==east`) and the labels of spread preferences.

use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;
use rcon_proto::{convert, v1};
use rcon_types::NodeId;

use crate::platform;

/// A label of a node. Its key is case-sensitive.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Label<'a> {
    Node(&'a str),
    Engine(&'a str),
}

impl<'a> Label<'a> {
    /// Parses `node.labels.K` or `engine.labels.K`.
    pub fn parse(text: &'a str) -> Option<Self> {
        let key_after = |prefix: &str| {
            let (start, key) = text.split_at_checked(prefix.len())?;
            let is_key = !key.is_empty() && !key.contains(|c: char| c.is_whitespace() || c.is_control() || c == '=');
            (start.eq_ignore_ascii_case(prefix) && is_key).then_some(key)
        };
        key_after("node.labels.").map(Self::Node).or_else(|| key_after("engine.labels.").map(Self::Engine))
    }

    /// The label's value on a node; empty if it is missing.
    pub fn value(self, node: &v1::Node) -> &str {
        let value = match self {
            Self::Node(key) => node.labels.get(key),
            Self::Engine(key) => node.description.as_ref().and_then(|description| description.engine_labels.get(key)),
        };
        value.map_or("", String::as_str)
    }
}

#[derive(Debug, Clone, Copy)]
enum Attribute<'a> {
    Id,
    Hostname,
    Ip(IpNet),
    Role,
    Os,
    Architecture,
    Label(Label<'a>),
}

/// KEY==VALUE or KEY!=VALUE.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Constraint<'a> {
    attribute: Attribute<'a>,
    equal: bool,
    value: &'a str,
}

impl<'a> Constraint<'a> {
    /// The error says what is wrong with the text.
    pub fn parse(text: &'a str) -> Result<Self, &'static str> {
        let operator = [text.find("=="), text.find("!=")].into_iter().flatten().min().ok_or("it has neither == nor !=")?;
        let (key, value) = (text[..operator].trim(), text[operator + 2..].trim());
        if value.is_empty() || value.starts_with('=') || value.contains(char::is_control) {
            return Err("its value is empty, starts with =, or has a control character");
        }
        let attribute = match key.to_ascii_lowercase().as_str() {
            "node.id" => Attribute::Id,
            "node.hostname" => Attribute::Hostname,
            "node.ip" => {
                let prefix = value.parse().or_else(|_| value.parse::<IpAddr>().map(IpNet::from));
                Attribute::Ip(prefix.map_err(|_| "its value is neither an IP address nor a subnet")?)
            }
            "node.role" if ["manager", "worker"].iter().any(|role| role.eq_ignore_ascii_case(value)) => Attribute::Role,
            "node.role" => return Err("the role must be manager or worker"),
            "node.platform.os" => Attribute::Os,
            "node.platform.arch" => Attribute::Architecture,
            _ => Attribute::Label(Label::parse(key).ok_or("nodes have no such attribute")?),
        };
        Ok(Self { attribute, equal: text[operator..].starts_with('='), value })
    }

    pub fn holds(&self, node: &v1::Node) -> bool {
        let is = |actual: &str| actual.chars().flat_map(char::to_lowercase).eq(self.value.chars().flat_map(char::to_lowercase));
        let description = node.description.as_ref();
        let matches = match self.attribute {
            Attribute::Id => NodeId::from_slice(&node.id).is_ok_and(|id| is(&id.to_string())),
            Attribute::Hostname => description.is_some_and(|description| is(&description.hostname)),
            Attribute::Ip(prefix) => description.into_iter().flat_map(addresses).any(|address| prefix.contains(&address)),
            Attribute::Role => is(if node.role() == v1::Role::Manager { "manager" } else { "worker" }),
            Attribute::Os => is(platform::OS),
            Attribute::Architecture => description.is_some_and(|node| platform::same_architecture(&node.architecture, self.value)),
            Attribute::Label(label) => is(label.value(node)),
        };
        matches == self.equal
    }
}

/// Whether a node satisfies one constraint. No node satisfies a malformed one.
#[must_use]
pub fn satisfies_constraint(node: &v1::Node, text: &str) -> bool {
    Constraint::parse(text).is_ok_and(|constraint| constraint.holds(node))
}

/// Whether a node satisfies all constraints of a task. No node satisfies a malformed one.
pub(crate) fn satisfied(task: Option<&v1::TaskSpec>, node: &v1::Node) -> bool {
    violated(task, node).next().is_none()
}

/// The constraints of a task that a node does not satisfy.
fn violated<'a>(task: Option<&'a v1::TaskSpec>, node: &'a v1::Node) -> impl Iterator<Item = &'a String> {
    let constraints = task.into_iter().flat_map(|task| &task.placement).flat_map(|placement| &placement.constraints);
    constraints.filter(|text| !satisfies_constraint(node, text))
}

/// The flags of `service update` that remove the constraints which a node does not satisfy, each after a space.
pub(crate) fn removal_flags(task: Option<&v1::TaskSpec>, node: &v1::Node) -> String {
    violated(task, node).flat_map(|text| [" --constraint-rm ".to_owned(), quoted(text)]).collect()
}

/// The flags of `node update` with which a node satisfies all constraints, each after a space. `None` if new labels are not enough.
pub(crate) fn label_flags(task: Option<&v1::TaskSpec>, node: &v1::Node) -> Option<String> {
    let (mut labelled, mut flags) = (node.clone(), Vec::new());
    for text in violated(task, node) {
        let Ok(Constraint { attribute: Attribute::Label(Label::Node(key)), equal: true, value }) = Constraint::parse(text) else {
            return None;
        };
        // Another value of an existing label could drive other services away.
        if labelled.labels.insert(key.to_owned(), value.to_owned()).is_some() {
            return None;
        }
        flags.push(format!(" --label-add {}", quoted(&format!("{key}={value}"))));
    }
    satisfied(task, &labelled).then(|| flags.concat())
}

/// A text as one word of a shell.
pub(crate) fn quoted(text: &str) -> String {
    format!("'{}'", text.replace(char::is_control, " ").replace('\'', "'\\''"))
}

/// The addresses that a node advertises for control and for overlay traffic.
fn addresses(description: &v1::NodeDescription) -> impl Iterator<Item = IpAddr> {
    let control = description.control_address.parse::<SocketAddr>().ok().map(|address| address.ip());
    control.into_iter().chain(convert::ip("data_address", &description.data_address).ok().flatten())
}
