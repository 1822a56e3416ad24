//! `service inspect --pretty`, in Docker's layout.

use rcon_proto::{services::DEFAULT_UPDATE_DEADLINE_MS, v1};
use rcon_rules::{
    service::words,
    text::{age_text, printable},
};
use rcon_types::{ByteSize, duration::duration_text, policy::format_list};
use serde_json::Value;

use super::{service_object, spec::nanos};
use crate::node::capitalised;

/// A service for people to read.
#[must_use]
pub fn pretty(view: &v1::ServiceView, now_ms: u64) -> String {
    let object = service_object(view, &[]);
    let (spec, task) = (&object["Spec"], &object["Spec"]["TaskTemplate"]);
    let mut page = Page::default();
    page.line("ID:\t\t", &object["ID"]);
    page.line("Name:\t\t", &spec["Name"]);
    page.section("Labels:", |page| page.pairs(" ", &spec["Labels"], "="));
    page.mode(view, spec);
    if let Some(update) = view.service.as_ref().and_then(|service| service.status.as_ref()?.update.as_ref()) {
        page.update_status(update, now_ms);
    }
    page.placement(&task["Placement"]);
    page.section("UpdateConfig:", |page| page.update_config(&spec["UpdateConfig"], " Update order:      "));
    page.section("RollbackConfig:", |page| page.update_config(&spec["RollbackConfig"], " Rollback order:    "));
    page.container(&task["ContainerSpec"]);
    for key in ["PostStart", "PreStop"] {
        page.section(&format!("{key}:"), |page| items(&task[key]).for_each(|hook| page.line(" ", &hook["Command"])));
    }
    page.section("Log Driver:", |page| {
        page.optional(" Name:\t\t", &task["LogDriver"]["Name"]);
        page.section(" LogOpts:", |page| page.pairs("  ", &task["LogDriver"]["Options"], ":       "));
    });
    page.section("Resources:", |page| {
        page.section(" Reservations:", |page| page.resources(&task["Resources"]["Reservations"]));
        page.section(" Limits:", |page| page.resources(&task["Resources"]["Limits"]));
    });
    let network_name = |network: &Value| {
        let target = text(&network["Target"]);
        view.network_names.get(&target).cloned().unwrap_or(target)
    };
    page.optional("Networks: ", &items(&task["Networks"]).map(network_name).collect());
    page.line("Endpoint Mode:\t", &spec["EndpointSpec"]["Mode"]);
    page.section("Ports:", |page| items(&object["Endpoint"]["Ports"]).for_each(|port| page.port(port)));
    let routes = view.service.iter().flat_map(|service| &service.spec).flat_map(|spec| &spec.routes);
    page.section("Routes:", |page| routes.for_each(|route| page.line(" ", &route.to_string().into())));
    page.section("Network Policy:", |page| page.policy(&spec["NetworkPolicy"]));
    page.section(" Healthcheck:", |page| page.health_check(&task["ContainerSpec"]["Healthcheck"]));
    page.0.join("\n")
}

/// Lines of text. All values pass through [`text`], which escapes control characters.
#[derive(Default)]
struct Page(Vec<String>);

impl Page {
    fn line(&mut self, label: &str, value: &Value) {
        self.0.push(format!("{label}{}", text(value)));
    }

    /// A line that is left out if its value is empty, zero or false.
    fn optional(&mut self, label: &str, value: &Value) {
        if !text(value).is_empty() && *value != 0 && *value != false {
            self.line(label, value);
        }
    }

    /// A heading that is left out if nothing follows it.
    fn section(&mut self, heading: &str, fill: impl FnOnce(&mut Self)) {
        let start = self.0.len();
        fill(self);
        if self.0.len() > start {
            self.0.insert(start, heading.to_owned());
        }
    }

    fn pairs(&mut self, indent: &str, map: &Value, separator: &str) {
        for (key, value) in map.as_object().into_iter().flatten() {
            self.line(&format!("{indent}{}{}", printable(key), if value == "" { "" } else { separator }), value);
        }
    }

