//! Checks the commands in the manual against the grammar, so that no page can name a command or flag that does not exist.

use std::{
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
};

use clap::{Arg, Command, error::ErrorKind};

use crate::{grammar, help};

/// Relative to this crate, which is the working directory of its tests.
const REPOSITORY: &str = "../../..";

#[test]
fn every_command_in_the_manual_parses() {
    let root = grammar::whole();
    let mut pages = vec![Path::new(REPOSITORY).join("README.md")];
    for directory in ["crates", "deploy", "docs", "docs/reference"] {
        let files = fs::read_dir(Path::new(REPOSITORY).join(directory)).unwrap().map(|entry| entry.unwrap().path());
        pages.extend(files.filter(|file| file.extension().is_some_and(|extension| extension == "md")));
    }
    let folders = fs::read_dir(Path::new(REPOSITORY).join("crates")).unwrap().map(|entry| entry.unwrap().path());
    pages.extend(folders.filter(|folder| folder.is_dir()).map(|folder| folder.join("README.md")));
    assert!(pages.len() > 20, "{pages:?}");
    let in_page = |page: &PathBuf| -> Vec<String> {
        problems(&root, &fs::read_to_string(page).unwrap()).iter().map(|problem| format!("{}:{problem}", page.display())).collect()
    };
    let found: Vec<String> = pages.iter().flat_map(in_page).collect();
    assert!(found.is_empty(), "\n{}", found.join("\n"));
}

#[test]
fn stale_commands_and_flags_are_found() {
    let root = grammar::whole();
    for (page, count) in [
        ("```sh h1\necho a | rconctl secret create a - && rconctl ps -a  # --comment\n```", 0),
        ("Use `rconctl run --rm IMAGE ls --all`, `swarm init --autolock`, `rconctl build` or `docker ps --new`.", 0),
        ("```sh\nrconctl ps && rconctl ps --stale\n```", 1),
        ("    $ rconctl service scale\n", 1),
        ("```sh\nrconctl run --rm \\\n  --stale web\n```", 1),
        ("Use `rconctl stale`, `rconctl node stale`, `swarm init --stale` or `rconctl ps -Z`.", 4),
    ] {
        assert_eq!(problems(&root, page).len(), count, "{page}: {:?}", problems(&root, page));
    }
}

/// Lines of code blocks must parse completely. Inline code has placeholders and omits arguments, so only its names are checked.
fn problems(root: &Command, page: &str) -> Vec<String> {
    let (mut found, mut is_fenced, mut continued) = (Vec::new(), false, String::new());
    for (index, line) in page.lines().enumerate() {
        let mut report = |problem: String| found.push(format!("{}: {problem}", index + 1));
        if line.trim_start().starts_with("```") {
            is_fenced = !is_fenced;
        } else if !is_fenced && !line.starts_with("    ") {
            line.split('`').skip(1).step_by(2).filter_map(|span| unknown_name(root, span)).for_each(report);
        } else if let Some(start) = line.strip_suffix('\\') {
            continued.push_str(start);
        } else if let Some(problem) = unparsable(&(std::mem::take(&mut continued) + line)) {
            report(problem);
        }
    }
    found
}

/// The error of the first `rconctl` command of a shell line that does not parse. Usage lines and diagrams are not commands.
fn unparsable(line: &str) -> Option<String> {
    if line.contains("[OPTIONS]") || line.contains('→') {
        return None;
    }
    let words = shlex::split(line)?;
    words.split(|word| ["|", "||", "&&", ";", "$", "sudo", "--"].contains(&word.as_str())).find_map(|command| {
        let arguments = command.iter().take_while(|word| !word.starts_with(['<', '>']) && !word.starts_with("2>") && *word != "&");
        let arguments: Vec<OsString> = arguments.map(OsString::from).collect();
        arguments.first().filter(|program| *program == "rconctl")?;
        let error =
            grammar::parse(arguments).err().filter(|error| !matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion))?;
        Some(format!("`{}`: {}", command.join(" "), error.to_string().lines().next().unwrap_or_default()))
    })
}

/// The first unknown subcommand or flag of inline code that starts with `rconctl`, or with a command group such as `swarm`.
fn unknown_name(root: &Command, span: &str) -> Option<String> {
    let words: Vec<&str> = span.strip_prefix("rconctl ").unwrap_or(span).split_whitespace().collect();
    let (first, second) = (*words.first()?, words.get(1).copied().unwrap_or_default());
    let is_group = root.find_subcommand(first).is_some_and(|group| group.find_subcommand(second).is_some());
    if !(span.starts_with("rconctl ") || is_group) || help::alternative(first, second).is_some() {
        return None;
    }
    let (mut command, mut words) = (root, words.into_iter());
    while let Some(word) = words.next().filter(|word| !["|", "&&", "--"].contains(word)) {
        if word.len() > 1 && word.starts_with('-') {
            let Some(flag) = command.get_arguments().find(|flag| is_named(flag, word)) else {
                return Some(format!("`{span}`: unknown flag {word}"));
            };
            if flag.get_action().takes_values() && !flag.is_require_equals_set() && !word.contains('=') {
                words.next();
            }
        } else if let Some(subcommand) = command.find_subcommand(word) {
            command = subcommand;
        } else if command.has_subcommands() {
            return word.chars().all(|c| c.is_ascii_lowercase() || c == '-').then(|| format!("`{span}`: unknown command {word}"));
        } else if command.get_positionals().any(Arg::is_trailing_var_arg_set) {
            break;
        }
    }
    None
}

fn is_named(flag: &Arg, word: &str) -> bool {
    match word.strip_prefix("--").and_then(|long| long.split('=').next()) {
        Some(long) => flag.get_long() == Some(long) || flag.get_all_aliases().is_some_and(|aliases| aliases.contains(&long)),
        None => flag.get_short() == word.chars().nth(1),
    }
}
