//! Hints for a name that was not found because it belongs to another kind of object.

use std::time::Duration;

use rcon_compose::STACK_LABEL;
use rcon_proto::v1;
use tokio::time::timeout;

use crate::{connect::Agent, habits, verb::service::client};

/// How long a cluster without a quorum delays a script's `rm -f`.
const BRIEF_TIMEOUT: Duration = Duration::from_millis(250);

/// The hint for a container that does not exist, if a service or a stack has its name.
pub async fn of_container(agent: &Agent, name: &str) -> Option<String> {
    among(agent, name, Vec::new()).await
}

/// As [`of_container`], for a command that succeeds all the same: it reads only the services whose names start with `name`, and gives up early.
pub async fn of_container_briefly(agent: &Agent, name: &str) -> Option<String> {
    timeout(BRIEF_TIMEOUT, among(agent, name, vec![format!("name={name}")])).await.ok()?
}

async fn among(agent: &Agent, name: &str, filters: Vec<String>) -> Option<String> {
    if agent.is_forwarded() {
        return None;
    }
    let specs = specs(agent, filters).await;
    if specs.iter().all(|spec| spec.name != name) && specs.iter().any(|spec| stack(spec) == Some(name)) {
        let verb = match habits::typed_verb().as_str() {
            "logs" => "logs",
            "rm" => "rm",
            _ => "services",
        };
        return Some(format!("`{name}` is a stack: use `rconctl stack {verb} {name}`"));
    }
    // Advice for the whole service would stop or remove more than the one task.
    if let Some(spec) = name.split_once('.').and_then(|(name, _slot)| service(&specs, name)) {
        let (service, verb) = (&spec.name, habits::typed_verb());
        let advice = command(if ["logs", "exec"].contains(&verb.as_str()) { &verb } else { "ps" }, spec);
        return Some(format!("`{service}` is a service: {advice}"));
    }
    let spec = service(&specs, name)?;
    Some(format!("`{}` is a service: {}", spec.name, command(&habits::typed_verb(), spec)))
}

/// The hint for a stack that does not exist, if a service has its name. `verb` is that of `rconctl stack`.
pub async fn of_stack(agent: &Agent, name: &str, verb: &str) -> Option<String> {
    let specs = specs(agent, Vec::new()).await;
    let spec = service(&specs, name)?;
    let owner = stack(spec).map(|stack| format!(" of the stack `{stack}`")).unwrap_or_default();
    Some(format!("`{}` is a service{owner}: {}", spec.name, command(verb, spec)))
}

/// None where this host cannot list them: the error that the hint was for stands then.
async fn specs(agent: &Agent, filters: Vec<String>) -> Vec<v1::ServiceSpec> {
    Box::pin(client::list(agent, filters)).await.unwrap_or_default().iter().map(client::spec).collect()
}

/// The service with this name in the cluster, or else the only one that has it in its Compose file.
fn service<'a>(specs: &'a [v1::ServiceSpec], name: &str) -> Option<&'a v1::ServiceSpec> {
    let mut in_files = specs.iter().filter(|spec| stack(spec).is_some_and(|stack| spec.name == format!("{stack}_{name}")));
    specs.iter().find(|spec| spec.name == name).or_else(|| in_files.next().filter(|_| in_files.next().is_none()))
}

fn stack(spec: &v1::ServiceSpec) -> Option<&str> {
    spec.labels.get(STACK_LABEL).map(String::as_str)
}

fn command(verb: &str, spec: &v1::ServiceSpec) -> String {
    // A global service cannot be scaled, and starting one that runs must not scale it down.
    let applies = match verb {
        "stop" | "kill" | "pause" => spec.mode() == v1::ServiceMode::Replicated,
        "start" | "unpause" => spec.mode() == v1::ServiceMode::Replicated && spec.replicas == Some(0),
        _ => true,
    };
    habits::for_service(verb, &spec.name)
        .filter(|_| applies)
        .unwrap_or_else(|| format!("`rconctl service ps {}` lists its tasks", spec.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(stack: &str, name: &str) -> v1::ServiceSpec {
        let labels = [(STACK_LABEL.to_owned(), stack.to_owned())].into();
        v1::ServiceSpec { name: format!("{stack}_{name}"), labels, mode: v1::ServiceMode::Replicated.into(), ..Default::default() }
    }

    #[test]
    fn a_name_from_a_compose_file_counts_only_if_one_stack_has_it() {
        let specs = [spec("shop", "web"), spec("shop", "db"), spec("blog", "db")];
        let found = |name| service(&specs, name).map(|spec| spec.name.as_str());
        assert_eq!([found("web"), found("db"), found("blog_db"), found("shop")], [Some("shop_web"), None, Some("blog_db"), None]);
    }

    #[test]
    fn scaling_is_suggested_only_where_it_stops_or_starts_the_service() {
        for (verb, mode, replicas, expected) in [
            ("stop", v1::ServiceMode::Replicated, Some(3), "scale shop_web=0"),
            ("stop", v1::ServiceMode::Global, None, "ps shop_web"),
            ("start", v1::ServiceMode::Replicated, Some(0), "scale shop_web=1"),
            ("start", v1::ServiceMode::Replicated, Some(3), "ps shop_web"),
        ] {
            let hint = command(verb, &v1::ServiceSpec { mode: mode.into(), replicas, ..spec("shop", "web") });
            assert!(hint.contains(expected), "{verb}: {hint}");
        }
    }
}