    fn policy(&mut self, policy: &Value) {
        self.optional(" Mode:\t\t", &policy["Mode"]);
        for (label, key) in [(" Allow from:\t", "AllowFrom"), (" Allow to:\t", "AllowTo")] {
            if policy[key].is_array() {
                self.line(label, &format_list(items(&policy[key]).map(text)).into());
            }
        }
    }

    fn mode(&mut self, view: &v1::ServiceView, spec: &Value) {
        let mode = view.service.as_ref().and_then(|service| service.spec.as_ref()).map(v1::ServiceSpec::mode).unwrap_or_default();
        self.line("Service Mode:\t", &capitalised(words::mode(mode)).replace('-', " ").into());
        match mode {
            v1::ServiceMode::Replicated => self.line(" Replicas:\t", &spec["Mode"]["Replicated"]["Replicas"]),
            v1::ServiceMode::ReplicatedJob => {
                self.line(" Completions:\t", &spec["Mode"]["ReplicatedJob"]["TotalCompletions"]);
                self.line(" Max Concurrent: ", &spec["Mode"]["ReplicatedJob"]["MaxConcurrent"]);
            }
            v1::ServiceMode::Global | v1::ServiceMode::GlobalJob => {}
        }
        self.optional(" Schedule:\t", &spec["Schedule"]);
    }

    fn update_status(&mut self, update: &v1::UpdateStatus, now_ms: u64) {
        self.0.push("UpdateStatus:".to_owned());
        self.line(" State:\t\t", &words::update_state(update.state()).into());
        self.line(" Started:\t", &age_text(update.started_ms, now_ms).into());
        if update.completed_ms != 0 {
            self.line(" Completed:\t", &age_text(update.completed_ms, now_ms).into());
        }
        self.line(" Message:\t", &update.message.as_str().into());
    }

    fn placement(&mut self, placement: &Value) {
        let bracketed = |list: &Value| if text(list).is_empty() { Value::Null } else { format!("[{}]", text(list)).into() };
        let spread = |preference: &Value| format!("spread={}", text(&preference["Spread"]["SpreadDescriptor"]));
        self.0.push("Placement:".to_owned());
        self.optional(" Constraints:\t", &bracketed(&placement["Constraints"]));
        self.optional(" Preferences:   ", &bracketed(&items(&placement["Preferences"]).map(spread).collect()));
        self.optional(" Max Replicas Per Node:   ", &placement["MaxReplicas"]);
    }

    fn update_config(&mut self, config: &Value, order_label: &str) {
        if config.is_null() {
            return;
        }
        self.line(" Parallelism:\t", &config["Parallelism"]);
        if config["Delay"] != 0 {
            self.line(" Delay:\t\t", &duration(&config["Delay"]));
        }
        self.line(" On failure:\t", &config["FailureAction"]);
        self.line(" Monitoring Period: ", &duration(&config["Monitor"]));
        self.line(" Max failure ratio: ", &config["MaxFailureRatio"]);
        self.line(order_label, &config["Order"]);
        if config["Deadline"] != nanos(DEFAULT_UPDATE_DEADLINE_MS) {
            self.line(" Deadline:\t", &duration(&config["Deadline"]));
        }
    }

