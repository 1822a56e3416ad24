//! The Dockerfile parser: text in, typed instructions with their lines out.
//!
//! It accepts what BuildKit 0.25 accepts. The crate `parse-dockerfile` does not: it refuses `RUN cat >f <<EOF` and `ENTRYPOINT []`.
//! `statement` joins lines and collects here-documents, `flags` and `arguments` split a statement, and `instruction` gives it a type.
//! Variables are left to the planner, which knows their scopes.

mod arguments;
mod ast;
mod chmod;
mod directives;
mod encoding;
mod error;
mod flags;
mod healthcheck;
mod heredoc;
mod instruction;
mod mount;
mod run;
mod statement;
#[cfg(test)]
mod tests;
mod transfer;

pub use ast::{
    Add, Arg, Command, CopyFrom, Dockerfile, Healthcheck, InlineFile, Instruction, Kind, Location, Network, Run, Stage, Transfer,
};
pub use chmod::Chmod;
pub use encoding::decode;
pub use error::SyntaxError;
pub use mount::{Mount, MountFlag, MountKind, Sharing};
use statement::{Source, Statement};

/// Where a step finds the script of a here-document. Scripts see BuildKit's path in `$0`.
pub const SCRIPT_DIRECTORY: &str = "/dev/pipes";

/// Parses a Dockerfile.
///
/// # Errors
/// A malformed or unsupported instruction in any stage, no stage, or more than [`DOCKERFILE_BYTES`](crate::limits::DOCKERFILE_BYTES).
pub fn parse(text: &str) -> Result<Dockerfile, SyntaxError> {
    let Source { directives, statements } = Source::read(text)?;
    let mut file = Dockerfile {
        escape: directives.escape,
        frontend: directives.frontend,
        check: directives.check,
        global_args: Vec::new(),
        stages: Vec::new(),
        warnings: encoding::warnings(&statements),
    };
    for statement in &statements {
        append(&mut file, statement).map_err(|error| error.at(statement.location.line))?;
    }
    if file.stages.is_empty() {
        let message = match (text, statements.len()) {
            ("", _) => "the Dockerfile cannot be empty",
            (_, 0) => "file with no instructions",
            _ => "dockerfile contains no stages to build",
        };
        return Err(SyntaxError::new(message).hint("start a stage with `FROM IMAGE`"));
    }
    Ok(file)
}

/// Parses an `ONBUILD` trigger from an image's configuration. Errors have no line, as the trigger is not part of the Dockerfile.
///
/// # Errors
/// The text is not exactly one valid instruction of a stage.
pub fn parse_trigger(text: &str) -> Result<Instruction, SyntaxError> {
    let source = Source::read(text).map_err(|error| SyntaxError { line: None, ..error })?;
    match source.statements.as_slice() {
        [statement] if statement.keyword != "FROM" => instruction::parse(statement),
        _ => Err(SyntaxError::new("an ONBUILD trigger must be one instruction other than FROM").hint("correct it in the base image")),
    }
}

fn append(file: &mut Dockerfile, statement: &Statement) -> Result<(), SyntaxError> {
    if statement.keyword == "FROM" {
        file.stages.push(instruction::stage(statement)?);
        return Ok(());
    }
    match (file.stages.last_mut(), instruction::parse(statement)?) {
        (Some(stage), instruction) => stage.instructions.push(instruction),
        (None, Instruction { location, kind: Kind::Arg(args) }) => file.global_args.push((location, args)),
        (None, _) => return Err(SyntaxError::new("no build stage in current context").hint("only ARG may precede the first FROM")),
    }
    Ok(())
}
