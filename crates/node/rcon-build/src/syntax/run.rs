//! `RUN`.

use super::{
    Command, InlineFile, MountFlag, Network, Run, SCRIPT_DIRECTORY, SyntaxError, arguments, flags::Flags, heredoc::Marker,
    statement::Statement,
};

pub(super) fn parse(statement: &Statement) -> Result<Run, SyntaxError> {
    let flags = Flags::parse(&statement.flags, &["mount", "network", "security", "device"])?;
    if !flags.all("device")?.is_empty() {
        return Err(unsupported("--device", "device"));
    }
    if let Some(mode) = flags.text("security")?.filter(|mode| mode != "sandbox") {
        return Err(unsupported(&format!("--security={mode}"), "security.insecure"));
    }
    let network = match flags.text("network")?.as_deref() {
        None | Some("default") => Network::Default,
        Some("none") => Network::None,
        Some("host") => Network::Host,
        Some(other) => {
            return Err(SyntaxError::new(format!("invalid network mode {other:?}"))
                .hint("write default, none or host; select another network with --network of the build"));
        }
    };
    let mounts = flags.all("mount")?.into_iter().map(MountFlag::parse).collect::<Result<_, _>>()?;
    let (command, script) = command(statement)?;
    Ok(Run { command, script, mounts, network })
}

/// A lone here-document is the command. Here-documents within a command are left to the shell.
fn command(statement: &Statement) -> Result<(Command, Option<InlineFile>), SyntaxError> {
    let heredoc = match statement.heredocs.as_slice() {
        [] => return Ok((arguments::command(&statement.arguments)?, None)),
        [heredoc] if Marker::parse(&statement.arguments).is_some() => heredoc,
        _ => return Ok((Command::Shell(format!("{}{}", statement.arguments, statement.heredoc_text())), None)),
    };
    let file = InlineFile { expand: false, ..heredoc.to_file() };
    // BuildKit looks for `#!` before it removes tabs.
    if !heredoc.body.starts_with("#!") {
        return Ok((Command::Shell(file.content), None));
    }
    if file.name.contains('/') || matches!(file.name.as_str(), "." | "..") {
        return Err(
            SyntaxError::new(format!("the delimiter `{}` is not a file name for the script", file.name)).hint("use one such as EOF")
        );
    }
    Ok((Command::Shell(format!("{SCRIPT_DIRECTORY}/{}", file.name)), Some(file)))
}

fn unsupported(flag: &str, entitlement: &str) -> SyntaxError {
    SyntaxError::new(format!("RUN {flag} is not supported"))
        .hint(format!("build this image with `docker buildx build --allow {entitlement} --load`"))
}
