//! Verbs, aliases, arguments and flags of `rconctl` and `rcond`, read from their help. No verb is run.

use std::{
    process::{Command, Output},
    sync::LazyLock,
};

use rcon_lab::Binaries;
use regex::Regex;

use super::facts::Facts;

/// Verbs and aliases that work although no help lists them.
const HIDDEN_VERBS: &[&str] = &[
    "rconctl certificate list",
    "rconctl certificate remove",
    "rconctl config list",
    "rconctl config remove",
    "rconctl container list",
    "rconctl container ls",
    "rconctl container remove",
    "rconctl context list",
    "rconctl context remove",
    "rconctl image list",
    "rconctl image remove",
    "rconctl list",
    "rconctl ls",
    "rconctl manual",
    "rconctl network list",
    "rconctl network remove",
    "rconctl remove",
    "rconctl route list",
    "rconctl secret list",
    "rconctl secret remove",
    "rconctl service list",
    "rconctl service remove",
    "rconctl stack down",
    "rconctl stack list",
    "rconctl stack remove",
    "rconctl stack up",
    "rconctl system dial-stdio",
    "rconctl volume list",
    "rconctl volume remove",
    "rconctl volume update",
    "rcond clear",
    "rcond doctor",
    "rcond manual",
];

/// Flags that no help lists, by the last words of their verb. Many are Docker's, and are parsed only to be refused with a reason.
const HIDDEN_FLAGS: &[(&str, &[&str])] = &[
    ("build", &["--force-rm", "--load", "--progress", "--rm"]),
    ("builder prune", &["--reserved-space"]),
    ("config create", &["--driver"]),
    ("container create", HIDDEN_CONTAINER_FLAGS),
    ("container rm", &["--link"]),
    ("container update", &["--cpu-rt-period", "--cpu-rt-runtime"]),
    ("image ls", &["--tree"]),
    ("images", &["--tree"]),
    ("network create", &["--config-from", "--config-only", "--dns-opt", "--ingress", "--ipv4"]),
    ("rconctl", &["-c", "--tls", "--tlscacert", "--tlscert", "--tlskey", "--tlsverify"]),
    ("rconctl create", HIDDEN_CONTAINER_FLAGS),
    ("rconctl rm", &["--link"]),
    ("rconctl update", &["--cpu-rt-period", "--cpu-rt-runtime"]),
    ("restart", &["--time"]),
    ("run", HIDDEN_CONTAINER_FLAGS),
    ("secret create", &["--driver"]),
    ("service create", &["--credential-spec", "--isolation"]),
    ("service update", &["--credential-spec", "--isolation"]),
    ("start", &["--checkpoint", "--checkpoint-dir"]),
    ("stop", &["--time"]),
    ("swarm ca", &["--external-ca"]),
    ("swarm init", HIDDEN_SWARM_FLAGS),
    ("swarm update", HIDDEN_SWARM_FLAGS),
    ("volume create", &["--availability", "--group", "--limit-bytes", "--name", "--required-bytes", "--scope", "--secret", "--sharing"]),
    ("volume create", &["--topology-preferred", "--topology-required", "--type"]),
];
const HIDDEN_CONTAINER_FLAGS: &[&str] =
    &["--cpu-rt-period", "--cpu-rt-runtime", "--dns-opt", "--gpus", "--kernel-memory", "--net", "--net-alias", "--quiet-pull"];
const HIDDEN_SWARM_FLAGS: &[&str] = &["--dispatcher-heartbeat", "--external-ca", "--max-snapshots", "--snapshot-interval"];

/// A verb that takes any number of arguments is recorded with up to this many.
const MAX_ARGUMENTS: usize = 4;

const SWITCH: &str = "takes no value";
const VALUE: &str = "takes a value";

static FLAG: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"^(-\w)?(?:, )?(--[\w-]+)?(\[=| <)?").unwrap());
static NOTE: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\[(default|env|possible values): ([^\]]*)\]").unwrap());
static LISTED_VALUE: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"(?m)^- ([\w-]+)(?::|$)").unwrap());

/// Walks the help of both programs.
pub fn observe() -> Facts {
    let mut facts = Facts::default();
    let mut verbs: Vec<String> = ["rcond", "rconctl"].iter().chain(HIDDEN_VERBS).map(ToString::to_string).collect();
    while let Some(verb) = verbs.pop() {
        let help = run(&format!("{verb} --help"));
        if !help.status.success() {
            continue;
        }
        verbs.extend(describe(&verb, &String::from_utf8_lossy(&help.stdout), &mut facts));
        let hidden = HIDDEN_FLAGS.iter().filter(|(words, _)| verb.ends_with(words)).flat_map(|(_, flags)| *flags);
        for flag in hidden {
            // Asked without `--help`, which a flag may take as its value, as in Docker.
            if String::from_utf8_lossy(&run(&format!("{verb} {flag}")).stderr).contains("a value is required") {
                facts.add(format!("{verb} {flag}"), VALUE);
            } else if run(&format!("{verb} {flag} --help")).status.success() {
                facts.add(format!("{verb} {flag}"), SWITCH);
            }
        }
    }
    facts
}

