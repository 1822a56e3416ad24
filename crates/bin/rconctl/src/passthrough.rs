//! Verbs that pass the rest of the command line on to a container: `run`, `create`, `exec`, `top`.
//!
//! Their flags end at the first positional argument. clap alone keeps matching flags until the trailing argument has its first word, so
//! it would read `run IMAGE --privileged` as a flag of `run`. The rule follows from the grammar: it covers every verb whose last
//! positional argument is declared `trailing_var_arg`.

use std::{borrow::Cow, ffi::OsString};

use clap::{Arg, Command};

/// Inserts `--` before the first positional argument of a pass-through verb. Other command lines stay as they are.
pub fn end_flags(root: &Command, words: &mut Vec<OsString>) {
    if let Some(position) = first_positional(root, words) {
        words.insert(position, "--".into());
    }
}

/// The position of the first word after the program's name that is neither a flag nor a flag's value, and those of the flags before it.
pub fn find_verb(root: &Command, words: &[OsString]) -> (usize, Vec<usize>) {
    let flags: Vec<&Arg> = root.get_arguments().collect();
    let (mut position, mut before) = (1, Vec::new());
    while let Some(word) = words.get(position).map(|word| word.to_string_lossy()).filter(|word| word.starts_with('-')) {
        before.push(position);
        position += if takes_next_word(&word, &flags) { 2 } else { 1 };
    }
    (position, before)
}

fn first_positional(root: &Command, words: &[OsString]) -> Option<usize> {
    let mut verb = Cow::Borrowed(root);
    let mut position = 1;
    loop {
        let word = words.get(position)?.to_string_lossy();
        if word == "--" {
            return None;
        }
        if word.len() > 1 && word.starts_with('-') {
            let globals = root.get_arguments().filter(|flag| flag.is_global_set());
            let flags: Vec<&Arg> = verb.get_arguments().chain(globals).collect();
            position += if takes_next_word(&word, &flags) { 2 } else { 1 };
            continue;
        }
        let Some(mut next) = verb.find_subcommand(&*word).cloned() else {
            return verb.get_positionals().any(Arg::is_trailing_var_arg_set).then_some(position);
        };
        // Arguments are deferred until a verb is built, and only the typed verb is worth building.
        if !next.has_subcommands() {
            next.build();
        }
        verb = Cow::Owned(next);
        position += 1;
    }
}

/// Whether the word after a flag is its value. An unknown flag takes none; clap rejects it later.
fn takes_next_word(word: &str, flags: &[&Arg]) -> bool {
    let mut valued = flags.iter().filter(|flag| flag.get_action().takes_values() && !flag.is_require_equals_set());
    if let Some(long) = word.strip_prefix("--") {
        return valued.any(|flag| flag.get_long() == Some(long) || flag.get_all_aliases().is_some_and(|aliases| aliases.contains(&long)));
    }
    // In a cluster such as `-itp`, the first letter that takes a value takes the rest of the word, or the next word if it is last.
    let mut letters = word.chars().skip(1);
    let found =
        letters.by_ref().take_while(|letter| *letter != '=').any(|letter| valued.clone().any(|flag| flag.get_short() == Some(letter)));
    found && letters.next().is_none()
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::{Cli, grammar};

    /// Every verb without subcommands, with the words that select it.
    fn verbs(command: &Command, path: &[String]) -> Vec<(Vec<String>, Command)> {
        let path = [path, &[command.get_name().to_owned()]].concat();
        if !command.has_subcommands() {
            return vec![(path, command.clone())];
        }
        command.get_subcommands().flat_map(|verb| verbs(verb, &path)).collect()
    }

    fn spellings(flag: &Arg) -> Vec<String> {
        let long = flag.get_long().into_iter().chain(flag.get_all_aliases().unwrap_or_default()).map(|name| format!("--{name}"));
        long.chain(flag.get_short().map(|letter| format!("-{letter}"))).collect()
    }

    #[test]
    fn no_flag_is_taken_after_the_first_positional_argument_of_a_pass_through_verb() {
        let mut checked = Vec::new();
        for (path, verb) in verbs(&grammar::whole(), &[]) {
            if !verb.get_positionals().any(Arg::is_trailing_var_arg_set) {
                let takes_command = verb.get_positionals().any(|argument| matches!(argument.get_id().as_str(), "command" | "args"));
                assert!(!takes_command, "{path:?} takes a command and must declare it `trailing_var_arg`");
                continue;
            }
            let others = ["--", "--unknown", "--rm=true", "-it"].map(str::to_owned);
            for word in verb.get_arguments().flat_map(spellings).chain(others) {
                let line = path.iter().map(String::as_str).chain(["target", &word, "value"]);
                let parsed = grammar::parse(line.map(OsString::from).collect()).unwrap_or_else(|error| panic!("{path:?} {word}: {error}"));
                assert!(format!("{parsed:?}").contains(&format!("{:?}", [&word, "value"])), "{path:?} {word}: {parsed:?}");
            }
            checked.push(path[1..].join(" "));
        }
        for verb in ["run", "create", "exec", "top", "container run"] {
            assert!(checked.iter().any(|checked| checked == verb), "{verb} is not among {checked:?}");
        }
    }

    #[test]
    fn the_value_of_a_flag_is_not_mistaken_for_the_first_positional_argument() {
        for (path, verb) in verbs(&grammar::whole(), &[]) {
            if !verb.get_positionals().any(Arg::is_trailing_var_arg_set) {
                continue;
            }
            for flag in verb.get_arguments() {
                let has_value = flag.get_action().takes_values() && !flag.is_require_equals_set();
                for word in spellings(flag) {
                    let line = path.iter().map(String::as_str).chain([word.as_str()]).chain(has_value.then_some("value")).chain(["target"]);
                    let words: Vec<OsString> = line.map(OsString::from).collect();
                    assert_eq!(first_positional(&Cli::command(), &words), Some(words.len() - 1), "{words:?}");
                }
            }
        }
    }

    #[test]
    fn flags_end_where_docker_ends_them() {
        for (line, expected) in [
            ("run -itp 80 web -p 81", "run -itp 80 -- web -p 81"),
            ("run -itp80 web -p 81", "run -itp80 -- web -p 81"),
            ("run -p=80 -it=true --name=a web", "run -p=80 -it=true --name=a -- web"),
            ("-H run container -H exec run --name run run run", "-H run container -H exec run --name run -- run run"),
            ("run -- web -c x", "run -- web -c x"),
            ("run --help", "run --help"),
            ("logs web -f", "logs web -f"),
            ("node inspect h2 --pretty", "node inspect h2 --pretty"),
        ] {
            let words = |line: &str| ["rconctl"].into_iter().chain(line.split(' ')).map(OsString::from).collect::<Vec<_>>();
            let mut changed = words(line);
            end_flags(&Cli::command(), &mut changed);
            assert_eq!(changed, words(expected), "{line}");
        }
    }
}
