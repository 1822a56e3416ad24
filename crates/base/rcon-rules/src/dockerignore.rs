//! `.dockerignore`: which files of a directory belong to a build context.
//!
//! The rules are those of Docker's default builder, BuildKit, with the syntax of `github.com/moby/patternmatcher`. The caller walks
//! the directory and asks about each path; nothing here reads a file.

use rcon_types::Failure;
use regex_lite::Regex;

use crate::invalid;

/// The most patterns of one file.
pub const MAX_PATTERNS: usize = 10_000;

/// The characters that make a pattern more than a literal path.
const SPECIAL: [char; 5] = ['*', '?', '[', ']', '\\'];

/// The patterns of a `.dockerignore` file. The default excludes nothing.
#[derive(Debug, Default)]
pub struct IgnoreRules {
    patterns: Vec<Pattern>,
}

/// What the rules say of one path. The default is that of the context's root.
#[derive(Debug, Clone, Default)]
pub struct Verdict {
    /// Whether the path is left out. An excluded directory may still have entries that are not.
    pub is_excluded: bool,
    /// The indices of the patterns that applied to the path, in order. They apply to all that is below it.
    applied: Vec<usize>,
}

#[derive(Debug)]
struct Pattern {
    /// It starts with `!`.
    is_exception: bool,
    /// The text before the first special character: every path that matches starts with it.
    literal_start: String,
    matcher: Matcher,
}

#[derive(Debug)]
enum Matcher {
    /// The path is `literal_start`.
    Literal,
    /// `TEXT**`
    Prefix,
    /// `**TEXT`
    Suffix(String),
    Regex(Regex),
}

impl IgnoreRules {
    /// Parses the text of a file.
    ///
    /// # Errors
    /// A malformed pattern, with its line, or more than [`MAX_PATTERNS`].
    pub fn parse(text: &str) -> Result<Self, Failure> {
        let mut patterns = Vec::new();
        // Only a `#` in the first column starts a comment.
        for (line, number) in text.lines().zip(1..).filter(|(line, _)| !line.starts_with('#') && !line.trim().is_empty()) {
            if patterns.len() == MAX_PATTERNS {
                return Err(invalid(format!("there are more than {MAX_PATTERNS} patterns")).hint("exclude directories, or use wildcards"));
            }
            let line = line.trim();
            patterns.push(Pattern::parse(line).ok_or_else(|| {
                invalid(format!("line {number}: `{line}` is not a valid pattern"))
                    .hint("separate directories with `/`, close each `[`, and put a pattern after `!`; `\\` escapes the next character")
            })?);
        }
        Ok(Self { patterns })
    }

    /// Judges `path`, which is relative to the context. `parent` is the verdict on its directory. The last pattern that matches decides.
    #[must_use]
    pub fn judge(&self, path: &str, parent: &Verdict) -> Verdict {
        let mut verdict = Verdict::default();
        for (index, pattern) in self.patterns.iter().enumerate() {
            // As in Docker, a pattern that would change nothing is not tried, and so does not apply to what is below the path either.
            let would_change = pattern.is_exception == verdict.is_excluded;
            if parent.applied.binary_search(&index).is_ok() || (would_change && pattern.matches(path)) {
                verdict.is_excluded = !pattern.is_exception;
                verdict.applied.push(index);
            }
        }
        verdict
    }

    /// Whether an exception may match something below an excluded directory. If not, the directory need not be read.
    #[must_use]
    pub fn may_include_below(&self, directory: &str) -> bool {
        let below = format!("{directory}/");
        self.patterns.iter().filter(|pattern| pattern.is_exception).any(|pattern| {
            pattern.literal_start.starts_with(&below)
                || (!matches!(pattern.matcher, Matcher::Literal) && below.starts_with(&pattern.literal_start))
        })
    }
}

impl Pattern {
    fn parse(line: &str) -> Option<Self> {
        let (is_exception, text) = line.strip_prefix('!').map_or((false, line), |rest| (true, rest.trim_start()));
        if text.is_empty() {
            return None;
        }
        let text = clean(text);
        let is_literal = |part: &&str| !part.contains(SPECIAL);
        let matcher = if !text.contains(SPECIAL) {
            Matcher::Literal
        } else if text.strip_suffix("**").filter(is_literal).is_some() {
            Matcher::Prefix
        } else if let Some(suffix) = text.strip_prefix("**").filter(is_literal) {
            Matcher::Suffix(suffix.to_owned())
        } else {
            Matcher::Regex(Regex::new(&to_regex(&text)?).ok()?)
        };
        // Docker leaves `^` to the regular expression, where it is no literal.
        let end = text.find(|character| SPECIAL.contains(&character) || (character == '^' && matches!(matcher, Matcher::Regex(_))));
        Some(Self { is_exception, literal_start: text[..end.unwrap_or(text.len())].to_owned(), matcher })
    }

    fn matches(&self, path: &str) -> bool {
        match &self.matcher {
            Matcher::Literal => path == self.literal_start,
            Matcher::Prefix => path.starts_with(&self.literal_start),
            Matcher::Suffix(suffix) => path.ends_with(suffix) || suffix.strip_prefix('/') == Some(path),
            Matcher::Regex(regex) => regex.is_match(path),
        }
    }
}

