//! The verdict on the path from one published port of a node, through the routing mesh, to a service's tasks. Pure.

use rcon_proto::v1::{self, check::Outcome};

/// What is known of the path.
pub struct MeshPath<'a> {
    /// The entry node.
    pub node: &'a str,
    /// The service.
    pub service: &'a str,
    /// What the entry node found.
    pub port: &'a v1::MeshPortFacts,
    /// What it says is wrong with the mesh.
    pub troubles: &'a [v1::Trouble],
    /// The probe of the published port itself.
    pub entry: EntryProbe,
}

/// The outcome of a connection to the published port.
pub enum EntryProbe {
    /// None was tried, for this reason.
    Skipped(String),
    /// This node connected.
    Connected(String),
    /// This node could not connect, for this reason.
    Failed(String, String),
}

/// The checks so far, and the first of them that failed.
#[derive(Default)]
struct Checks {
    shown: Vec<v1::Check>,
    first_fault: Option<(&'static str, String, String)>,
}

impl Checks {
    fn show(&mut self, what: &str, outcome: Outcome, detail: String) {
        self.shown.push(v1::Check { what: what.to_owned(), outcome: outcome.into(), detail });
    }

    fn fail(&mut self, what: &str, code: &'static str, detail: String, hint: String) {
        self.show(what, Outcome::Bad, detail.clone());
        self.first_fault.get_or_insert((code, detail, hint));
    }
}

/// The verdict. Causes are checked before their effects, and the first fault decides.
#[must_use]
pub fn judge_mesh(path: &MeshPath<'_>) -> v1::ExaminedPair {
    let MeshPath { node, service, port, .. } = *path;
    let from = match port.route.as_str() {
        "" => format!("port {}/{} of node {node}", port.port, port.protocol),
        route => format!("route {route} on node {node}"),
    };
    let mut checks = Checks::default();
    if !port.published {
        let hint = format!("`rconctl info` on {node} shows what is using the port");
        checks.fail("port", "port-taken", format!("node {node} does not publish the port"), hint);
    }
    if port.backends.is_empty() {
        let hint = format!("only running, healthy tasks get traffic: see `rconctl service ps {service}`");
        checks.fail("backend", "no-backend", "no task is serving".to_owned(), hint);
    }
    port.backends.iter().for_each(|backend| judge_backend(path, backend, &mut checks));
    for trouble in path.troubles {
        checks.fail("trouble", "trouble", format!("node {node} reports: {}", trouble.text), trouble.hint.clone());
    }
    match &path.entry {
        EntryProbe::Skipped(why) => checks.show("entry", Outcome::Skipped, why.clone()),
        EntryProbe::Connected(client) => checks.show("entry", Outcome::Ok, format!("node {client} connects to the published port")),
        EntryProbe::Failed(client, why) => {
            let hint = format!("run `rconctl doctor` on {node}, and open the port in any firewall in front of it");
            checks.fail("entry", "unreachable", format!("node {client} cannot connect to the published port: {why}"), hint);
        }
    }
    let (code, verdict, hint) = match (checks.first_fault, &path.entry) {
        (Some((code, fault, hint)), _) => (code, format!("{from} does not reach all tasks of service `{service}`: {fault}"), hint),
        (None, EntryProbe::Skipped(why)) => {
            ("ok", format!("the backends of {from} answer; the port itself is unknown: {why}"), String::new())
        }
        (None, _) => ("ok", format!("{from} reaches the tasks of service `{service}`"), String::new()),
    };
    let to = format!("service {service}");
    v1::ExaminedPair { from, to, checks: checks.shown, code: code.to_owned(), verdict, hint, ..Default::default() }
}

fn judge_backend(path: &MeshPath<'_>, backend: &v1::MeshBackendFacts, checks: &mut Checks) {
    let (entry, other) = (path.node, &backend.node);
    let who = if other.is_empty() { format!("the task at {} on node {entry}", backend.address) } else { format!("a task on node {other}") };
    match (backend.connect_error.as_deref(), backend.ping_error.as_str()) {
        (Some(""), _) => checks.show("backend", Outcome::Ok, format!("{who} accepts a connection")),
        (None, "") if other.is_empty() => checks.show("backend", Outcome::Ok, format!("{who} answers a ping")),
        (None, "") => checks.show("backend", Outcome::Ok, format!("node {other} answers a ping through the mesh")),
        (Some(why), "") => {
            let hint =
                format!("check that it listens on the target port, and not only on loopback: `rconctl service logs {}`", path.service);
            checks.fail("backend", "not-listening", format!("{who} accepts no connection: {why}"), hint);
        }
        (_, why) if other.is_empty() => {
            let hint = "a firewall or the routes inside the container may block it".to_owned();
            checks.fail("backend", "path", format!("{who} does not answer: {why}"), hint);
        }
        (_, why) => {
            let open = format!(
                "allow the port of encrypted networks (2377/udp by default, 51820/udp in older clusters) between {entry} and {other}"
            );
            let missing = backend.missing_path.as_ref().filter(|missing| missing.cause() != v1::missing_path::Cause::NoHandshake);
            let (code, why, hint) = missing.map_or(("path", why, open), |missing| ("no-path", &missing.reason, missing.hint.clone()));
            checks.fail("backend", code, format!("node {other} does not answer through the mesh: {why}"), hint);
        }
    }
}
