//! Groups physical lines into statements: comments are dropped, continued lines joined and here-documents attached.

use rcon_types::ByteSize;

use super::{
    Location, SyntaxError, arguments,
    directives::Directives,
    flags,
    heredoc::{Heredoc, Marker},
};
use crate::limits::DOCKERFILE_BYTES;

const BYTE_ORDER_MARK: char = '\u{feff}';

/// A Dockerfile whose instructions have no types yet.
pub(super) struct Source {
    pub(super) directives: Directives,
    pub(super) statements: Vec<Statement>,
}

/// `KEYWORD [--FLAG…] ARGUMENTS`, and the here-documents that follow it.
pub(super) struct Statement {
    pub(super) location: Location,
    /// In upper case.
    pub(super) keyword: String,
    /// Without their dashes and quotes.
    pub(super) flags: Vec<String>,
    pub(super) arguments: String,
    /// The white space after the arguments, which an `ONBUILD` trigger keeps.
    pub(super) padding: String,
    pub(super) heredocs: Vec<Heredoc>,
    pub(super) escape: char,
}

impl Source {
    pub(super) fn read(text: &str) -> Result<Self, SyntaxError> {
        if text.len() > DOCKERFILE_BYTES {
            let message = format!("the Dockerfile is larger than the limit of {}", ByteSize(DOCKERFILE_BYTES as u64));
            return Err(SyntaxError::new(message).hint("move long scripts and data to files of the context"));
        }
        let directives = Directives::parse(text.trim_start_matches(BYTE_ORDER_MARK))?;
        let mut lines = text.split_inclusive('\n').zip(1..);
        let mut statements = Vec::new();
        while let Some(location) = join_lines(&mut lines, directives.escape) {
            let mut statement = Statement::new(location, directives.escape);
            for marker in statement.markers() {
                let (heredoc, end_line) = Heredoc::read(marker, &mut lines).map_err(|error| error.at(statement.location.line))?;
                statement.heredocs.push(heredoc);
                statement.location.end_line = end_line;
            }
            statements.push(statement);
        }
        Ok(Self { directives, statements })
    }
}

impl Statement {
    fn new(mut location: Location, escape: char) -> Self {
        let padding = location.text[location.text.trim_end().len()..].to_owned();
        location.text = location.text.trim().to_owned();
        let (keyword, rest) = arguments::first_word(&location.text);
        let (flags, arguments) = flags::split(rest, escape);
        Self {
            keyword: keyword.to_ascii_uppercase(),
            flags,
            arguments: arguments.to_owned(),
            padding,
            heredocs: Vec::new(),
            escape,
            location,
        }
    }

    /// The arguments of `ONBUILD` as a statement, without here-documents.
    pub(super) fn trigger(&self) -> Self {
        Self::new(Location { text: self.arguments.clone(), ..self.location }, self.escape)
    }

    /// The here-documents with their delimiters, each after a newline.
    pub(super) fn heredoc_text(&self) -> String {
        self.heredocs.iter().flat_map(|heredoc| ["\n", heredoc.body.as_str(), heredoc.marker.name.as_str()]).collect()
    }

    fn markers(&self) -> Vec<Marker> {
        let trigger = (self.keyword == "ONBUILD").then(|| self.trigger());
        let Self { keyword, arguments, .. } = trigger.as_ref().unwrap_or(self);
        let is_allowed = matches!(keyword.as_str(), "RUN" | "COPY" | "ADD") && matches!(arguments::json(arguments), Ok(None));
        if is_allowed { Marker::find_all(arguments) } else { Vec::new() }
    }
}

/// Reads the next logical line. Comments and empty lines within it are skipped, and the indentation of continued lines is kept.
fn join_lines<'a>(lines: &mut impl Iterator<Item = (&'a str, usize)>, escape: char) -> Option<Location> {
    let mut joined: Option<Location> = None;
    for (line, number) in lines {
        // Concatenated files have a mark at the start of later lines too.
        let line = line.trim_start_matches(BYTE_ORDER_MARK).trim_end_matches(['\r', '\n']);
        if matches!(line.trim_start().chars().next(), None | Some('#')) {
            continue;
        }
        let location = joined.get_or_insert_with(|| Location { line: number, ..Location::default() });
        location.end_line = number;
        // BuildKit looks back one character only, so three escape characters end a line just as two do.
        let continued = line.trim_end_matches([' ', '\t']).strip_suffix(escape).filter(|start| !start.ends_with(escape));
        location.text.push_str(continued.unwrap_or(line));
        if continued.is_none() {
            break;
        }
    }
    joined
}