/// Go's `path.Clean`, without a leading slash.
fn clean(path: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split('/').filter(|part| !part.is_empty() && *part != ".") {
        match part {
            ".." if parts.last().is_some_and(|last| *last != "..") => drop(parts.pop()),
            ".." if path.starts_with('/') => {}
            _ => parts.push(part),
        }
    }
    if parts.is_empty() { ".".to_owned() } else { parts.join("/") }
}

/// `None` if the pattern ends with a backslash.
fn to_regex(pattern: &str) -> Option<String> {
    let mut regex = String::from("^");
    let mut characters = pattern.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '*' if characters.next_if_eq(&'*').is_some() => {
                characters.next_if_eq(&'/');
                regex.push_str(if characters.peek().is_some() { "(?:.*/)?" } else { ".*" });
            }
            '*' => regex.push_str("[^/]*"),
            '?' => regex.push_str("[^/]"),
            '.' | '+' | '(' | ')' | '|' | '{' | '}' | '$' | '&' | '~' => regex.extend(['\\', character]),
            '\\' => match characters.next()? {
                // Escaped, these are word boundaries here and literals in Go.
                literal @ ('<' | '>') => regex.push(literal),
                escaped => regex.extend(['\\', escaped]),
            },
            _ => regex.push(character),
        }
    }
    Some(regex + "$")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Walks down to `path` as a caller does.
    fn is_excluded(text: &str, path: &str) -> bool {
        let rules = IgnoreRules::parse(text).unwrap();
        let mut verdict = Verdict::default();
        for (end, _) in path.match_indices('/') {
            verdict = rules.judge(&path[..end], &verdict);
            if verdict.is_excluded && !rules.may_include_below(&path[..end]) {
                return true;
            }
        }
        rules.judge(path, &verdict).is_excluded
    }

    #[test]
    fn patterns_match_as_in_docker() {
        for (text, excluded, included) in [
            ("*.log", "a.log .log a.log/b", "d/a.log a.logs"),
            ("node_modules", "node_modules node_modules/a/b", "web/node_modules node_modules2"),
            ("/dist/\n./a//b/../c\n../up\n.\n/", "dist dist/a a/c", "a/b up other"),
            ("**/tmp", "tmp a/tmp a/b/tmp/c", "atmp a/tmp2"),
            ("**.bak", "a.bak d/e/a.bak", "a.bak2"),
            ("**/*.py[cod]", "a.pyc d/e/a.pyo", "a.py a.pyx"),
            ("a/**", "a/b a/b/c", "a ab"),
            ("a**", "a ab/c", "ba"),
            ("a/**/z", "a/z a/b/c/z", "a/bz z"),
            ("*/*/t?mp", "a/b/temp", "a/temp a/b/tmp"),
            ("[^a-c]x\n[!k]y", "dx !y ky", "ax dy"),
            ("a+(b){1}$|*\n\\*\n\\#x\n\\!y\n\\<*", "a+(b){1}$|c * #x !y <a", "aab other"),
            ("#comment\n #name\nx # y\n  padded\t", "#name padded", "#comment x"),
            ("*.md\n!README*.md\nREADME-secret.md", "a.md README-secret.md", "README.md"),
            ("*.md\nREADME-secret.md\n!  README*.md", "a.md", "README-secret.md"),
            ("*\n!src\nsrc/*.tmp", "a .git/b src/a.tmp", "src src/a src/b/a.tmp"),
            ("**\n!**/*.go", "a d/a", "a.go d/e/a.go"),
            ("vendor\n!vendor/a/keep", "vendor/b vendor/a/other", "vendor/a/keep vendor/a/keep/x"),
            ("a\n!a/keep\na", "a/other", "a/keep"),
        ] {
            excluded.split(' ').for_each(|path| assert!(is_excluded(text, path), "{text:?} must exclude {path}"));
            included.split(' ').for_each(|path| assert!(!is_excluded(text, path), "{text:?} must include {path}"));
        }
    }

    #[test]
    fn an_excluded_directory_is_read_only_if_an_exception_may_match_in_it() {
        let rules = IgnoreRules::parse("*\n!src/main.rs\n!docs/*/index.md\n!README.md").unwrap();
        assert!(["src", "docs", "docs/a"].iter().all(|directory| rules.may_include_below(directory)));
        assert!(["target", "sr", "src/bin", "README.md"].iter().all(|directory| !rules.may_include_below(directory)));
    }

    #[test]
    fn a_malformed_pattern_is_named_with_its_line() {
        for pattern in ["!", "[a", "bin\\", "src\\obj"] {
            let failure = IgnoreRules::parse(&format!("# first\n\n{pattern}\n")).unwrap_err();
            assert_eq!(failure.message, format!("line 3: `{pattern}` is not a valid pattern"));
        }
        assert!(IgnoreRules::parse(&"a\n".repeat(MAX_PATTERNS)).is_ok());
        assert!(IgnoreRules::parse(&"a\n".repeat(MAX_PATTERNS + 1)).is_err());
    }
}
