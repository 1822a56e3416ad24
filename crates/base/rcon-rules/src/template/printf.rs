//! Go's `printf`: its verbs, flags, widths, precisions and argument indexes.
//!
//! As in Go, a mistake in the format is no error but shows in the output: `%!t(int=1)`. Unlike in Go, `%s` and `%d` print any value.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::Value;

use super::{
    budget::Budget,
    data::{Data, integer, scalar_text},
    float,
};
use crate::{schema::Type, text::quoted};

const FLAGS: &str = "+-# 0";
/// The largest width or precision. Larger ones are lowered to it.
const MAX_WIDTH: usize = 1000;

/// One `%…` of a format.
#[derive(Debug)]
struct Directive {
    flags: String,
    width: usize,
    precision: Option<usize>,
    verb: char,
}

/// The unread rest of a format, and the arguments.
struct Scanner<'a> {
    rest: &'a str,
    arguments: &'a [Data],
    next: usize,
    has_indexes: bool,
}

/// Formats the arguments. Each piece is charged as it is made, because a format may repeat and pad an argument many times.
pub fn printf(format: &str, arguments: &[Data], budget: &Budget) -> Result<String, String> {
    let mut scanner = Scanner { rest: format, arguments, next: 0, has_indexes: false };
    let mut out = String::new();
    while let Some((before, after)) = scanner.rest.split_once('%') {
        out.push_str(before);
        scanner.rest = after;
        match scanner.directive() {
            None => out.push_str("%!(NOVERB)"),
            Some(directive) if directive.verb == '%' => out.push('%'),
            Some(directive) => match scanner.argument() {
                Some(argument) => out.push_str(&directive.format(decoded(argument).as_ref().unwrap_or(argument), budget)?),
                None => out.push_str(&format!("%!{}(MISSING)", directive.verb)),
            },
        }
    }
    out.push_str(scanner.rest);
    if let Some(extra) = arguments.get(scanner.next..).filter(|extra| !extra.is_empty() && !scanner.has_indexes) {
        let extra: Vec<String> = extra.iter().map(|data| format!("{}={}", type_name(&data.value), data.text())).collect();
        out.push_str(&format!("%!(EXTRA {})", extra.join(", ")));
    }
    Ok(out)
}

/// The text in a `[]byte`, such as a config's data.
fn decoded(argument: &Data) -> Option<Data> {
    let encoded = argument.value.as_str().filter(|_| argument.kind == Type::BYTES)?;
    Some(Data::plain(String::from_utf8_lossy(&STANDARD.decode(encoded).ok()?).into_owned()))
}

impl<'a> Scanner<'a> {
    fn directive(&mut self) -> Option<Directive> {
        let given = self.take_while(|character| FLAGS.contains(character));
        let mut flags: String = FLAGS.chars().filter(|flag| given.contains(*flag)).collect();
        let width = self.number();
        if width < 0 {
            flags.push('-');
        }
        let limited = |number: i64| usize::try_from(number.unsigned_abs()).map_or(MAX_WIDTH, |number| number.min(MAX_WIDTH));
        let precision = self.skip('.').then(|| limited(self.number()));
        self.index();
        let verb = self.rest.chars().next()?;
        self.skip(verb);
        Some(Directive { flags, width: limited(width), precision, verb })
    }

    /// Digits, or `*` for the next argument.
    fn number(&mut self) -> i64 {
        self.index();
        if self.skip('*') {
            return self.argument().and_then(|argument| argument.value.as_i64()).unwrap_or(0);
        }
        self.take_while(|character| character.is_ascii_digit()).parse().unwrap_or(0)
    }

    /// `[N]` makes the Nth argument the next.
    fn index(&mut self) {
        if self.skip('[') {
            self.next = self.take_while(|character| character.is_ascii_digit()).parse::<usize>().unwrap_or(0).wrapping_sub(1);
            self.has_indexes = true;
            self.skip(']');
        }
    }

    fn argument(&mut self) -> Option<&'a Data> {
        let argument = self.arguments.get(self.next)?;
        self.next += 1;
        Some(argument)
    }

    fn skip(&mut self, expected: char) -> bool {
        let rest = self.rest.strip_prefix(expected);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn take_while(&mut self, accepts: fn(char) -> bool) -> &'a str {
        let (taken, rest) = self.rest.split_at(self.rest.find(|character| !accepts(character)).unwrap_or(self.rest.len()));
        self.rest = rest;
        taken
    }
}

impl Directive {
    /// The verb applies to each element of a list, map or struct.
    fn format(&self, argument: &Data, budget: &Budget) -> Result<String, String> {
        budget.spend_on(&argument.value)?;
        if self.verb == 'T' {
            return Ok(self.pad(type_name(&argument.value)));
        }
        if argument.value.is_null() {
            return Ok(self.pad(&argument.text()));
        }
        let mut spent = Ok(());
        let text = argument.text_with(&mut |value| {
            if spent.is_err() {
                return String::new();
            }
            let text = self.scalar(value).unwrap_or_else(|| format!("%!{}({}={})", self.verb, type_name(value), scalar_text(value)));
            spent = budget.spend(text.len());
            text
        });
        spent.map(|()| text)
    }

