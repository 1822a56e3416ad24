//! Here-documents of `RUN`, `COPY` and `ADD`.

use rcon_expand::{Unquoted, word_ranges};

use super::{InlineFile, SyntaxError};

/// A word that announces a here-document: `[FD]<<[-]NAME`.
pub(super) struct Marker {
    /// The delimiter without quotes.
    pub(super) name: String,
    is_quoted: bool,
    strips_tabs: bool,
}

pub(super) struct Heredoc {
    pub(super) marker: Marker,
    /// The lines before the delimiter as written, with their line endings.
    pub(super) body: String,
}

impl Marker {
    pub(super) fn parse(word: &str) -> Option<Self> {
        let rest = word.trim_start_matches(|c: char| c.is_ascii_digit()).strip_prefix("<<").filter(|rest| !rest.contains('<'))?;
        let after_dash = rest.strip_prefix('-');
        let name = Unquoted::parse(after_dash.unwrap_or(rest).trim_start())?;
        Some(Self { name: name.text, is_quoted: name.had_quotes, strips_tabs: after_dash.is_some() })
    }

    /// The markers among the words of `text`. Shell syntax beyond that of Dockerfiles is no error, but hides all markers, as in BuildKit.
    pub(super) fn find_all(text: &str) -> Vec<Self> {
        let mut words = word_ranges(text).unwrap_or_default().into_iter();
        let mut markers = Vec::new();
        while let Some(mut word) = words.next() {
            // Spaces may follow `<<`, but not `<<-`.
            if text[word.clone()].ends_with("<<") {
                word.end = words.next().map_or(word.end, |name| name.end);
            }
            markers.extend(Self::parse(&text[word]));
        }
        markers
    }

    fn unindent<'a>(&self, line: &'a str) -> &'a str {
        if self.strips_tabs { line.trim_start_matches('\t') } else { line }
    }
}

impl Heredoc {
    /// Consumes numbered lines up to the delimiter, and also returns the delimiter's line number.
    pub(super) fn read<'a>(marker: Marker, lines: &mut impl Iterator<Item = (&'a str, usize)>) -> Result<(Self, usize), SyntaxError> {
        let mut body = String::new();
        let mut padded = None;
        for (line, number) in lines {
            if marker.unindent(line).trim_end_matches(['\r', '\n']) == marker.name {
                return Ok((Self { marker, body }, number));
            }
            padded = padded.or((line.trim() == marker.name).then_some(number));
            body.push_str(line);
        }
        Err(SyntaxError::new(format!("unterminated heredoc `{}`", marker.name)).hint(match padded {
            Some(number) => format!("remove the white space around the delimiter on line {number}"),
            None => "end it with a line that has only the delimiter; if `<<` is a shift, remove the space before it".to_owned(),
        }))
    }

    pub(super) fn to_file(&self) -> InlineFile {
        let content = self.body.split_inclusive('\n').map(|line| self.marker.unindent(line)).collect();
        InlineFile { name: self.marker.name.clone(), content, expand: !self.marker.is_quoted }
    }
}
