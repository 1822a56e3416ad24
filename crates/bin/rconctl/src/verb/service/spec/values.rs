//! Parsers of single flag values. clap puts the flag and the value before their messages.

use rcon_compat::{
    container::command_line,
    secret::reference,
    service::{mounts, ports},
};
use rcon_proto::{
    routes,
    v1::{self, EndpointMode, FailureAction, RestartCondition, ServiceMode, UpdateOrder, mount::Source},
};
use rcon_rules::{
    container::{names, options},
    service::words,
    when,
};
use rcon_types::{ContainerName, Failure};

/// The value of one flag. The alias keeps clap from taking the flag for a repeatable one.
pub type Words = Vec<String>;
/// The ports of one `--publish`.
pub type Ports = Vec<v1::ServicePort>;

/// The name of a service: a container's name without dots, since a dot separates it from the slot.
pub fn service_name(text: &str) -> Result<String, &'static str> {
    if text.parse::<ContainerName>().is_err() || text.contains('.') {
        return Err("a service name has 1 to 63 letters, digits, `-` and `_`, and starts with a letter or digit");
    }
    Ok(text.to_owned())
}

/// A duration in milliseconds.
pub fn duration(text: &str) -> Result<u64, &'static str> {
    when::setting_ms(text).ok_or("expected a duration such as 500ms, 10s or 1m30s")
}

/// A number from 0 to 1, in millionths.
pub fn ratio(text: &str) -> Result<u32, &'static str> {
    let ratio = text.parse::<f64>().ok().filter(|ratio| (0.0..=1.0).contains(ratio)).ok_or("expected a number from 0 to 1")?;
    Ok((ratio * 1e6).round() as u32)
}

/// Words, quoted as in a shell.
pub fn words(text: &str) -> Result<Words, &'static str> {
    command_line::split(text).ok_or("a quote is not closed, or a backslash ends the text")
}

/// `--mode`
pub fn mode(text: &str) -> Result<ServiceMode, String> {
    choice(text, &[ServiceMode::Replicated, ServiceMode::Global, ServiceMode::ReplicatedJob, ServiceMode::GlobalJob], words::mode)
}

/// `--endpoint-mode`
pub fn endpoint_mode(text: &str) -> Result<EndpointMode, String> {
    choice(text, &[EndpointMode::Vip, EndpointMode::Dnsrr], words::endpoint_mode)
}

/// `--restart-condition`
pub fn restart_condition(text: &str) -> Result<RestartCondition, String> {
    choice(text, &[RestartCondition::Any, RestartCondition::OnFailure, RestartCondition::None], words::restart_condition)
}

/// `--update-order` and `--rollback-order`
pub fn order(text: &str) -> Result<UpdateOrder, String> {
    choice(text, &[UpdateOrder::StopFirst, UpdateOrder::StartFirst], words::update_order)
}

/// `--update-failure-action`
pub fn update_failure_action(text: &str) -> Result<FailureAction, String> {
    choice(text, &[FailureAction::Pause, FailureAction::Continue, FailureAction::Rollback], words::failure_action)
}

/// `--rollback-failure-action`: a rollback is never rolled back.
pub fn rollback_failure_action(text: &str) -> Result<FailureAction, String> {
    choice(text, &[FailureAction::Pause, FailureAction::Continue], words::failure_action)
}

/// `KEY=VALUE` or `KEY`.
pub fn pair(text: &str) -> Result<String, &'static str> {
    if text.is_empty() || text.starts_with('=') { Err("expected KEY=VALUE") } else { Ok(text.to_owned()) }
}

/// `--constraint`. The managers check its key.
pub fn constraint(text: &str) -> Result<String, &'static str> {
    match text.split_once("==").or_else(|| text.split_once("!=")) {
        Some((key, _)) if !key.trim().is_empty() => Ok(text.to_owned()),
        _ => Err("expected KEY==VALUE or KEY!=VALUE, such as node.labels.zone==east"),
    }
}

