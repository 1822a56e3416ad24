//! What people see: `transcript.txt` has commands and all that they print, and every line of it must come true.
//!
//! Lines that begin with `$ ` are run in a shell of one host, in their order; what follows is their output, errors included. What differs
//! from run to run stands there as `<id>`, `<time>` and so on. With RCON_BLESS set the file is written anew: read the difference.

use std::{fs, path::Path, process::Command, sync::LazyLock};

use rcon_lab::Binaries;
use rcon_tests::{
    Cluster, IMAGE, machine_can,
    registry::{Registry, Security},
};
use regex::Regex;

/// What differs from run to run, and what stands for it; in this order.
static VARIABLE: LazyLock<Vec<(Regex, &str)>> = LazyLock::new(|| {
    let patterns = [
        (concat!(r"\b", env!("CARGO_PKG_VERSION"), r"(\+\d+\.g[0-9a-f]{7})?(?m:$)"), "<version>"),
        (r"RC(TKN|KEY)-1-[0-9a-z-]+", "<secret>"),
        (r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|\+00:00)|\d{4}-\d\d-\d\d \d\d:\d\d:\d\d( \+0000 UTC)?", "<time>"),
        (r"(Less than a|About a|About an|\d+) (second|minute|hour)s?( ago)?", "<a while>"),
        (r"\b[0-9a-f]{64}\b", "<long id>"),
        (r"\b[0-9a-f]{12}\b", "<id>"),
        (r"\b[0-9a-z]{25}\b", "<name of 25 characters>"),
        (r"\b\d+(\.\d+)? ?[kKMG]i?B\b", "<size>"),
        (r"size: \d+", "size: <bytes>"),
        (r"\b([0-9a-f]{2}:){5}[0-9a-f]{2}\b", "<mac>"),
        (r"\b\d+\.\d+%", "<percent>"),
        (r"/var/tmp/rcon-lab/[^/]+/h1", "<host>"),
        (r"/var/tmp/rcon-lab/[^/]+", "<lab>"),
    ];
    patterns.map(|(pattern, name)| (Regex::new(pattern).unwrap(), name)).to_vec()
});

#[test]
fn every_verb_prints_what_the_transcript_says() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let cluster = Cluster::up_with(Cluster::own_disks(1));
    cluster.import_image("h1");
    let _registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::Password);
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/transcript.txt");
    let written = fs::read_to_string(&path).unwrap();
    let seen: String =
        written.lines().map(|line| line.strip_prefix("$ ").map_or(String::new(), |command| shown(&cluster, command))).collect();
    if std::env::var_os("RCON_BLESS").is_some() {
        fs::write(&path, &seen).unwrap();
    }
    for (number, (written, seen)) in written.lines().zip(seen.lines()).enumerate() {
        assert_eq!(written, seen, "line {} of {}", number + 1, path.display());
    }
    assert_eq!(written.lines().count(), seen.lines().count(), "{} ends elsewhere", path.display());
}

#[test]
fn no_verb_is_missing_from_the_transcript() {
    if !machine_can() {
        return;
    }
    let verbs = |group: &[&str]| -> Vec<String> {
        let help = Command::new(Binaries::find().unwrap().program("rconctl")).args(group).arg("--help").output().unwrap().stdout;
        let help = String::from_utf8(help).unwrap();
        let listed =
            help.split("\n\n").filter(|group| group.lines().next().is_some_and(|line| line.ends_with("Commands:"))).flat_map(str::lines);
        listed.filter_map(|line| line.strip_prefix("  ")?.split(' ').next()).filter(|verb| !verb.is_empty()).map(str::to_owned).collect()
    };
    let typed: String = include_str!("transcript.txt").lines().filter(|line| line.starts_with("$ ")).flat_map(|line| [line, " "]).collect();
    let has = |words: &str| typed.contains(&format!("rconctl {words} "));
    // Verbs of these groups are known by their short names, too.
    let shortened = ["container", "image", "system"];
    for first in verbs(&[]) {
        assert!(has(&first) || shortened.iter().any(|group| has(&format!("{group} {first}"))), "{first}");
        for second in verbs(&[&first]) {
            let short = if second == "ls" { "images" } else { &second };
            assert!(has(&format!("{first} {second}")) || (shortened.contains(&&*first) && has(short)), "{first} {second}");
        }
    }
}

/// A command as it is typed, and what it prints.
fn shown(cluster: &Cluster, command: &str) -> String {
    let (home, account, password) = (cluster.lab.directory(), Registry::USER, Registry::PASSWORD);
    let script = format!("exec 2>&1; export HOME={}; cd; IMAGE={IMAGE} ACCOUNT={account} PASSWORD='{password}'; {command}", home.display());
    let finished = cluster.lab.run("h1", &["sh", "-c", &script]).unwrap();
    let mut text = finished.stdout;
    for (pattern, name) in VARIABLE.iter() {
        text = pattern.replace_all(&text, *name).into_owned();
    }
    // Columns are as wide as what was in them.
    let text: String = text.lines().map(|line| squeezed(line) + "\n").collect();
    format!("$ {command}\n{text}")
}

/// Three spaces and more, between columns, as three.
fn squeezed(line: &str) -> String {
    static GAP: LazyLock<Regex> = LazyLock::new(|| Regex::new("(\\S)   +").unwrap());
    GAP.replace_all(line.trim_end(), "$1   ").into_owned()
}
