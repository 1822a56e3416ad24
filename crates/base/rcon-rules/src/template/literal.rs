//! Go's literals: numbers, strings and characters. Each function returns the value, and the number of bytes that it was written with.

use std::str::Chars;

use serde_json::Value;

/// An integer in any base, or a decimal floating-point number, at the start of `text`.
pub fn number(text: &str) -> Result<(Value, usize), String> {
    let is_part = |position: usize, character: char| {
        let may_be_sign = position == 0 || text[..position].ends_with(['e', 'E']);
        character.is_ascii_alphanumeric() || matches!(character, '.' | '_') || (may_be_sign && matches!(character, '+' | '-'))
    };
    let length = text.char_indices().find(|(position, character)| !is_part(*position, *character)).map_or(text.len(), |(at, _)| at);
    let value = parse_number(&text[..length].replace('_', "").to_ascii_lowercase());
    Ok((value.ok_or_else(|| format!("`{}` is not a number", &text[..length]))?, length))
}

fn parse_number(text: &str) -> Option<Value> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let (radix, digits) = match unsigned.as_bytes() {
        [b'0', b'x', ..] => (16, &unsigned[2..]),
        [b'0', b'o', ..] => (8, &unsigned[2..]),
        [b'0', b'b', ..] => (2, &unsigned[2..]),
        _ if unsigned.contains(['.', 'e']) => return text.parse::<f64>().ok().filter(|number| number.is_finite()).map(Value::from),
        [b'0', ..] => (8, unsigned),
        _ => (10, unsigned),
    };
    let magnitude = u64::from_str_radix(digits, radix).ok()?;
    if text.starts_with('-') { 0_i64.checked_sub_unsigned(magnitude).map(Value::from) } else { Some(magnitude.into()) }
}

/// The string or character that starts `text` with `quote`. A backslash has no meaning between back quotes.
pub fn quoted(text: &str, quote: char) -> Result<(Value, usize), String> {
    let mut bytes = Vec::new();
    let mut rest = text[1..].chars();
    loop {
        match rest.next() {
            None => return Err(format!("a {quote} is not closed")),
            Some(character) if character == quote => break,
            Some('\\') if quote != '`' => bytes.extend(escape(&mut rest).ok_or("invalid escape sequence")?),
            Some(character) => bytes.extend(character.encode_utf8(&mut [0; 4]).bytes()),
        }
    }
    let content = String::from_utf8_lossy(&bytes);
    let mut characters = content.chars();
    let value = match (quote, characters.next(), characters.next()) {
        ('\'', Some(character), None) => u32::from(character).into(),
        ('\'', ..) => return Err("single quotes hold one character; use double quotes for a string".to_owned()),
        _ => Value::from(&*content),
    };
    Ok((value, text.len() - rest.as_str().len()))
}

/// The bytes of the escape sequence after a backslash.
fn escape(rest: &mut Chars<'_>) -> Option<Vec<u8>> {
    let first = rest.next()?;
    let mut digits =
        |start: u32, count: usize, radix: u32| (0..count).try_fold(start, |code, _| Some(code * radix + rest.next()?.to_digit(radix)?));
    let byte = match first {
        'u' | 'U' => return Some(char::from_u32(digits(0, if first == 'u' { 4 } else { 8 }, 16)?)?.to_string().into_bytes()),
        'x' => digits(0, 2, 16)?,
        '0'..='7' => digits(first.to_digit(8)?, 2, 8)?,
        '"' | '\\' | '\'' => first.into(),
        // BEL to CR are the codes 7 to 13.
        _ => u32::try_from("abtnvfr".find(first)?).ok()? + 7,
    };
    Some(vec![u8::try_from(byte).ok()?])
}
