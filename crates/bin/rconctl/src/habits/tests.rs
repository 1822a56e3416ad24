use std::ffi::OsString;

use clap::{Arg, Command};

use super::{Typed, flags};
use crate::grammar;

fn words(line: &str) -> Vec<OsString> {
    ["rconctl"].into_iter().chain(line.split(' ')).map(OsString::from).collect()
}

fn spellings(command: &Command) -> Vec<String> {
    let of_flag = |flag: &Arg| [flag.get_long().map(|long| format!("--{long}")), flag.get_short().map(|letter| format!("-{letter}"))];
    command.get_arguments().filter(|flag| !flag.is_global_set()).flat_map(of_flag).flatten().collect()
}

#[test]
fn a_habit_from_a_neighbouring_command_is_answered_with_the_right_form() {
    for (line, form) in [
        ("service create -v data:/data box", "`--mount type=volume|bind,src=SOURCE,dst=PATH`"),
        ("service create --restart always box", "`--restart-condition "),
        ("service create --env-add A=1 box", "`--env KEY=VALUE`"),
        ("service create -it box", "services have no such setting"),
        ("service update --env=A=1 web", "`--env-add "),
        ("-H /a service update -p 81:80 web", "`--publish-add "),
        ("service update -m 64m web", "`--limit-memory "),
        ("service update --add-host a:10.0.0.1 web", "`--host-add "),
        ("service update --mode global web", "create it again"),
        ("service update web box:2", "`--image box:2`"),
        ("service update web a;b", "`--image 'a;b'`"),
        ("service update --name web --image box", "as the last argument"),
        ("service create --volume-driver nfs box", "volume-driver=DRIVER`"),
        ("service start web", "SERVICE=REPLICAS`"),
        ("update --name new old", "`rconctl rename "),
        ("update --network back web", "`rconctl network connect "),
        ("node update --label a=b h1", "`--label-add "),
        ("container run --limit-cpu 1 box", "`--cpus "),
        ("run --host-add a:10.0.0.1 box", "`--add-host "),
        ("run --replicas 2 box", "`rconctl service create`"),
        ("service rm -f web", "leave it out"),
        ("stack up -f compose.yaml shop", "-c FILE"),
        ("stack deploy --remove-orphans -c compose.yaml shop", "`--prune`"),
        ("stack deploy --replicas 2 -c compose.yaml shop", "Compose file"),
        ("stack deploy --detach false -c compose.yaml shop", "`--detach=false`"),
        ("swarm upgrade", "`rconctl swarm provision "),
        ("service restart web", "`rconctl service update --force web`"),
        ("stack exec web sh", "`rconctl service exec STACK_SERVICE COMMAND`"),
        ("scale web=2", "`rconctl service scale`"),
        ("service scale web --replicas 2", "SERVICE=REPLICAS`"),
        ("node drain h1", "--availability drain "),
        ("route create a.test:80", "`rconctl service update --route-add HOST:PORT SERVICE`"),
        ("route rm a.test", "`rconctl service update --route-rm HOST[/PATH] SERVICE`"),
        ("route inspect a.test", "--filter host=HOST"),
        ("build", "`rconctl build -t NAME .`"),
        ("image build -t web -f Dockerfile", "`rconctl build -t NAME .`"),
        ("node join", "`rconctl swarm join`"),
    ] {
        let error = grammar::parse(words(line)).unwrap_err();
        let text = error.to_string();
        assert!(error.use_stderr() && text.split_once("\n  hint: ").is_some_and(|(_, hint)| hint.contains(form)), "{line}: {text}");
    }
}

#[test]
fn a_typo_keeps_the_tip_of_the_nearest_spelling() {
    for (line, meant) in [("service create --replcas 2 box", "'--replicas'"), ("service udpate", "'update'"), ("services ls", "'service'")]
    {
        let text = grammar::parse(words(line)).unwrap_err().to_string();
        assert!(text.contains("tip: ") && text.contains(meant), "{line}: {text}");
    }
}

#[test]
fn every_flag_of_a_neighbour_gets_advice_that_names_only_flags_of_the_typed_verb() {
    let root = grammar::whole();
    for (verb, neighbour) in [
        ("service create", "run"),
        ("service create", "service update"),
        ("service update", "service create"),
        ("service update", "run"),
        ("stack deploy", "service create"),
        ("run", "service create"),
        ("update", "run"),
        ("service logs", "logs"),
    ] {
        let (line, other) = (words(verb), words(neighbour));
        let typed = Typed::find(&root, &line);
        let own = spellings(typed.command);
        for flag in spellings(Typed::find(&root, &other).command).iter().filter(|flag| !own.contains(flag)) {
            let advice = flags::advice(&root, &typed, flag).unwrap_or_else(|| panic!("no advice for `{verb} {flag}`"));
            if let Some(usage) = advice.strip_prefix("use `") {
                let named = usage.split([' ', '=', '`']).next().unwrap();
                assert!(own.iter().any(|flag| flag == named), "{verb} {flag}: {advice}");
            }
        }
    }
}

#[test]
fn the_counterparts_of_flags_exist() {
    let (root, lines) = (grammar::whole(), [words("run"), words("service create")]);
    let [run, create] = [&lines[0], &lines[1]].map(|line| spellings(Typed::find(&root, line).command));
    for (of_run, of_service, _) in flags::COUNTERPARTS {
        assert!(run.contains(&format!("--{of_run}")) && create.contains(&format!("--{of_service}")), "{of_run} {of_service}");
    }
}
