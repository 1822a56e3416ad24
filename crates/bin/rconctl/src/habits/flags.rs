//! Flags of a neighbouring command. Which verb has which flag is read from the grammar; the tables hold only what differs in name.

use clap::{Arg, Command};
use rcon_rules::text::shell_word;

use super::Typed;

/// A flag of `run`, the flag of `service create` that does its work, and that flag's value where it has another form.
pub const COUNTERPARTS: &[(&str, &str, &str)] = &[
    ("add-host", "host", ""),
    ("cpus", "limit-cpu", ""),
    ("cpu-quota", "limit-cpu", "CPUS"),
    ("memory", "limit-memory", ""),
    ("memory-reservation", "reserve-memory", ""),
    ("pids-limit", "limit-pids", ""),
    ("env-file", "env", "KEY=VALUE"),
    ("label-file", "label", "KEY=VALUE"),
    ("network-alias", "network", "name=NETWORK,alias=ALIAS"),
    ("node", "constraint", "node.hostname==NODE"),
    ("publish-all", "publish", "PORT"),
    ("restart", "restart-condition", "any|on-failure|none"),
    ("rm", "mode", "replicated-job"),
    ("stop-timeout", "stop-grace-period", "10s"),
    ("tmpfs", "mount", "type=tmpfs,dst=PATH"),
    ("use-api-socket", "mount", "type=bind,src=/run/rcond/docker.sock,dst=/var/run/docker.sock"),
    ("volume", "mount", "type=volume|bind,src=SOURCE,dst=PATH"),
    ("volume-driver", "mount", "src=VOLUME,dst=PATH,volume-driver=DRIVER"),
];

const READS_FILES: &[&str] = &["stack", "stack deploy", "stack config"];
const NAMES_STACK: &[&str] = &["stack rm", "stack rollback", "stack history", "stack ps", "stack services", "stack logs"];

/// Flags with advice of their own, most of them from `docker compose`: the verbs that may be given them, their spellings, and the advice.
const SPECIAL: &[(&[&str], &[&str], &str)] = &[
    (&["update"], &["--name"], "`rconctl rename CONTAINER NAME` renames a container"),
    (&["update"], &["--network", "--net"], "`rconctl network connect NETWORK CONTAINER` adds a network"),
    (&["service update"], &["--name"], "give the service's name as the last argument; it cannot be changed"),
    (&["service scale"], &["--replicas"], "write `rconctl service scale SERVICE=REPLICAS`"),
    (READS_FILES, &["-f", "--file"], "name the Compose file with -c, as in `rconctl stack deploy -c FILE STACK`"),
    (READS_FILES, &["-p", "--project-name"], "the name is an argument, as in `rconctl stack deploy -c FILE STACK`"),
    (&["stack deploy"], &["--remove-orphans"], "use `--prune`"),
    (&["stack deploy"], &["--wait"], "leave it out: a deploy waits unless it has `--detach`"),
    (&["stack deploy"], &["--no-build"], "set `pull_policy: always` for a service that has both `build` and `image`"),
    (&["stack deploy"], &["--scale"], "set `deploy.replicas` in the Compose file, or run `rconctl service scale SERVICE=3`"),
    (&["stack deploy"], &["--force-recreate"], "`rconctl service update --force SERVICE` replaces the tasks of a service"),
    (&["stack rm"], &["-v", "--volumes"], "leave it out, and then remove each volume with `rconctl volume rm --node NODE VOLUME`"),
    (&["stack rm"], &["--remove-orphans"], "leave it out: all services of the stack are removed"),
    (
        NAMES_STACK,
        &["-c", "--compose-file", "--file", "-p", "--project-name"],
        "give only the stack's name, which `rconctl stack ls` shows",
    ),
];

