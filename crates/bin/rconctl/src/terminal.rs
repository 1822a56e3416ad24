//! The terminal that this command was typed into: its size, and its raw mode while a container has it.

use std::io::{self, IsTerminal, stdin, stdout};

use rcon_proto::v1;
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};

/// Whether somebody types.
pub fn is_typed_into() -> bool {
    stdin().is_terminal()
}

/// The size of the terminal that output is shown on, else of that which is typed into; none where there is neither.
pub fn size() -> Option<v1::WindowSize> {
    let size = tcgetwinsize(stdout()).or_else(|_| tcgetwinsize(stdin())).ok()?;
    // A terminal that nobody has given a size says 0.
    (size.ws_row > 0 && size.ws_col > 0).then(|| v1::WindowSize { rows: size.ws_row.into(), columns: size.ws_col.into() })
}

/// Every key goes to the container for as long as this lives; then the terminal is as it was, however we got there.
#[derive(Debug)]
pub struct RawMode {
    before: Termios,
}

impl RawMode {
    /// Takes the terminal that is typed into; none where nobody types.
    pub fn begin() -> io::Result<Option<Self>> {
        if !is_typed_into() {
            return Ok(None);
        }
        let before = tcgetattr(stdin())?;
        let mut raw = before.clone();
        raw.make_raw();
        tcsetattr(stdin(), OptionalActions::Now, &raw)?;
        Ok(Some(Self { before }))
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        // A terminal that is gone needs no mode.
        let _ = tcsetattr(stdin(), OptionalActions::Now, &self.before);
    }
}
