//! CPU and memory of nodes, containers and services, from consecutive samples.

use std::collections::{BTreeMap, HashMap, VecDeque};

use rcon_proto::v1;
use rcon_types::Failure;
use serde::Serialize;

use super::{Message, cluster::Cluster, rate, standalone::Standalone};
use crate::limits;

/// The latest usage, by the ids of nodes and of containers.
#[derive(Debug, Default, Serialize)]
pub struct Usage {
    pub nodes: BTreeMap<String, NodeUsage>,
    pub containers: BTreeMap<String, ContainerUsage>,
    /// By node id. A node that has not been asked yet is absent.
    pub standalone: BTreeMap<String, Standalone>,
}

/// The load of a whole host.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeUsage {
    /// The share in use, from 0 to 1.
    pub cpu: Option<f64>,
    pub memory: Option<f64>,
    /// Of the data directory's file system.
    pub disk: Option<f64>,
    pub disk_free_bytes: Option<u64>,
    /// Why there is no sample.
    pub error: String,
}

/// A running container.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ContainerUsage {
    node: String,
    name: String,
    /// In processors; absent until its second sample.
    cpu: Option<f64>,
    memory_bytes: u64,
}

/// Remembers the previous round of samples.
#[derive(Debug, Default)]
pub struct Meter {
    samples: HashMap<String, v1::HostSample>,
}

impl Meter {
    pub fn measure(&mut self, samples: Vec<(String, Result<v1::HostSample, Failure>)>) -> Usage {
        let (earlier, mut usage) = (std::mem::take(self), Usage::default());
        for (node, sample) in samples {
            let load = match sample {
                Ok(sample) => {
                    let before = earlier.samples.get(&node);
                    usage.containers.extend(containers(&node, before, &sample));
                    let load = host(before, &sample);
                    self.samples.insert(node.clone(), sample);
                    load
                }
                Err(failure) => NodeUsage { error: Message::from(failure).text, ..Default::default() },
            };
            usage.nodes.insert(node, load);
        }
        usage
    }
}

fn host(before: Option<&v1::HostSample>, now: &v1::HostSample) -> NodeUsage {
    NodeUsage {
        cpu: before.and_then(|before| rate([before.cpu_busy_ticks, now.cpu_busy_ticks], [before.cpu_total_ticks, now.cpu_total_ticks])),
        memory: rate([now.memory_available_bytes, now.memory_bytes], [0, now.memory_bytes]),
        disk: rate([now.disk_available_bytes, now.disk_bytes], [0, now.disk_bytes]),
        disk_free_bytes: (now.disk_bytes > 0).then_some(now.disk_available_bytes),
        error: String::new(),
    }
}

fn containers(node: &str, before: Option<&v1::HostSample>, now: &v1::HostSample) -> Vec<(String, ContainerUsage)> {
    // A container that is still starting is listed with zeros, its time included.
    let has_counters = |stats: &&v1::ContainerStats| stats.time_ns != 0;
    let before: HashMap<&str, &v1::ContainerStats> =
        before.iter().flat_map(|sample| &sample.containers).filter(has_counters).map(|stats| (stats.id.as_str(), stats)).collect();
    let usage = |now: &v1::ContainerStats| {
        let cpu = before.get(now.id.as_str()).and_then(|before| rate([before.cpu_ns, now.cpu_ns], [before.time_ns, now.time_ns]));
        (now.id.clone(), ContainerUsage { node: node.to_owned(), name: now.name.clone(), cpu, memory_bytes: now.memory_bytes })
    };
    now.containers.iter().filter(has_counters).map(usage).collect()
}

/// The usage of each service over time, by its id.
#[derive(Debug, Default)]
pub struct History(HashMap<String, VecDeque<Point>>);

/// The sum over a service's tasks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Point {
    time_ms: u64,
    cpu: Option<f64>,
    memory_bytes: Option<u64>,
}

