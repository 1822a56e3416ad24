//! The bytes of a Dockerfile as text.

use std::borrow::Cow;

use rcon_types::text;

use super::{
    SyntaxError,
    statement::{Source, Statement},
};

/// Decodes a Dockerfile: UTF-8, or UTF-16 with a byte order mark.
///
/// UTF-8 keeps its CRLF, because BuildKit keeps it in here-documents. Invalid bytes in comments and metadata become U+FFFD, as there.
///
/// # Errors
/// A binary file, or invalid bytes in a command or in a file's name or content, where a replacement would change the result.
pub fn decode(bytes: &[u8]) -> Result<String, SyntaxError> {
    // BuildKit reads neither UTF-16 nor lines that end with CR alone, so these follow the rules of rcon's other files.
    if bytes.contains(&0) || !bytes.contains(&b'\n') {
        return text::decode(bytes).map_err(|error| SyntaxError::new(format!("cannot read the Dockerfile: {error}")));
    }
    let text = String::from_utf8_lossy(bytes);
    if let Cow::Owned(replaced) = &text {
        let needs_bytes = |statement: &&Statement| matches!(statement.keyword.as_str(), "RUN" | "COPY" | "ADD");
        if let Some(statement) = Source::read(replaced)?.statements.iter().filter(needs_bytes).find(|statement| has_replacement(statement))
        {
            return Err(SyntaxError::new("the instruction is not valid UTF-8").hint("save the file as UTF-8").at(statement.location.line));
        }
    }
    Ok(text.into_owned())
}

/// Warns once of each way in which the file's encoding affects the image.
pub(super) fn warnings(statements: &[Statement]) -> Vec<String> {
    let warn = |applies: fn(&Statement) -> bool, message: &str| {
        let statement = statements.iter().find(|statement| applies(statement))?;
        Some(format!("line {} of the Dockerfile {message}", statement.location.line))
    };
    let invalid = warn(has_replacement, "has invalid characters, which the image gets as U+FFFD; save the file as UTF-8");
    let crlf = warn(has_crlf, "has a here-document with CRLF line endings, which are kept and break shell scripts; save the file with LF");
    invalid.into_iter().chain(crlf).collect()
}

fn has_replacement(statement: &Statement) -> bool {
    let bodies = statement.heredocs.iter().map(|heredoc| &heredoc.body);
    bodies.chain([&statement.location.text]).any(|text| text.contains(char::REPLACEMENT_CHARACTER))
}

fn has_crlf(statement: &Statement) -> bool {
    statement.heredocs.iter().any(|heredoc| heredoc.body.contains("\r\n"))
}