    fn scalar(&self, value: &Value) -> Option<String> {
        match value {
            Value::String(text) => self.string(text),
            Value::Number(number) => match integer(number) {
                Some(whole) => self.integer(whole),
                None => self.float(number.as_f64()?),
            },
            _ => matches!(self.verb, 't' | 'v' | 's').then(|| self.pad(&value.to_string())),
        }
    }

    fn string(&self, text: &str) -> Option<String> {
        let cut: String = text.chars().take(self.precision.unwrap_or(usize::MAX)).collect();
        Some(self.pad(&match self.verb {
            'q' if self.has('#') && !cut.contains(|character: char| character == '`' || character.is_control()) => format!("`{cut}`"),
            'q' if self.has('+') => quoted(&cut).chars().map(ascii_only).collect(),
            'q' => quoted(&cut),
            'v' if self.has('#') => quoted(&cut),
            's' | 'v' | 'd' => cut,
            'x' | 'X' => {
                let bytes = text.bytes().take(self.precision.unwrap_or(usize::MAX)).map(|byte| format!("{byte:02x}"));
                self.cased(bytes.collect::<Vec<_>>().join(if self.has(' ') { " " } else { "" }))
            }
            _ => return None,
        }))
    }

    fn integer(&self, number: i128) -> Option<String> {
        let magnitude = number.unsigned_abs();
        let character = || u32::try_from(number).ok().and_then(char::from_u32).unwrap_or(char::REPLACEMENT_CHARACTER);
        let (prefix, digits) = match self.verb {
            'd' | 'v' | 's' => ("", magnitude.to_string()),
            'b' => ("0b", format!("{magnitude:b}")),
            'o' => ("0", format!("{magnitude:o}")),
            'O' => ("0o", format!("{magnitude:o}")),
            'x' => ("0x", format!("{magnitude:x}")),
            'X' => ("0X", format!("{magnitude:X}")),
            'c' => return Some(self.pad(&character().to_string())),
            'q' => return Some(self.pad(&format!("{:?}", character()))),
            'U' => return Some(self.pad(&format!("U+{magnitude:04X}"))),
            _ => return None,
        };
        let prefix = if self.has('#') || self.verb == 'O' { prefix } else { "" };
        Some(self.signed(number < 0, prefix, &format!("{digits:0>0$}", self.precision.unwrap_or(0))))
    }

    fn float(&self, number: f64) -> Option<String> {
        let (magnitude, decimals) = (number.abs(), self.precision.unwrap_or(6));
        let digits = match self.verb {
            'f' | 'F' => format!("{magnitude:.decimals$}"),
            'e' | 'E' => float::scientific(magnitude, Some(decimals)),
            'g' | 'G' | 'v' | 's' => float::general(magnitude, self.precision),
            _ => return None,
        };
        Some(self.signed(number < 0.0, "", &self.cased(digits)))
    }

    /// Zeros for padding go between the sign and the digits.
    fn signed(&self, is_negative: bool, prefix: &str, digits: &str) -> String {
        let shows_plus = self.has('+') && self.verb != 'v';
        let sign = [(is_negative, "-"), (shows_plus, "+"), (self.has(' '), " ")].iter().find(|sign| sign.0).map_or("", |sign| sign.1);
        let width = if self.has('0') && !self.has('-') { self.width.saturating_sub(sign.len()) } else { 0 };
        self.pad(&format!("{sign}{prefix}{digits:0>width$}"))
    }

    fn pad(&self, text: &str) -> String {
        let width = self.width;
        match (self.has('-'), self.has('0')) {
            (true, _) => format!("{text:<width$}"),
            (false, true) => format!("{text:0>width$}"),
            (false, false) => format!("{text:>width$}"),
        }
    }

    fn cased(&self, text: String) -> String {
        if self.verb.is_ascii_uppercase() { text.to_ascii_uppercase() } else { text }
    }

    fn has(&self, flag: char) -> bool {
        self.flags.contains(flag)
    }
}

fn ascii_only(character: char) -> String {
    match u32::from(character) {
        0..0x80 => character.to_string(),
        code @ 0x80..0x1_0000 => format!("\\u{code:04x}"),
        code => format!("\\U{code:08x}"),
    }
}

fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "<nil>",
        Value::Bool(_) => "bool",
        Value::Number(number) if number.is_f64() => "float64",
        Value::Number(_) => "int",
        Value::String(_) => "string",
        Value::Array(_) => "[]interface {}",
        Value::Object(_) => "map[string]interface {}",
    }
}
