//! The `--name=value` flags between an instruction's keyword and its arguments.

use super::SyntaxError;

/// Splits the leading flags from the arguments. Flags lose one level of quotes and escapes here, before they are expanded.
pub(super) fn split(text: &str, escape: char) -> (Vec<String>, &str) {
    let mut flags = Vec::new();
    let mut rest = text.trim_start();
    while let Some(after_dashes) = rest.strip_prefix("--") {
        let (mut flag, mut quote, mut chars) = (String::new(), None, after_dashes.chars());
        while let Some(character) = chars.next() {
            match (quote, character) {
                (None, _) if character.is_whitespace() => break,
                (None, '"' | '\'') => quote = Some(character),
                _ if quote == Some(character) => quote = None,
                _ if character == escape => flag.extend(chars.next()),
                _ => flag.push(character),
            }
        }
        rest = chars.as_str().trim_start();
        // A lone `--` ends the flags.
        if flag.is_empty() {
            break;
        }
        flags.push(flag);
    }
    (flags, rest)
}

/// The names and values of flags, all of which the instruction knows.
pub(super) struct Flags<'a>(Vec<(&'a str, Option<&'a str>)>);

impl<'a> Flags<'a> {
    pub(super) fn parse(flags: &'a [String], known: &[&str]) -> Result<Self, SyntaxError> {
        let pair = |flag: &'a String| flag.split_once('=').map_or((flag.as_str(), None), |(name, value)| (name, Some(value)));
        let flags: Vec<_> = flags.iter().map(pair).collect();
        let Some((name, _)) = flags.iter().find(|(name, _)| !known.contains(name)) else { return Ok(Self(flags)) };
        let supported = if known.is_empty() { "no flags".to_owned() } else { format!("--{}", known.join(", --")) };
        Err(SyntaxError::unknown(&format!("unknown flag: --{name}"), name, known).hint(format!("this instruction takes {supported}")))
    }

    /// The values of a flag that may be repeated.
    pub(super) fn all(&self, name: &str) -> Result<Vec<&'a str>, SyntaxError> {
        let missing =
            || SyntaxError::new(format!("missing a value on flag: --{name}")).hint(format!("write --{name}=VALUE, without spaces"));
        self.values(name).map(|value| value.ok_or_else(missing)).collect()
    }

    /// The value of a flag, unless it is empty.
    pub(super) fn text(&self, name: &str) -> Result<Option<String>, SyntaxError> {
        self.check_once(name)?;
        Ok(self.all(name)?.pop().filter(|value| !value.is_empty()).map(str::to_owned))
    }

    pub(super) fn boolean(&self, name: &str) -> Result<Option<bool>, SyntaxError> {
        self.check_once(name)?;
        let Some(value) = self.values(name).next() else { return Ok(None) };
        let value = value.unwrap_or("true");
        value.to_ascii_lowercase().parse().map(Some).map_err(|_| {
            SyntaxError::new(format!("expecting boolean value for flag --{name}, not: {value}"))
                .hint("write true or false, without variables")
        })
    }

    fn check_once(&self, name: &str) -> Result<(), SyntaxError> {
        if self.values(name).count() > 1 {
            return Err(SyntaxError::new(format!("duplicate flag specified: --{name}")).hint("give it once"));
        }
        Ok(())
    }

    fn values(&self, name: &str) -> impl Iterator<Item = Option<&'a str>> {
        self.0.iter().filter(move |(key, _)| *key == name).map(|(_, value)| *value)
    }
}