/// The label of `spread=LABEL`.
pub fn placement_preference(text: &str) -> Result<String, &'static str> {
    let label = text.strip_prefix("spread=").filter(|label| !label.is_empty());
    label.map(str::to_owned).ok_or("expected spread=LABEL, such as spread=node.labels.zone")
}

/// `KIND=COUNT`
pub fn generic_resource(text: &str) -> Result<(String, u64), &'static str> {
    let parsed = text.split_once('=').and_then(|(kind, count)| Some((kind.to_owned(), count.parse().ok()?)));
    parsed.filter(|(kind, _)| !kind.is_empty()).ok_or("expected KIND=COUNT, such as gpu=2")
}

/// `NAME:ADDRESS` or `NAME=ADDRESS`, in the first form.
pub fn host(text: &str) -> Result<String, &'static str> {
    names::stored_host(text).ok_or("expected NAME:ADDRESS, such as db:10.0.0.5")
}

/// A capability as Docker stores it: `ALL`, `RESET`, or its name in upper case after `CAP_`.
pub fn capability(text: &str) -> Result<String, &'static str> {
    match text.trim().to_ascii_uppercase() {
        name if name.is_empty() => Err("expected a capability such as NET_ADMIN"),
        name if name == "RESET" => Ok(name),
        name => Ok(options::capability(&name)),
    }
}

/// `--publish`
pub fn publish(text: &str) -> Result<Ports, String> {
    ports::parse(text).map_err(|failure| failure.message)
}

/// `--route`
pub fn route(text: &str) -> Result<v1::Route, String> {
    routes::parse(text).map_err(with_hint)
}

/// The host and the path of `--route-rm`.
pub fn route_key(text: &str) -> Result<(String, String), String> {
    routes::parse_key(text).map_err(with_hint)
}

fn with_hint(failure: Failure) -> String {
    [failure.message].into_iter().chain(failure.hint).collect::<Vec<_>>().join("; ")
}

/// `--mount`. As in Docker, the source of a bind that starts with a dot is relative to the working directory.
pub fn mount(text: &str) -> Result<v1::Mount, String> {
    if let Some((source, rest)) = text.split_once(':').filter(|_| !text.contains('=')) {
        let kind = if source.starts_with(['/', '.']) { "bind" } else { "volume" };
        let (target, options) = rest.split_once(':').unwrap_or((rest, ""));
        let read_only = if options.split(',').any(|option| option == "ro") { ",readonly" } else { "" };
        let [source, target] = [source, target].map(rcon_rules::text::shell_word);
        return Err(format!("that is the form of `run -v`; write `type={kind},src={source},dst={target}{read_only}`"));
    }
    let mut mount = mounts::parse(text).map_err(|failure| failure.message)?;
    if let Some(Source::Bind(bind)) = &mut mount.source {
        if bind.source.starts_with('.') {
            bind.source = std::path::absolute(&bind.source).map_err(|error| error.to_string())?.display().to_string();
        } else if !bind.source.starts_with(['/', '{']) {
            return Err("the source of a bind mount must be an absolute path on the task's node".to_owned());
        }
    }
    Ok(mount)
}

/// `--secret`
pub fn secret(text: &str) -> Result<v1::SecretReference, String> {
    reference::parse(v1::SecretKind::Secret, text).map_err(|failure| failure.message)
}

/// `--config`
pub fn config(text: &str) -> Result<v1::SecretReference, String> {
    reference::parse(v1::SecretKind::Config, text).map_err(|failure| failure.message)
}

fn choice<T: Copy>(text: &str, all: &[T], name: fn(T) -> &'static str) -> Result<T, String> {
    let names = || all.iter().map(|value| name(*value)).collect::<Vec<_>>().join(", ");
    all.iter().copied().find(|value| name(*value).eq_ignore_ascii_case(text)).ok_or_else(|| format!("expected one of {}", names()))
}