    fn container(&mut self, container: &Value) {
        self.0.push("ContainerSpec:".to_owned());
        self.line(" Image:\t\t", &container["Image"]);
        for (label, key) in [(" Command:\t", "Command"), (" Args:\t\t", "Args"), (" Env:\t\t", "Env"), (" Dir:\t\t", "Dir")] {
            self.optional(label, &container[key]);
        }
        self.line(" Init:\t\t", &container["Init"]);
        self.optional(" User: ", &container["User"]);
        for key in ["PidMode", "IpcMode", "VolumesFrom", "Umask"] {
            self.optional(&format!(" {key}:\t"), &container[key]);
        }
        self.optional(" Privileged:\t", &container["Privileged"]);
        self.optional(" Devices:\t", &items(&container["Devices"]).map(|device| device["PathOnHost"].clone()).collect());
        self.optional(" CDI Devices:\t", &items(&container["DeviceRequests"]).map(|request| request["DeviceIDs"].clone()).collect());
        self.section("Capabilities:", |page| {
            for (label, key) in [(" Add: ", "CapabilityAdd"), (" Drop: ", "CapabilityDrop")] {
                page.optional(label, &items(&container[key]).map(text).collect::<Vec<_>>().join(", ").into());
            }
        });
        self.section("SysCtls:", |page| page.pairs(" ", &container["Sysctls"], ": "));
        self.section("Ulimits:", |page| {
            for limit in items(&container["Ulimits"]) {
                page.line(&format!(" {}: {}:", text(&limit["Name"]), limit["Soft"]), &limit["Hard"]);
            }
        });
        self.section("Mounts:", |page| {
            for mount in items(&container["Mounts"]) {
                page.line(" Target:\t", &mount["Target"]);
                page.line("  Source:\t", &mount["Source"]);
                page.line("  ReadOnly:\t", &mount["ReadOnly"]);
                page.line("  Type:\t\t", &mount["Type"]);
            }
        });
        for (heading, key, name) in [("Configs:", "Configs", "ConfigName"), ("Secrets:", "Secrets", "SecretName")] {
            self.section(heading, |page| {
                for file in items(&container[key]) {
                    page.line(" Target:\t", &file["File"]["Name"]);
                    page.line("  Source:\t", &file[name]);
                    page.line("  Version:\t", &file["DataVersion"]);
                }
            });
        }
    }

    fn resources(&mut self, resources: &Value) {
        let amount = |key: &str| resources[key].as_u64().filter(|amount| *amount > 0);
        self.optional("  CPU:\t\t", &amount("NanoCPUs").map(|nanos| (nanos as f64 / 1e9).to_string()).into());
        self.optional("  Memory:\t", &amount("MemoryBytes").map(|bytes| ByteSize(bytes).to_string()).into());
        self.optional("  PIDs:\t\t", &resources["Pids"]);
        for request in items(&resources["DeviceRequests"]) {
            let count = if request["Count"].as_i64().is_some_and(|count| count < 0) { "all".to_owned() } else { text(&request["Count"]) };
            let amount =
                if request["DeviceIDs"].is_null() { format!("count={count}") } else { format!("device={}", text(&request["DeviceIDs"])) };
            let words = [amount, text(&request["Driver"]), text(&request["Capabilities"])];
            self.line("  Devices:\t", &words.into_iter().filter(|word| !word.is_empty()).collect());
        }
        for resource in items(&resources["GenericResources"]).map(|resource| &resource["DiscreteResourceSpec"]) {
            self.line(&format!("  {}:\t\t", text(&resource["Kind"])), &resource["Value"]);
        }
    }

    fn port(&mut self, port: &Value) {
        self.line(" PublishedPort = ", &port["PublishedPort"]);
        self.optional("  HostIP = ", &port["HostIP"]);
        for key in ["Protocol", "TargetPort", "PublishMode"] {
            self.line(&format!("  {key} = "), &port[key]);
        }
    }

    fn health_check(&mut self, check: &Value) {
        if check.is_null() {
            return;
        }
        self.line("  Interval = ", &duration(&check["Interval"]));
        self.line("  Retries = ", &check["Retries"]);
        self.line("  StartPeriod =\t", &duration(&check["StartPeriod"]));
        self.line("  Timeout =\t", &duration(&check["Timeout"]));
        self.section("  Tests:", |page| items(&check["Test"]).for_each(|word| page.line("\t Test = ", word)));
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => printable(text),
        Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(" "),
        other => printable(&other.to_string()),
    }
}

fn duration(nanos: &Value) -> Value {
    duration_text(nanos.as_u64().unwrap_or(0) / 1_000_000).into()
}
