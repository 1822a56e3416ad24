//! Which paths below a source directory are selected: `--exclude` and `--parents`, both with the patterns of `.dockerignore`.

use rcon_rules::dockerignore::{IgnoreRules, MAX_PATTERNS, Verdict};

use crate::{Error, limits::PATH_BYTES};

/// A path is selected if neither set of rules excludes it.
pub struct Filter {
    rules: [IgnoreRules; 2],
    pub warnings: Vec<String>,
}

/// What a filter says of a path. The default is that of the source directory.
#[derive(Default)]
pub struct Decision([Verdict; 2]);

impl Filter {
    /// `include` is a clean pattern; if it is empty, everything is included.
    pub fn new(include: &str, excludes: &[String]) -> Result<Self, Error> {
        let (mut lines, mut warnings) = (String::new(), Vec::new());
        for pattern in excludes {
            // The space keeps a pattern that starts with `#` from being a comment.
            let line = format!(" {pattern}\n");
            parse(&line, pattern)?;
            // Docker strips this slash in `.dockerignore` only.
            if pattern.trim_start().trim_start_matches('!').starts_with('/') {
                warnings
                    .push(format!("--exclude={pattern:?} matches nothing: patterns are relative to the source, so remove the first `/`"));
            } else {
                lines.push_str(&line);
            }
        }
        let excluded = IgnoreRules::parse(&lines).map_err(|_| Error::Limit { what: "patterns", limit: MAX_PATTERNS })?;
        let included = if include.is_empty() { IgnoreRules::default() } else { parse(&format!("**\n!{include}"), include)? };
        Ok(Self { rules: [included, excluded], warnings })
    }

    pub fn decide(&self, path: &[u8], parent: &Decision) -> Decision {
        let path = String::from_utf8_lossy(path);
        Decision([self.rules[0].judge(&path, &parent.0[0]), self.rules[1].judge(&path, &parent.0[1])])
    }

    /// Whether anything below a directory can be selected.
    pub fn may_select_below(&self, path: &[u8], decision: &Decision) -> bool {
        let path = String::from_utf8_lossy(path);
        self.rules.iter().zip(&decision.0).all(|(rules, verdict)| !verdict.is_excluded || rules.may_include_below(&path))
    }
}

impl Decision {
    pub fn is_selected(&self) -> bool {
        self.0.iter().all(|verdict| !verdict.is_excluded)
    }
}

/// Parses rules that contain one pattern of the user's.
fn parse(rules: &str, pattern: &str) -> Result<IgnoreRules, Error> {
    if pattern.len() > PATH_BYTES {
        return Err(Error::Limit { what: "bytes in a pattern", limit: PATH_BYTES });
    }
    IgnoreRules::parse(rules).ok().filter(|_| !pattern.contains('\n')).ok_or_else(|| Error::Pattern(pattern.to_owned()))
}