/// What to do in place of giving `flag`, such as `-v` or `--volume`, to the typed verb.
pub fn advice(root: &Command, typed: &Typed<'_>, flag: &str) -> Option<String> {
    let path = typed.path.as_str();
    if let Some((.., advice)) = SPECIAL.iter().find(|(verbs, flags, _)| verbs.contains(&path) && flags.contains(&flag)) {
        return Some((*advice).to_owned());
    }
    let owner = neighbours(path).into_iter().find_map(|(verb, remedy)| {
        let command = verb.split(' ').try_fold(root, |command, name| command.find_subcommand(name))?;
        Some((own_flag(command, flag)?, verb, remedy))
    });
    let long = owner.as_ref().and_then(|(known, ..)| known.get_long()).or(flag.strip_prefix("--"))?;
    if let Some(usage) = equivalent(typed.command, long) {
        return Some(format!("use `{usage}`"));
    }
    owner.map(|(_, verb, remedy)| format!("it is a flag of `rconctl {verb}`; {remedy}"))
}

/// What to do in place of giving the typed verb one argument too many.
pub fn for_extra_argument(path: &str, word: &str) -> Option<String> {
    let word = shell_word(word);
    match path {
        "service update" => Some(format!("it updates one service; give a new image as `--image {word}`, and a new command with --args")),
        "service logs" => Some("it reads one service; `rconctl stack logs STACK` reads all of a stack".to_owned()),
        "stack deploy" => Some(
            "it deploys all services of the files, as in `rconctl stack deploy -c FILE STACK`; repeat -c for each file, and write \
             `--detach=false` as one word"
                .to_owned(),
        ),
        _ => None,
    }
}

/// The verbs whose flags a user may give to this one, likeliest first, each with the remedy for a flag that has no equivalent.
fn neighbours(path: &str) -> Vec<(String, &'static str)> {
    const OMIT: &str = "leave it out";
    const NO_SETTING: &str = "services have no such setting, so leave it out";
    const IN_FILE: &str = "the settings of a stack's services belong in its Compose file";
    const AS_SERVICE: &str = "use that command, or leave the flag out";
    let known: &[(&str, &'static str)] = match path {
        "service create" => &[("run", NO_SETTING), ("service update", OMIT)],
        "service update" => &[("service create", "to change it, remove the service and create it again"), ("run", NO_SETTING)],
        "stack deploy" => &[("service create", IN_FILE), ("run", IN_FILE), ("service update", IN_FILE)],
        "run" => &[("service create", AS_SERVICE), ("service update", AS_SERVICE)],
        "create" => &[("run", AS_SERVICE), ("service create", AS_SERVICE)],
        "update" => &[("run", "to change it, remove the container and run it again"), ("service update", AS_SERVICE)],
        _ => {
            let namesake = path.strip_prefix("service ").or(path.strip_prefix("stack "));
            return namesake.map(|verb| (format!("container {verb}"), OMIT)).into_iter().collect();
        }
    };
    known.iter().map(|(verb, remedy)| ((*verb).to_owned(), *remedy)).collect()
}

/// The flag of `command` that does what `--long` does elsewhere, with the form of its value.
fn equivalent(command: &Command, long: &str) -> Option<String> {
    let plain = long.strip_suffix("-add").unwrap_or(long);
    let counterparts = COUNTERPARTS.iter().filter_map(|&(of_run, of_service, value)| {
        if of_run == long { Some((of_service, value)) } else { (of_service == plain && value.is_empty()).then_some((of_run, value)) }
    });
    std::iter::once((plain, "")).chain(counterparts).find_map(|(name, value)| {
        let flag = own_flag(command, &format!("--{name}-add")).or_else(|| own_flag(command, &format!("--{name}")))?;
        let named =
            flag.get_value_names().and_then(<[_]>::first).filter(|_| flag.get_action().takes_values() && !flag.is_require_equals_set());
        let value = if value.is_empty() { named.map_or("", |name| name.as_str()) } else { value };
        Some(format!("--{} {value}", flag.get_long()?).trim_end().to_owned())
    })
}

/// Global flags do not count: `--host` of `service create` has nothing to do with that of other verbs.
fn own_flag<'a>(command: &'a Command, spelling: &str) -> Option<&'a Arg> {
    command.get_arguments().filter(|flag| !flag.is_global_set()).find(|flag| match spelling.strip_prefix("--") {
        Some(long) => flag.get_long() == Some(long) || flag.get_all_aliases().is_some_and(|aliases| aliases.contains(&long)),
        None => flag.get_short().is_some_and(|letter| spelling.chars().eq(['-', letter])),
    })
}
