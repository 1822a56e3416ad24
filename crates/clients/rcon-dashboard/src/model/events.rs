//! The daemon's events, and those of tasks, which are found by comparing two snapshots.

use std::collections::{BTreeMap, HashMap, VecDeque};

use rcon_health::{cluster::Cluster, service::Task};
use rcon_proto::v1;
use serde::Serialize;

use crate::limits;

/// Something that happened.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Event {
    /// Its position in the log, from 1.
    pub number: u64,
    time_ms: u64,
    /// `task`, or a type of `rconctl events`.
    kind: String,
    action: String,
    name: String,
    attributes: BTreeMap<String, String>,
}

impl From<v1::HostEvent> for Event {
    fn from(mut event: v1::HostEvent) -> Self {
        let name = event.attributes.remove("name").unwrap_or(event.id);
        let attributes = event.attributes.iter().take(limits::EVENT_ATTRIBUTES).map(|(key, value)| (cut(key), cut(value))).collect();
        Self { number: 0, time_ms: event.time_ns / 1_000_000, kind: event.kind, action: cut(&event.action), name: cut(&name), attributes }
    }
}

fn cut(text: &str) -> String {
    text.chars().take(limits::ATTRIBUTE_CHARS).collect()
}

/// The latest events.
#[derive(Debug, Default)]
pub struct EventLog(VecDeque<Event>);

impl EventLog {
    pub fn push(&mut self, event: Event) {
        let number = self.0.back().map_or(1, |last| last.number + 1);
        if self.0.len() == limits::EVENTS {
            self.0.pop_front();
        }
        self.0.push_back(Event { number, ..event });
    }

    /// The events after the one with this number.
    pub fn after(&self, number: u64) -> Vec<Event> {
        self.0.range(self.0.partition_point(|event| event.number <= number)..).cloned().collect()
    }
}

/// An event for each task that has started running or has finished, on any node. None for the first snapshot.
pub fn of_tasks(before: &Cluster, after: &Cluster, time_ms: u64) -> Vec<Event> {
    if before.revision == 0 && before.tasks.is_empty() {
        return Vec::new();
    }
    let known: HashMap<&str, &str> = before.tasks.iter().map(|task| (task.id.as_str(), task.state)).collect();
    let has_changed = |task: &&Task| (task.finished || task.state == "running") && known.get(task.id.as_str()) != Some(&task.state);
    let mut groups: BTreeMap<(&str, &str), Vec<&Task>> = BTreeMap::new();
    for task in after.tasks.iter().filter(has_changed) {
        groups.entry((&task.service, task.state)).or_default().push(task);
    }
    let mut events = Vec::new();
    for ((service, state), tasks) in groups {
        let event = |name: &str, attributes: &[(&str, &str)]| {
            let attributes = attributes.iter().filter(|(_, value)| !value.is_empty()).map(|(key, value)| (cut(key), cut(value))).collect();
            Event { number: 0, time_ms, kind: "task".to_owned(), action: state.to_owned(), name: name.to_owned(), attributes }
        };
        if tasks.len() > limits::SEPARATE_TASK_EVENTS {
            let name = after.services.iter().find(|known| known.id == service).map_or(service, |known| &known.name);
            events.push(event(name, &[("tasks", tasks.len().to_string().as_str())]));
        } else {
            let node = |task: &Task| after.nodes.iter().find(|node| node.id == task.node).map_or("", |node| node.name.as_str());
            events.extend(tasks.iter().map(|task| event(&task.name, &[("node", node(task)), ("error", task.error.as_str())])));
        }
    }
    events
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(states: &[&'static str]) -> Cluster {
        let task = |(slot, state): (usize, &&'static str)| Task {
            id: slot.to_string(),
            service: "web".to_owned(),
            name: format!("web.{slot}"),
            state,
            finished: *state == "failed",
            ..Default::default()
        };
        Cluster { revision: 1, tasks: states.iter().enumerate().map(task).collect(), ..Default::default() }
    }

    fn lines(before: &Cluster, after: &Cluster) -> Vec<String> {
        of_tasks(before, after, 0).iter().map(|event| format!("{} {} {:?}", event.name, event.action, event.attributes)).collect()
    }

    #[test]
    fn tasks_that_start_or_end_are_events_and_many_at_once_are_one() {
        let (before, after) = (cluster(&["running", "running", "pending"]), cluster(&["running", "failed", "starting", "running"]));
        assert_eq!(lines(&before, &after), ["web.1 failed {}", "web.3 running {}"]);
        assert_eq!(lines(&Cluster::default(), &after), [""; 0]);
        assert_eq!(lines(&cluster(&[]), &cluster(&["running"; 50])), [r#"web running {"tasks": "50"}"#]);
    }

    #[test]
    fn the_log_keeps_the_latest_events_with_their_numbers() {
        let mut log = EventLog::default();
        (0..limits::EVENTS + 5).for_each(|_| log.push(Event::default()));
        assert_eq!((log.after(0).len(), log.after(0)[0].number), (limits::EVENTS, 6));
        assert_eq!(log.after(limits::EVENTS as u64 + 3).len(), 2);
    }
}
