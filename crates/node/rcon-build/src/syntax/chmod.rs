//! The value of `--chmod`: an octal mode, or a symbolic one such as `u=rwX,go=rX`.
//!
//! Symbolic modes are those of BSD's `chmod` with a umask of 0, as in BuildKit. Unlike with GNU's, `o+t` does nothing, and `X` tests the
//! mode from before the first clause.

use serde::Serialize;

use super::SyntaxError;

const PERMISSIONS: u32 = 0o7777;
const STICKY: u32 = 0o1000;
const EXECUTE: u32 = 0o111;
const EVERYONE: u32 = PERMISSIONS & !STICKY;
const OTHERS: u32 = 0o007;
const OPERATORS: [char; 3] = ['+', '-', '='];

/// The longest mode. Each of its letters is applied to every copied file.
const MODE_BYTES: usize = 256;

/// A change of permissions.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize)]
pub struct Chmod(Vec<Action>);

/// Clears the bits of `clear`, then adds or removes those bits of `operand` that are in `mask`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize)]
struct Action {
    clear: u32,
    removes: bool,
    mask: u32,
    operand: Operand,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize)]
enum Operand {
    Bits(u32),
    /// `X`: execute permission, for directories and executable files only.
    Search,
    /// `u`, `g` or `o`: the three bits at this offset.
    Class(u32),
}

impl Chmod {
    /// Parses an expanded value.
    ///
    /// # Errors
    /// It is neither an octal number up to 7777 nor a symbolic mode.
    pub fn parse(text: &str) -> Result<Self, SyntaxError> {
        let actions = if text.len() > MODE_BYTES {
            None
        } else if text.starts_with(|c: char| c.is_ascii_digit()) {
            let mode = u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= PERMISSIONS);
            mode.map(|mode| vec![Action { clear: PERMISSIONS, removes: false, mask: PERMISSIONS, operand: Operand::Bits(mode) }])
        } else {
            text.split(',').map(clause).collect::<Option<Vec<_>>>().map(|clauses| clauses.concat())
        };
        actions.map(Self).ok_or_else(|| {
            SyntaxError::new(format!("invalid chmod parameter: '{text}'"))
                .hint("write an octal mode up to 7777, or one such as u=rwX,go=rX")
        })
    }

    /// The mode, if it was written as a number.
    #[must_use]
    pub fn octal(&self) -> Option<u32> {
        match self.0.as_slice() {
            [Action { clear: PERMISSIONS, operand: Operand::Bits(mode), .. }] => Some(*mode),
            _ => None,
        }
    }

    /// The twelve permission bits that a file with `mode` gets.
    #[must_use]
    pub fn apply(&self, mode: u32, is_dir: bool) -> u32 {
        self.0.iter().fold(mode & PERMISSIONS, |current, action| {
            let bits = match action.operand {
                Operand::Bits(bits) => bits,
                Operand::Search if is_dir || mode & EXECUTE != 0 => EXECUTE,
                Operand::Search => 0,
                Operand::Class(offset) => ((current >> offset) & 0o7) * 0o111,
            } & action.mask;
            let kept = current & !action.clear;
            if action.removes { kept & !bits } else { kept | bits }
        })
    }
}

/// Parses `[ugoa]*([-+=]([rwxXst]*|[ugo]))+`, the grammar of POSIX.
fn clause(text: &str) -> Option<Vec<Action>> {
    let mut pieces = text.split(OPERATORS);
    let classes = pieces.next()?.chars().try_fold(0, |bits, class| match class {
        'u' => Some(bits | 0o4700),
        'g' => Some(bits | 0o2070),
        'o' => Some(bits | OTHERS),
        'a' => Some(EVERYONE),
        _ => None,
    })?;
    let mut actions = Vec::new();
    for (operator, letters) in text.matches(OPERATORS).zip(pieces) {
        let mask = match classes {
            // In BuildKit, `t` counts as a class, so `+rt` sets only the sticky bit.
            _ if letters.contains('t') && classes != OTHERS => classes | STICKY,
            0 => EVERYONE,
            _ => classes,
        };
        let action = |clear, operand| Action { clear: if operator == "=" { clear } else { 0 }, removes: operator == "-", mask, operand };
        if let Some((_, offset)) = [("u", 6), ("g", 3), ("o", 0)].into_iter().find(|(class, _)| *class == letters) {
            actions.push(action(mask & 0o777, Operand::Class(offset)));
            continue;
        }
        actions.push(action(mask, Operand::Bits(0)));
        for letter in letters.chars() {
            actions.push(action(0, operand(letter)?));
        }
    }
    (!actions.is_empty()).then_some(actions)
}

fn operand(letter: char) -> Option<Operand> {
    Some(match letter {
        'r' => Operand::Bits(0o444),
        'w' => Operand::Bits(0o222),
        'x' => Operand::Bits(EXECUTE),
        's' => Operand::Bits(0o6000),
        't' => Operand::Bits(STICKY),
        'X' => Operand::Search,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mode_applies_to_a_file_a_setuid_program_and_a_directory() {
        for (text, expected) in [
            ("02750", [0o2750, 0o2750, 0o2750]),
            ("+x", [0o751, 0o4755, 0o711]),
            ("u=rwX,go=rX", [0o644, 0o755, 0o755]),
            ("go=u-w", [0o644, 0o4755, 0o644]),
            ("a=g", [0o444, 0o4555, 0o000]),
            ("u+x,o+X", [0o740, 0o4755, 0o701]),
            ("g+s,u-s,+t", [0o3640, 0o3754, 0o3600]),
            ("o+st,g=", [0o600, 0o4704, 0o600]),
        ] {
            let chmod = Chmod::parse(text).unwrap();
            assert_eq!([chmod.apply(0o100_640, false), chmod.apply(0o4754, false), chmod.apply(0o600, true)], expected, "{text}");
            assert_eq!(chmod.octal(), (text == "02750").then_some(0o2750));
        }
    }

    #[test]
    fn a_malformed_mode_is_refused() {
        for text in ["", "888", "10000", "0o644", "+644", "u", "rwx", "u+x,", "u+z", "u=gr", "é+x", &"+x".repeat(MODE_BYTES)] {
            assert!(Chmod::parse(text).is_err(), "{text}");
        }
    }
}
