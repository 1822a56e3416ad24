//! The releases of the stack: their Compose files, and how they are recognised in the cluster.

use std::{collections::BTreeSet, net::SocketAddr};

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE};
use serde_json::{Value, json};

pub const STACK: &str = "shop";
pub const HOST_NAME: &str = "shop.test";
/// Every service answers all of them, so `site` serves the protected path whenever no route protects it.
pub const PATHS: [&str; Release::SERVICES] = ["/", "/api", PROTECTED_PATH];
pub const PROTECTED_PATH: &str = "/admin";
/// A release has one of these services for the protected path, so the route moves between them.
pub const GUARDS: [&str; 2] = ["staff", "office"];
/// The htpasswd file, and its login `ann:first` in a header.
pub const USERS: &str = "ann:$2y$04$abcdefghijklmnopqrstuuvybHXQqehXl2NdtAhT6BAmwe6EZ8HOi\n";
pub const LOGIN: &str = "Authorization: Basic YW5uOmZpcnN0\r\n";

/// It changes every service, and the config that they serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Release {
    /// The test's own number, which is not that of `stack history`.
    pub number: usize,
    pub guard: &'static str,
    /// With the position of the service that has it.
    pub flaw: Option<(Flaw, usize)>,
}

/// Why a service never has a healthy task. A crash would not do, since a task may outlast its monitor time on a busy machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flaw {
    /// Its task fails at once, and is not restarted.
    Unhealthy,
    /// Its task keeps starting.
    Stuck,
}

/// The name of a service, its variable with the number of its release, and whether its route needs a password.
pub type Service = (String, String, bool);

impl Release {
    pub const SERVICES: usize = 3;

    pub fn is_sound(self) -> bool {
        self.flaw.is_none()
    }

    /// What each of its services answers.
    pub fn page(self) -> String {
        format!("release {}", self.number)
    }

    /// As [`stored_services`] finds them.
    pub fn services(self) -> BTreeSet<Service> {
        self.keys().into_iter().map(|key| (format!("{STACK}_{key}"), self.variable(), key == self.guard)).collect()
    }

    /// What its tasks send to the witness before they listen.
    pub fn announcements(self) -> [String; Self::SERVICES] {
        self.keys().map(|key| format!("{key} {}", self.number))
    }

    /// The Compose file. The file `users` must be beside it.
    pub fn compose_file(self, witness: SocketAddr) -> String {
        let services = self.keys().into_iter().enumerate().map(|(position, key)| (key.to_owned(), self.service(position, witness)));
        let services: serde_json::Map<String, Value> = services.collect();
        let file = json!({"services": services, "configs": {"page": {"content": self.page()}}, "secrets": {"users": {"file": "./users"}}});
        format!("{file:#}\n")
    }

    fn keys(self) -> [&'static str; Self::SERVICES] {
        ["site", "api", self.guard]
    }

    fn variable(self) -> String {
        format!("RELEASE={}", self.number)
    }

    fn service(self, position: usize, witness: SocketAddr) -> Value {
        let (announcement, address, port) = (self.announcements()[position].clone(), witness.ip(), witness.port());
        let script = format!(
            "until echo {announcement} | nc {address} {port} | grep -q ok; do sleep 0.1; done; cd /www; mkdir -p api admin; \
             tee index.html api/index.html admin/index.html </page; exec httpd -f -p 80"
        );
        let mut route = json!({"host": HOST_NAME, "port": 80, "tls": "none"});
        if PATHS[position] != "/" {
            route["path"] = json!(PATHS[position]);
        }
        if PATHS[position] == PROTECTED_PATH {
            route["auth"] = json!("users");
        }
        let mut service = json!({
            "image": IMAGE,
            "command": ["sh", "-c", script],
            "environment": [self.variable()],
            "configs": [{"source": "page", "target": "/page"}],
            "stop_grace_period": "0s",
            "deploy": {"update_config": {"monitor": "100ms"}, "rollback_config": {"monitor": "100ms"}, "x-rcon": {"routes": [route]}},
        });
        match self.flaw.filter(|(_, flawed)| *flawed == position) {
            Some((Flaw::Unhealthy, _)) => {
                service["healthcheck"] = json!({"test": "false", "interval": "100ms", "retries": 1});
                service["deploy"]["restart_policy"] = json!({"condition": "none"});
            }
            Some((Flaw::Stuck, _)) => service["healthcheck"] = json!({"test": "false", "interval": "1s", "start_period": "10m"}),
            None => {}
        }
        service
    }
}

/// The services at one moment. Fails if they change meanwhile, as by an automatic rollback, since each is read by itself.
pub fn stored_services(cluster: &Cluster) -> anyhow::Result<BTreeSet<Service>> {
    let (services, again) = (read_services(cluster)?, read_services(cluster)?);
    ensure!(services == again, "{services:?} have become {again:?}");
    Ok(services)
}

fn read_services(cluster: &Cluster) -> anyhow::Result<BTreeSet<Service>> {
    let ids = cluster.rconctl("h1").line("service ls --quiet")?;
    if ids.is_empty() {
        return Ok(BTreeSet::new());
    }
    let services: Vec<Value> = serde_json::from_str(&cluster.rconctl("h1").line(&format!("service inspect {ids}"))?)?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    // A removed service is listed without its route for as long as it serves in place of its successor.
    let specs = services.iter().map(|service| &service["Spec"]).filter(|spec| !spec["Routes"].is_null());
    let describe =
        |spec: &Value| (text(&spec["Name"]), text(&spec["TaskTemplate"]["ContainerSpec"]["Env"][0]), spec["Routes"][0]["Auth"].is_string());
    Ok(specs.map(describe).collect())
}