fn run(line: &str) -> Output {
    let mut words = line.split(' ');
    let program = Binaries::find().unwrap().program(words.next().unwrap());
    // A socket that cannot exist, in case a verb runs in spite of `--help`.
    Command::new(program).args(words).env_clear().env("RCON_HOST", "/dev/null/rcond.sock").output().unwrap()
}

/// Adds what the help of `verb` says, and returns the verbs below it.
fn describe(verb: &str, help: &str, facts: &mut Facts) -> Vec<String> {
    facts.add(verb, "exists");
    let (mut verbs, mut arguments) = (Vec::new(), Vec::new());
    for (section, entry) in entries(help) {
        let head = entry.lines().next().unwrap().split("  ").next().unwrap();
        match section {
            _ if section.ends_with("Commands") => verbs.push(format!("{verb} {head}")),
            "Arguments" => arguments.extend(head.split(' ').map(str::to_owned)),
            _ if head.starts_with('-') => describe_flag(verb, &entry, facts),
            _ => {}
        }
    }
    if verbs.is_empty() {
        let least = arguments.iter().filter(|argument| argument.starts_with('<')).count();
        let most = if arguments.iter().any(|argument| argument.ends_with("...")) { MAX_ARGUMENTS } else { arguments.len() };
        (least..=most).for_each(|count| facts.add(verb, format!("takes {count} argument(s)")));
    }
    verbs
}

/// The entries of a help text with the heading of their section. The lines of an entry lose their indentation.
fn entries(help: &str) -> Vec<(&str, String)> {
    let (mut section, mut entries) = (None, Vec::<(&str, String)>::new());
    for line in help.lines().filter(|line| !line.trim().is_empty()) {
        let text = line.trim_start();
        let indentation = line.len() - text.len();
        match (indentation, section, entries.last_mut()) {
            (0, _, _) => section = line.strip_suffix(':'),
            // A flag without a short form is indented by 6; descriptions are indented by more.
            (1..=6, Some(section), _) => entries.push((section, text.to_owned())),
            (_, Some(_), Some((_, entry))) => entry.extend(["\n", text]),
            _ => {}
        }
    }
    entries
}

fn describe_flag(verb: &str, entry: &str, facts: &mut Facts) {
    let head = FLAG.captures(entry).unwrap();
    let [short, long, value] = [1, 2, 3].map(|group| head.get(group).map(|found| found.as_str()));
    let Some(name) = long.or(short) else { return };
    let flag = format!("{verb} {name}");
    if let (Some(short), Some(long)) = (short, long) {
        facts.add(format!("{verb} {short}"), format!("is {long}"));
    }
    match value {
        None => facts.add(&flag, SWITCH),
        Some("[=") => [SWITCH, "takes a value after ="].into_iter().for_each(|property| facts.add(&flag, property)),
        Some(_) => facts.add(&flag, VALUE),
    }
    for note in NOTE.captures_iter(&entry.replace('\n', " ")) {
        match &note[1] {
            "default" => facts.add(&flag, format!("defaults to {}", &note[2])),
            "env" => facts.add(&flag, format!("reads ${}", note[2].split('=').next().unwrap())),
            _ => note[2].split(", ").for_each(|value| facts.add(&flag, format!("accepts {value}"))),
        }
    }
    let listed = entry.split_once("Possible values:").map_or("", |(_, listed)| listed);
    LISTED_VALUE.captures_iter(listed).for_each(|value| facts.add(&flag, format!("accepts {}", &value[1])));
}

#[test]
fn changes_to_verbs_arguments_and_flags_are_detected_in_help() {
    const HELP: &str = "Usage: tool run [OPTIONS] <IMAGE> [COMMAND]...

Arguments:
  <IMAGE>       The image
  [COMMAND]...  What to run

Options:
  -d, --detach       Return at once, unlike
                     --wait
      --pull <WHEN>  When to pull [default: never] [possible
                     values: always, never]
";
    let facts = |help: &str| {
        let mut facts = Facts::default();
        describe("run", help, &mut facts);
        facts
    };
    let broken = |from: &str, to: &str| facts(HELP).broken_by(&facts(&HELP.replace(from, to))).join("\n");
    assert_eq!(broken("Options:\n", "Options:\n  -n, --new  An addition\n"), "");
    assert_eq!(broken("      --pull", "  -p, --pull"), "");
    assert_eq!(broken("-d, --detach", "    --detach"), "run -d: was `is --detach`, is gone");
    assert_eq!(broken("--detach ", "--detach <HOW> "), "run --detach: was `takes no value`, is `takes a value`");
    assert!(broken("--pull", "--fetch").contains("run --pull: was `takes a value`, is gone"));
    assert!(broken("always, ", "").starts_with("run --pull: was `accepts always`"));
    assert!(broken("default: never", "default: always").starts_with("run --pull: was `defaults to never`"));
    assert!(broken("[COMMAND]", "<COMMAND>").starts_with("run: was `takes 1 argument(s)`"));
    assert_eq!(describe("tool", "Commands:\n  run  Run it\n  ps   List\n", &mut Facts::default()), ["tool run", "tool ps"]);
}
