//! Tokens and keys that were copied from a terminal, a chat or a file.

/// Removes what surrounds a pasted token or key: white space, blank lines, zero-width characters, and straight, curly or back quotes.
///
/// Not for passwords, which may start or end with any of these.
#[must_use]
pub fn clean_pasted(text: &str) -> &str {
    text.trim_matches(|character: char| {
        character.is_whitespace() || matches!(character, '"' | '\'' | '`' | '‘' | '’' | '“' | '”' | '\u{feff}' | '\u{200b}'..='\u{200f}')
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_and_blank_lines_around_a_token_are_dropped() {
        for pasted in ["T-1", "\n\n  T-1\r\n", "\"T-1\"\n", "' T-1 '", "\u{feff}“T-1”\u{a0}", "`T-1`\u{200b}"] {
            assert_eq!(clean_pasted(pasted), "T-1", "{pasted:?}");
        }
    }
}
