//! Splits a command into words, for `--entrypoint`, `--args` and the `command` and `entrypoint` of a Compose file.

use std::str::Chars;

/// The words of `text`, with a shell's quotes and backslashes. Nothing is expanded, and as in Compose `#` starts no comment, since it may
/// be the first character of a password. `None` if a quote is not closed or a backslash ends the text.
#[must_use]
pub fn split(text: &str) -> Option<Vec<String>> {
    let (mut words, mut word, mut rest) = (Vec::new(), None::<String>, text.chars());
    while let Some(character) = rest.next() {
        match character {
            ' ' | '\t' | '\n' | '\r' => words.extend(word.take()),
            '\'' | '"' => read_quoted(&mut rest, character, word.get_or_insert_default())?,
            '\\' => match rest.next()? {
                '\n' => {}
                escaped => word.get_or_insert_default().push(escaped),
            },
            _ => word.get_or_insert_default().push(character),
        }
    }
    words.extend(word);
    Some(words)
}

/// Appends the text up to the closing `quote` to `word`.
fn read_quoted(rest: &mut Chars<'_>, quote: char, word: &mut String) -> Option<()> {
    loop {
        match rest.next()? {
            character if character == quote => return Some(()),
            '\\' if quote == '"' => match rest.next()? {
                '\n' => {}
                escaped @ ('$' | '`' | '"' | '\\') => word.push(escaped),
                other => word.extend(['\\', other]),
            },
            character => word.push(character),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_quoted_as_in_a_shell_and_nothing_is_a_comment() {
        for (text, words) in [
            ("serve --password #k9x --tls", &["serve", "--password", "#k9x", "--tls"][..]),
            ("a \\\n  b\r\n", &["a", "b"]),
            (r#"'' "a b"c 'd\e' f\ g"#, &["", "a bc", r"d\e", "f g"]),
            (r#""\"\$\d""#, &[r#""$\d"#]),
            (" ", &[]),
        ] {
            assert_eq!(split(text).unwrap(), words, "{text}");
        }
        assert_eq!(["'a", "\"a\\\"", "a\\"].map(split), [None, None, None]);
    }
}
