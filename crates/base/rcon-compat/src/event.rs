//! Events: Docker's line and JSON object, and the filters of `events`.

pub mod api;

use rcon_proto::v1;
use rcon_rules::{filters::Filters, labels::has_label, text::map_json};
use rcon_types::{Failure, text::escape_controls};
use serde_json::{Value, json};
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

const KEYS: &[&str] = &[
    "type",
    "event",
    "container",
    "image",
    "label",
    "network",
    "volume",
    "scope",
    "service",
    "node",
    "secret",
    "config",
    "daemon",
    "plugin",
];

/// Which events are wanted: for each key, one of its values must fit, and all labels must.
#[derive(Debug)]
pub struct Filter(Filters);

impl Filter {
    /// From `KEY=VALUE` texts.
    ///
    /// # Errors
    /// When a key is unknown.
    pub fn parse(texts: &[String]) -> Result<Self, Failure> {
        Filters::parse(texts, KEYS).map(Self)
    }

    /// Whether an event is wanted.
    pub fn fits(&self, event: &v1::HostEvent) -> bool {
        self.0.values("label").all(|label| has_label(&event.attributes, label))
            && KEYS.iter().filter(|key| **key != "label").all(|key| self.0.any(key, |value| fits(event, key, value)))
    }
}

fn fits(event: &v1::HostEvent, key: &str, value: &str) -> bool {
    let attribute = |key: &str| event.attributes.get(key).map(String::as_str);
    match key {
        "type" => event.kind == value,
        // `health_status` stands for all its verdicts.
        "event" => event.action == value || event.action.split(':').next() == Some(value),
        "scope" => value == scope(event),
        // An image's own events, and those of its containers.
        "image" if event.kind == "image" => event.id.starts_with(value) || attribute("name").is_some_and(|name| is_image(name, value)),
        "image" => attribute("image").is_some_and(|name| is_image(name, value)),
        // An object's own events, by the start of its id or name.
        _ => event.kind == key && (event.id.starts_with(value) || attribute("name").is_some_and(|name| name.starts_with(value))),
    }
}

/// Whether `wanted` is the reference, or its repository.
fn is_image(reference: &str, wanted: &str) -> bool {
    reference.strip_prefix(wanted).is_some_and(|rest| rest.is_empty() || (rest.starts_with([':', '@']) && !rest.contains('/')))
}

/// `swarm` for what managers report of the cluster's objects, else `local`.
fn scope(event: &v1::HostEvent) -> &'static str {
    match (event.kind.as_str(), event.action.as_str()) {
        ("service" | "node" | "secret" | "config", _) => "swarm",
        ("network", "create" | "remove") if event.attributes.get("type").is_some_and(|driver| driver == "overlay") => "swarm",
        _ => "local",
    }
}

/// Docker's line: time, kind, action, id and attributes.
pub fn text(event: &v1::HostEvent) -> String {
    let attributes: Vec<String> = event.attributes.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let line = format!("{} {} {} {} ({})", stamp(event.time_ns), event.kind, event.action, event.id, attributes.join(", "));
    escape_controls(&line).into_owned()
}

fn stamp(time_ns: u64) -> String {
    OffsetDateTime::from_unix_timestamp_nanos(time_ns.into()).ok().and_then(|time| time.format(&Rfc3339).ok()).unwrap_or_default()
}

/// Docker's JSON object of an event.
pub fn object(event: &v1::HostEvent) -> Value {
    json!({
        // The first three are once more what follows, as it was called before there were events of other things than containers: scripts ask
        // for these.
        "status": event.action,
        "id": event.id,
        "from": event.attributes.get("image").map_or("", String::as_str),
        "Type": event.kind,
        "Action": event.action,
        "Actor": {"ID": event.id, "Attributes": map_json(&event.attributes)},
        "scope": scope(event),
        "time": event.time_ns / 1_000_000_000,
        "timeNano": event.time_ns,
    })
}

#[cfg(test)]
mod tests {
    use rcon_rules::template::Template;

    use super::*;

    #[test]
    fn events_are_filtered_by_what_they_are_of() {
        let attributes = [("name", "web"), ("image", "busybox"), ("tier", "front")];
        let event = v1::HostEvent {
            time_ns: 1_500_000_000,
            kind: "container".into(),
            action: "health_status: healthy".into(),
            id: "abcd".into(),
            attributes: attributes.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
        };
        for (filter, expected) in [
            ("type=container", true),
            ("type=image", false),
            ("event=health_status", true),
            ("event=die", false),
            ("container=web", true),
            ("container=we", true),
            ("container=abc", true),
            ("container=db", false),
            ("image=busybox", true),
            ("label=tier", true),
            ("label=tier=back", false),
        ] {
            assert_eq!(Filter::parse(&[filter.to_owned()]).unwrap().fits(&event), expected, "{filter}");
        }
        assert!(!Filter::parse(&["label=tier".into(), "label=zone".into()]).unwrap().fits(&event));
        let tagged = v1::HostEvent { attributes: [("image".to_owned(), "r:5000/web:1\n".to_owned())].into(), ..event.clone() };
        assert!(Filter::parse(&["image=r:5000/web".into()]).unwrap().fits(&tagged) && !text(&tagged).contains('\n'));
        assert!(Filter::parse(&["colour=red".into()]).is_err());
        assert_eq!(text(&event), "1970-01-01T00:00:01.5Z container health_status: healthy abcd (image=busybox, name=web, tier=front)");
        let template = Template::parse("{{.Status}} {{.ID}} {{.From}} {{.Actor.Attributes.name}} {{.Time}}").unwrap();
        assert_eq!(template.render(&object(&event)).unwrap(), "health_status: healthy abcd busybox web 1");
    }
}
