//! Services and their tasks, as `rconctl` shows them.

use anyhow::{Context, ensure};
use serde_json::Value;

use crate::{Cluster, Rconctl, eventually};

/// A line of `service ps`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Task {
    /// SERVICE.SLOT.
    pub name: String,
    /// Its whole id.
    pub id: String,
    /// The host name of its node; empty while it has none.
    pub node: String,
    /// With its digest.
    pub image: String,
    /// `Running`, `Shutdown` and so on.
    pub desired: String,
    /// The observed state, without its age.
    pub state: String,
    /// Why it failed or is pending.
    pub error: String,
}

impl Task {
    /// Whether it runs and is meant to.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.state == "Running" && self.desired == "Running"
    }
}

impl Rconctl<'_> {
    /// Runs the words of a line, in which single quotes keep a word together, and gives what it printed.
    pub fn line(&self, line: &str) -> anyhow::Result<String> {
        self.run(&words(line))
    }

    /// The tasks of a service, finished ones included, by name.
    pub fn tasks(&self, service: &str) -> anyhow::Result<Vec<Task>> {
        let task = |row: &Value| {
            let text = |key: &str| row[key].as_str().unwrap_or_default().to_owned();
            Task {
                name: text("Name").trim_start_matches([' ', '\\', '_']).to_owned(),
                id: text("ID"),
                node: text("Node"),
                image: text("Image"),
                desired: text("DesiredState"),
                state: text("CurrentState").split(' ').next().unwrap_or_default().to_owned(),
                error: text("Error"),
            }
        };
        let mut tasks: Vec<Task> = self.rows(&["service", "ps", "--no-trunc", service])?.iter().map(task).collect();
        tasks.sort();
        Ok(tasks)
    }

    /// The tasks of a service that run and are meant to.
    pub fn running_tasks(&self, service: &str) -> anyhow::Result<Vec<Task>> {
        Ok(self.tasks(service)?.into_iter().filter(Task::is_running).collect())
    }

    /// Waits until exactly `count` tasks of a service run, and gives them.
    #[track_caller]
    pub fn wait_for_tasks(&self, service: &str, count: usize) -> Vec<Task> {
        eventually(&format!("{count} tasks of {service} run"), || {
            let tasks = self.tasks(service)?;
            let running: Vec<Task> = tasks.iter().filter(|task| task.is_running()).cloned().collect();
            ensure!(running.len() == count, "{tasks:#?}");
            Ok(running)
        })
    }

    /// Waits until a task of a service has an error or a pending reason that contains `text`, and gives it.
    #[track_caller]
    pub fn wait_for_task_error(&self, service: &str, text: &str) -> Task {
        eventually(&format!("a task of {service} says `{text}`"), || {
            let tasks = self.tasks(service)?;
            tasks.iter().find(|task| task.error.contains(text)).cloned().with_context(|| format!("{tasks:#?}"))
        })
    }

    /// The state of a service's latest update, such as `updating` or `completed`.
    pub fn update_state(&self, service: &str) -> anyhow::Result<String> {
        Ok(self.object(&["service", "inspect", service])?["UpdateStatus"]["State"].as_str().unwrap_or_default().to_owned())
    }
}

impl Cluster {
    /// The URL of port 8080 on a host.
    pub fn url(&self, host: &str) -> String {
        let address = self.lab.status().unwrap().hosts.into_iter().find(|known| known.name == host).unwrap().address;
        format!("http://{address}:8080/")
    }

    /// The page at [`Cluster::url`], as a client outside the cluster gets it.
    pub fn page(&self, host: &str) -> anyhow::Result<String> {
        Ok(self.lab.run("fabric", &["timeout", "5", "busybox", "wget", "-qO-", &self.url(host)])?.success()?)
    }
}

/// Splits at spaces. Single quotes keep a word together.
fn words(line: &str) -> Vec<&str> {
    line.split('\'').enumerate().flat_map(|(at, part)| if at % 2 == 1 { vec![part] } else { part.split_whitespace().collect() }).collect()
}
