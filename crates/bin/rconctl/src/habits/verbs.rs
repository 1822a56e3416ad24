//! Verbs of a neighbouring command.

use clap::Command;
use rcon_rules::text::shell_word;

use super::Typed;

/// The most commands that a hint names. A verb that more groups have, such as `ls`, says nothing about what was meant.
const HINTED_COMMANDS: usize = 3;

/// What to run in place of `word`, which is no verb of the typed group.
pub fn advice(root: &Command, typed: &Typed<'_>, word: &str) -> Option<String> {
    let service = typed.rest.get(1).and_then(|name| name.to_str()).filter(|name| !name.starts_with('-')).unwrap_or("SERVICE");
    let known = match (typed.path.as_str(), word) {
        ("node", "drain" | "pause") => Some(format!("use `rconctl node update --availability {word} NODE`")),
        ("route", "create" | "add" | "update") => Some(of_route("--route-add HOST:PORT")),
        ("route", "rm" | "remove" | "delete") => Some(of_route("--route-rm HOST[/PATH]")),
        ("route", "inspect") => Some("use `rconctl route ls --filter host=HOST --format json`".to_owned()),
        ("swarm" | "node", "upgrade") => Some("run `rconctl swarm provision HOST…` with the new release".to_owned()),
        ("service", "run") => Some("use `rconctl service create IMAGE`".to_owned()),
        // It may run already, and a fixed number would scale it down.
        ("service", "start" | "unpause") | ("stack", "unpause") => {
            Some("`rconctl service scale SERVICE=REPLICAS` sets how many tasks run".to_owned())
        }
        ("service", _) => for_service(word, service),
        ("stack", "create" | "update" | "start" | "pull") => Some("use `rconctl stack deploy -c FILE STACK`".to_owned()),
        ("stack", "build") => Some("use `rconctl stack deploy --build -c FILE STACK`".to_owned()),
        ("stack", "stop" | "kill") => Some("`rconctl stack rm STACK` removes its services, and keeps its volumes".to_owned()),
        ("stack", _) => for_service(word, "STACK_SERVICE"),
        _ => None,
    };
    known.or_else(|| in_other_groups(root, word))
}

/// How to do to a service what a verb does to a container.
pub fn for_service(verb: &str, service: &str) -> Option<String> {
    let service = shell_word(service);
    Some(match verb {
        "logs" | "attach" => format!("`rconctl service logs {service}` prints its output"),
        "exec" => format!("`rconctl service exec {service} COMMAND` runs a command in one of its tasks"),
        "restart" => format!("`rconctl service update --force {service}` replaces its tasks"),
        "stop" | "kill" | "pause" => format!("`rconctl service scale {service}=0` stops its tasks"),
        "start" | "unpause" => format!("`rconctl service scale {service}=1` sets how many of its tasks run"),
        "rm" => format!("`rconctl service rm {service}` removes it"),
        "rollback" => format!("`rconctl service rollback {service}` undoes its last update"),
        "inspect" | "port" => format!("`rconctl service inspect --pretty {service}` shows its settings"),
        "update" => format!("`rconctl service update --help` lists what can be changed in {service}"),
        _ => return None,
    })
}

fn of_route(flag: &str) -> String {
    format!(
        "a route is a setting of its service: use `rconctl service update {flag} SERVICE`, or edit `deploy.x-rcon.routes` in its Compose file"
    )
}

fn in_other_groups(root: &Command, word: &str) -> Option<String> {
    // `services` means the group `service`, which clap suggests.
    if word.strip_suffix('s').and_then(|singular| root.find_subcommand(singular)).is_some_and(Command::has_subcommands) {
        return None;
    }
    let groups = root.get_subcommands().filter(|group| group.find_subcommand(word).is_some_and(|verb| !verb.is_hide_set()));
    let commands: Vec<String> = groups.map(|group| format!("`rconctl {} {word}`", group.get_name())).collect();
    (1..=HINTED_COMMANDS).contains(&commands.len()).then(|| format!("did you mean {}?", commands.join(" or ")))
}
