//! The parser directives at the top of a Dockerfile: `# syntax=`, `# escape=` and `# check=`.

use rcon_expand::DEFAULT_ESCAPE;

use super::SyntaxError;

pub(super) struct Directives {
    pub(super) escape: char,
    pub(super) frontend: Option<String>,
    pub(super) check: Option<String>,
}

impl Directives {
    /// Any other line ends the directives, even an empty one.
    pub(super) fn parse(text: &str) -> Result<Self, SyntaxError> {
        let mut directives = Self { escape: DEFAULT_ESCAPE, frontend: None, check: None };
        let has_shebang = text.starts_with("#!");
        let mut seen = Vec::new();
        for (line, number) in text.lines().zip(1..).skip(usize::from(has_shebang)) {
            let Some((name, value)) = line.trim_start().strip_prefix('#').and_then(|comment| comment.split_once('=')) else { break };
            let name = name.trim().to_ascii_lowercase();
            if seen.contains(&name) {
                return Err(SyntaxError::new(format!("only one {name} parser directive can be used")).hint("remove this line").at(number));
            }
            match (name.as_str(), value.trim()) {
                (_, "") => break,
                ("syntax", value) => directives.frontend = value.split(' ').next().map(str::to_owned),
                ("check", value) => directives.check = Some(value.to_owned()),
                // BuildKit skips a `#!` line only when it looks for the other two.
                ("escape", _) if has_shebang => {}
                ("escape", "\\") => directives.escape = '\\',
                ("escape", "`") => directives.escape = '`',
                ("escape", value) => {
                    return Err(SyntaxError::new(format!("invalid escape token '{value}' does not match ` or \\")).at(number));
                }
                _ => break,
            }
            seen.push(name);
        }
        Ok(directives)
    }
}