impl History {
    /// Adds a point to each service, and forgets old points and removed services.
    pub fn record(&mut self, time_ms: u64, cluster: &Cluster, usage: &Usage) {
        let mut sums: HashMap<&str, Point> = HashMap::new();
        for (task, container) in cluster.tasks.iter().filter_map(|task| Some((task, usage.containers.get(&task.container)?))) {
            let sum = sums.entry(&task.service).or_default();
            sum.cpu = container.cpu.map(|cpu| cpu + sum.cpu.unwrap_or(0.0)).or(sum.cpu);
            sum.memory_bytes = Some(container.memory_bytes + sum.memory_bytes.unwrap_or(0));
        }
        let mut earlier = std::mem::take(&mut self.0);
        for service in &cluster.services {
            let mut points = earlier.remove(&service.id).unwrap_or_default();
            // Later points stem from a clock that has since been set back.
            points.retain(|point| (time_ms.saturating_sub(limits::HISTORY_MS)..time_ms).contains(&point.time_ms));
            points.push_back(Point { time_ms, ..sums.get(service.id.as_str()).copied().unwrap_or_default() });
            self.0.insert(service.id.clone(), points);
        }
    }

    pub fn of(&self, service: &str) -> Vec<Point> {
        self.0.get(service).into_iter().flatten().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use rcon_types::FailureKind;

    use super::*;
    use crate::service::{Service, Task};

    /// A host that is a quarter busy, with two containers that use half a processor each.
    fn round(second: u64) -> Vec<(String, Result<v1::HostSample, Failure>)> {
        let stats = |id: &str| v1::ContainerStats {
            id: id.to_owned(),
            time_ns: second * 1000,
            cpu_ns: second * 500,
            memory_bytes: 10,
            ..Default::default()
        };
        let sample = v1::HostSample {
            cpu_busy_ticks: second * 25,
            cpu_total_ticks: second * 100,
            memory_bytes: 100,
            memory_available_bytes: 25,
            containers: vec![stats("a"), stats("b")],
            ..Default::default()
        };
        vec![("h1".to_owned(), Ok(sample)), ("silent".to_owned(), Err(Failure::new(FailureKind::Unavailable, "no")))]
    }

    #[test]
    fn load_comes_from_two_samples_and_a_silent_node_has_an_error() {
        let mut meter = Meter::default();
        assert!(meter.measure(round(0)).containers.is_empty(), "they are starting");
        let first = meter.measure(round(1));
        assert_eq!((first.nodes["h1"].cpu, first.nodes["h1"].memory, first.containers["a"].cpu), (Some(0.25), Some(0.75), None));
        let second = meter.measure(round(2));
        assert_eq!((second.nodes["h1"].cpu, second.containers["a"].cpu), (Some(0.25), Some(0.5)));
        assert_eq!((&second.nodes["silent"].error[..], &second.nodes["h1"].error[..]), ("no", ""));
    }

    #[test]
    fn the_history_sums_the_tasks_of_a_service_and_is_bounded() {
        let task = |container: &str| Task { service: "web".to_owned(), container: container.to_owned(), ..Default::default() };
        let services = vec![Service { id: "web".to_owned(), ..Default::default() }];
        let cluster = Cluster { services, tasks: vec![task("a"), task("b"), task("gone")], ..Default::default() };
        let (mut meter, mut history) = (Meter::default(), History::default());
        for (second, time_ms) in [(1, 1), (2, 2), (3, limits::HISTORY_MS + 2)] {
            history.record(time_ms, &cluster, &meter.measure(round(second)));
        }
        let point = |time_ms| Point { time_ms, cpu: Some(1.0), memory_bytes: Some(20) };
        assert_eq!(history.of("web"), [point(2), point(limits::HISTORY_MS + 2)]);
        history.record(limits::HISTORY_MS + 3, &Cluster::default(), &Usage::default());
        assert_eq!(history.of("web"), []);
    }
}
