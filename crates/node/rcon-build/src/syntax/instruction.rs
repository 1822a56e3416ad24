//! Gives a statement its type. Instructions with several flags have modules of their own.

use super::{Arg, Instruction, Kind, Stage, SyntaxError, arguments, flags::Flags, healthcheck, run, statement::Statement, transfer};

type Parser = fn(&Statement) -> Result<Kind, SyntaxError>;

const WITH_FLAGS: &[(&str, Parser)] = &[
    ("ADD", |statement| transfer::add(statement).map(Kind::Add)),
    ("COPY", |statement| transfer::copy(statement).map(Kind::Copy)),
    ("HEALTHCHECK", |statement| healthcheck::parse(statement).map(Kind::Healthcheck)),
    ("RUN", |statement| run::parse(statement).map(Kind::Run)),
];

const WITHOUT_FLAGS: &[(&str, Parser)] = &[
    ("ARG", |statement| args(statement).map(Kind::Arg)),
    ("CMD", |statement| arguments::command(&statement.arguments).map(Kind::Cmd)),
    ("ENTRYPOINT", |statement| arguments::command(&statement.arguments).map(Kind::Entrypoint)),
    ("ENV", |statement| pairs(statement).map(Kind::Env)),
    ("EXPOSE", |statement| ports(statement).map(Kind::Expose)),
    ("LABEL", |statement| pairs(statement).map(Kind::Label)),
    ("MAINTAINER", |statement| single(statement).map(Kind::Maintainer)),
    ("ONBUILD", |statement| trigger(statement).map(Kind::Onbuild)),
    ("SHELL", |statement| shell(statement).map(Kind::Shell)),
    ("STOPSIGNAL", |statement| single(statement).map(Kind::StopSignal)),
    ("USER", |statement| single(statement).map(Kind::User)),
    ("VOLUME", |statement| volumes(statement).map(Kind::Volume)),
    ("WORKDIR", |statement| single(statement).map(Kind::Workdir)),
];

/// Parses any instruction but `FROM`.
pub(super) fn parse(statement: &Statement) -> Result<Instruction, SyntaxError> {
    let find = |table: &[(&str, Parser)]| table.iter().find(|(keyword, _)| *keyword == statement.keyword).map(|(_, parser)| *parser);
    let parser = match find(WITHOUT_FLAGS) {
        Some(parser) => Flags::parse(&statement.flags, &[]).map(|_| parser)?,
        None => find(WITH_FLAGS).ok_or_else(|| unknown(statement))?,
    };
    Ok(Instruction { location: statement.location.clone(), kind: parser(statement)? })
}

/// Parses `FROM`.
pub(super) fn stage(statement: &Statement) -> Result<Stage, SyntaxError> {
    let platform = Flags::parse(&statement.flags, &["platform"])?.text("platform")?;
    let (base, name) = match arguments::fields(&statement.arguments).as_slice() {
        [base] => (base.clone(), None),
        [base, word, name] if word.eq_ignore_ascii_case("AS") => (base.clone(), Some(stage_name(name)?)),
        _ => {
            return Err(SyntaxError::new("FROM requires either one or three arguments")
                .hint("write `FROM IMAGE` or `FROM IMAGE AS NAME`, and put a comment on a line of its own"));
        }
    };
    Ok(Stage { location: statement.location.clone(), base, name, platform, instructions: Vec::new() })
}

fn stage_name(name: &str) -> Result<String, SyntaxError> {
    if name.starts_with(|c: char| c.is_ascii_alphabetic()) && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c)) {
        return Ok(name.to_ascii_lowercase());
    }
    Err(SyntaxError::new(format!("invalid name for build stage: {name:?}, name can't start with a number or contain symbols"))
        .hint("start with a letter, and use only letters, digits, `-`, `_` and `.`"))
}

fn unknown(statement: &Statement) -> SyntaxError {
    let (word, _) = arguments::first_word(&statement.location.text);
    let known: Vec<&str> = WITH_FLAGS.iter().chain(WITHOUT_FLAGS).map(|(keyword, _)| *keyword).chain(["FROM"]).collect();
    // Text that is pasted from a web page may have non-breaking or zero-width spaces.
    let hint = match word.chars().find(|c| !c.is_ascii_graphic()) {
        Some(character) => format!("the word has the character U+{:04X}; type it again", u32::from(character)),
        None => format!("check the spelling; to continue the previous line, end that line with {}", statement.escape),
    };
    SyntaxError::unknown(&format!("unknown instruction: {word}"), word, &known).hint(hint)
}

fn args(statement: &Statement) -> Result<Vec<Arg>, SyntaxError> {
    let words = at_least_one(statement, arguments::quoted_words(&statement.arguments, statement.escape))?;
    words.into_iter().map(|word| arguments::assignment("ARG", word).map(|(name, default)| Arg { name, default })).collect()
}

fn pairs(statement: &Statement) -> Result<Vec<(String, String)>, SyntaxError> {
    at_least_one(statement, arguments::pairs(&statement.keyword, &statement.arguments, statement.escape)?)
}

fn ports(statement: &Statement) -> Result<Vec<String>, SyntaxError> {
    let mut ports = arguments::fields(&statement.arguments);
    ports.sort();
    at_least_one(statement, ports)
}

fn shell(statement: &Statement) -> Result<Vec<String>, SyntaxError> {
    let not_json = || SyntaxError::new("SHELL requires the arguments to be in JSON form").hint(r#"write `SHELL ["/bin/bash", "-c"]`"#);
    at_least_one(statement, arguments::json(&statement.arguments)?.ok_or_else(not_json)?)
}

fn volumes(statement: &Statement) -> Result<Vec<String>, SyntaxError> {
    let paths: Vec<String> = arguments::list(&statement.arguments)?.iter().map(|path| path.trim().to_owned()).collect();
    if paths.iter().any(String::is_empty) {
        return Err(SyntaxError::new("VOLUME specified can not be an empty string"));
    }
    at_least_one(statement, paths)
}

/// As in BuildKit, only the form of the arguments is checked here. The rest is checked when the trigger runs.
fn trigger(statement: &Statement) -> Result<String, SyntaxError> {
    let trigger = statement.trigger();
    match trigger.keyword.as_str() {
        "" => Err(SyntaxError::new("ONBUILD requires at least one argument")),
        "ONBUILD" => Err(SyntaxError::new("Chaining ONBUILD via `ONBUILD ONBUILD` isn't allowed")),
        keyword @ ("FROM" | "MAINTAINER") => Err(SyntaxError::new(format!("{keyword} isn't allowed as an ONBUILD trigger"))),
        keyword @ ("ENV" | "LABEL") => arguments::pairs(keyword, &trigger.arguments, trigger.escape).map(drop),
        _ => arguments::json(&trigger.arguments).map(drop),
    }?;
    Ok(format!("{}{}{}", statement.arguments, statement.padding, statement.heredoc_text()))
}

/// The whole text as one argument, spaces included.
fn single(statement: &Statement) -> Result<String, SyntaxError> {
    if statement.arguments.is_empty() {
        return Err(SyntaxError::new(format!("{} requires exactly one argument", statement.keyword)));
    }
    Ok(statement.arguments.clone())
}

fn at_least_one<T>(statement: &Statement, items: Vec<T>) -> Result<Vec<T>, SyntaxError> {
    if items.is_empty() { Err(SyntaxError::new(format!("{} requires at least one argument", statement.keyword))) } else { Ok(items) }
}
