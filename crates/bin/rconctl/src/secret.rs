//! Secrets that people type, or that a script hands over on standard input.

use std::io::{self, BufRead, IsTerminal, Read, Write};

use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};

use crate::{
    confirm::MAX_ANSWER_BYTES,
    report::{Report, local},
};

/// Asks without showing what is typed; without a terminal it is the first line of standard input.
pub fn ask(question: &str) -> Result<String, Report> {
    let read = || {
        let mut answer = String::new();
        io::stdin().lock().take(MAX_ANSWER_BYTES).read_line(&mut answer).map_err(|error| local("could not read the answer", &error))?;
        Ok(answer.trim().to_owned())
    };
    if !io::stdin().is_terminal() {
        return read();
    }
    silently(|| {
        eprint!("{question}");
        io::stderr().flush().map_err(|error| local("could not prompt", &error))?;
        read()
    })
}

/// Does something while the terminal, if there is one, does not show what is typed.
pub fn silently<T>(ask: impl FnOnce() -> Result<T, Report>) -> Result<T, Report> {
    let stdin = io::stdin();
    let Ok(before) = tcgetattr(&stdin) else { return ask() };
    let mut silent = before.clone();
    silent.local_modes.remove(LocalModes::ECHO);
    let set = |modes: &Termios| {
        tcsetattr(&stdin, OptionalActions::Flush, modes).map_err(|e| local("could not turn off terminal echo", &e.into()))
    };
    set(&silent)?;
    let answer = ask();
    set(&before)?;
    eprintln!();
    answer
}
