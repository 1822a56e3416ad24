//! Comma-separated values (RFC 4180), as in `--mount` and `--gpus`: a quoted field may hold commas, and `""` in it is a quote.

/// The fields of one record. `None` for a quote that is not closed or not around a whole field, which Docker refuses and the crate `csv` accepts.
#[must_use]
pub fn fields(text: &str) -> Option<Vec<String>> {
    let mut is_quoted = false;
    let fields = text.split(|character: char| {
        is_quoted ^= character == '"';
        character == ',' && !is_quoted
    });
    let unquote = |field: &str| match field.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(inner) => inner.split("\"\"").all(|piece| !piece.contains('"')).then(|| inner.replace("\"\"", "\"")),
        None => (!field.contains('"')).then(|| field.to_owned()),
    };
    fields.map(unquote).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_are_around_whole_fields() {
        assert_eq!(fields(r#"a,"b,c",,"d""e","""#).unwrap(), ["a", "b,c", "", "d\"e", ""]);
        for text in [r#"""#, r#""a"#, r#"a"b""#, r#""a"b"#, r#""a"""#, r#""a"b"c""#] {
            assert_eq!(fields(text), None, "{text}");
        }
    }
}
