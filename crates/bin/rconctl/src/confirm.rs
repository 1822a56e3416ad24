//! A question before something cannot be taken back.

use std::io::{self, BufRead, Read, Write};

use crate::report::{Report, local};

/// The most that is read as the answer to a question.
pub const MAX_ANSWER_BYTES: u64 = 64 << 10;

/// Says what will happen and waits for a `y`; anything else, and the end of the input, is a no.
pub fn confirm(what: &str) -> Result<bool, Report> {
    let failed = |error: io::Error| local("could not ask for confirmation", &error);
    eprint!("{what}\nAre you sure you want to continue? [y/N] ");
    io::stderr().flush().map_err(failed)?;
    let mut answer = String::new();
    io::stdin().lock().take(MAX_ANSWER_BYTES).read_line(&mut answer).map_err(failed)?;
    Ok(matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes"))
}
