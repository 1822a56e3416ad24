//! Signals in requests.

use rcon_types::Failure;

use crate::invalid;

/// Refuses `SIG` before a number, which only `rconctl` accepts. The engine checks all other spellings.
///
/// # Errors
/// When the text has that form.
pub fn check_signal(text: &str) -> Result<(), Failure> {
    match text.to_ascii_uppercase().strip_prefix("SIG").map(str::parse::<i32>) {
        Some(Ok(_)) => Err(invalid(format!("invalid signal: {text}")).hint("give its name, or its number without SIG")),
        _ => Ok(()),
    }
}
