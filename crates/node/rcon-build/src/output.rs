//! Buildah's output on its way to the user, and the step that it failed at.
//!
//! What steps print passes at once, also without a newline. Only a line that may be Buildah's own is held until it is complete.

use std::collections::BTreeSet;

use rcon_types::{Failure, FailureKind};

use crate::{Version, cache_key};

const STEP: &str = "STEP ";
const CACHED: &str = "--> Using cache ";
const ERROR: &str = "Error: ";
/// What Buildah prints for a step that SIGKILL has ended. It then reports exit status 1.
const KILLED: &str = "container exited on killed\n";
/// Buildah 1.28 passes these to itself with `--platform`, and then warns of them.
const OWN_WARNING: &str = "[Warning] one or more build args were not consumed: [TARGET";
/// The longest line that is held, and the most cache hits that are remembered.
const LINE_BYTES: usize = 64 << 10;
const CACHE_HITS: usize = 10_000;
/// How much of an instruction a failure quotes.
const QUOTED_CHARACTERS: usize = 200;

/// Reads the standard output and error of one `buildah build`.
#[derive(Debug, Default)]
pub struct Output {
    names: Vec<(String, String)>,
    /// The current line, up to [`LINE_BYTES`].
    line: Vec<u8>,
    /// Whether the current line is being passed on.
    is_passing: bool,
    /// The last line that began a step.
    step: Option<String>,
    /// What followed `Error: ` in the last line that had it.
    error: Option<String>,
    is_killed: bool,
    cache_hits: BTreeSet<String>,
}

impl Output {
    /// `names` has pairs of a text that Buildah prints, such as an image id or a path, and what the user knows it as.
    #[must_use]
    pub fn new(names: Vec<(String, String)>) -> Self {
        Self { names, ..Self::default() }
    }

    /// Takes the next bytes, and returns what to show.
    pub fn push(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut shown = Vec::new();
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            let is_complete = piece.ends_with(b"\n");
            if self.line.len() < LINE_BYTES || !self.is_passing {
                self.line.extend_from_slice(piece);
            }
            if self.is_passing {
                shown.extend_from_slice(piece);
            } else if self.line.len() >= LINE_BYTES || !may_be_own(&self.line) {
                self.is_passing = true;
                shown.extend_from_slice(&self.line);
            }
            if is_complete {
                shown.extend(self.finish());
            }
        }
        shown
    }

    /// Ends the current line, and returns what was held of it.
    pub fn finish(&mut self) -> Vec<u8> {
        let (raw, was_passed) = (std::mem::take(&mut self.line), std::mem::take(&mut self.is_passing));
        let text = String::from_utf8_lossy(&raw);
        // After a step whose output lacks its last newline, Buildah's own line begins in the middle of one.
        let step = text.match_indices(STEP).map(|(start, _)| &text[start..]).find(|rest| split_step(rest).is_some());
        if let Some(step) = step {
            (self.step, self.error) = (Some(self.for_user(step.trim_end())), None);
        } else if let Some((_, error)) = text.split_once(ERROR) {
            self.error = Some(self.for_user(error.trim_end()));
        } else if text.ends_with(KILLED) {
            self.is_killed = true;
        } else if let Some(id) = text.strip_prefix(CACHED).filter(|_| self.cache_hits.len() < CACHE_HITS) {
            self.cache_hits.insert(id.trim().chars().take(64).collect());
        }
        match was_passed || text.starts_with(OWN_WARNING) {
            true => Vec::new(),
            false if step.is_some() || text.starts_with(ERROR) => self.for_user(&text).into_bytes(),
            false => raw,
        }
    }

    /// The ids of the cached steps that were used.
    pub fn cache_hits(&self) -> impl Iterator<Item = &str> {
        self.cache_hits.iter().map(String::as_str)
    }

    /// Why the build failed. `status` says how Buildah ended, for when it printed no error.
    #[must_use]
    pub fn failure(&self, status: &str, version: Version) -> Failure {
        let error = self.error.as_deref().unwrap_or(status);
        // Buildah expands an instruction before it prints its step, so the last step that it has printed is not the cause.
        let unresolved = error.strip_prefix("resolving step {").and_then(|rest| rest.split_once(" Original:")?.1.rsplit_once(" Flags:["));
        if let Some((instruction, rest)) = unresolved {
            let reason = rest.split_once("}: ").map_or(rest, |parts| parts.1);
            return Failure::new(FailureKind::FailedPrecondition, reason).during(format!("the build failed at `{instruction}`"));
        }
        let reason = error.strip_prefix("building at STEP \"").and_then(|rest| rest.rsplit_once("while running runtime: "));
        let reason = match reason {
            Some(_) if self.is_killed => "the command was killed, perhaps for lack of memory".to_owned(),
            Some((_, status)) => format!("the command failed with {status}"),
            None if error.starts_with("building at STEP \"") => error.split_once("\": ").map_or(error, |parts| parts.1).to_owned(),
            None => error.to_owned(),
        };
        let failure = Failure::new(FailureKind::FailedPrecondition, reason);
        let Some((number, instruction)) = self.step.as_deref().and_then(split_step) else { return failure.during("the build failed") };
        let mut quoted: String = instruction.chars().take(QUOTED_CHARACTERS).collect();
        quoted.extend((quoted.len() < instruction.len()).then_some('…'));
        Failure { hint: version.remedy(instruction), ..failure.during(format!("the build failed at step {number}, `{quoted}`")) }
    }

    fn for_user(&self, text: &str) -> String {
        self.names.iter().fold(cache_key::remove(text), |text, (inner, known)| text.replace(inner.as_str(), known))
    }
}

/// The number and the instruction of `STEP 2/5: RUN make`.
fn split_step(text: &str) -> Option<(&str, &str)> {
    let (number, instruction) = text.strip_prefix(STEP)?.split_once(": ")?;
    number.bytes().all(|byte| byte.is_ascii_digit() || byte == b'/').then_some((number, instruction))
}

/// Whether a line, or what there is of it, begins as one that [`Output::finish`] changes. In a build with stages, that is after `[1/2] `.
fn may_be_own(line: &[u8]) -> bool {
    let stage = line.strip_prefix(b"[").map(|rest| rest.iter().take_while(|byte| byte.is_ascii_digit() || b"/] ".contains(byte)).count());
    let begins = |line: &[u8], start: &str| line.starts_with(start.as_bytes()) || start.as_bytes().starts_with(line);
    begins(&line[stage.map_or(0, |length| length + 1)..], STEP) || begins(line, ERROR) || begins(line, OWN_WARNING)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn output() -> Output {
        Output::new(vec![("c2a1".into(), "busybox".into()), ("/data/context".into(), ".".into())])
    }

    #[test]
    fn steps_are_shown_as_the_user_wrote_them_however_the_bytes_arrive() {
        let key = cache_key::variable(&cache_key::hash(["a"]));
        let printed = format!("[1/2] STEP 1/2: FROM c2a1\n[1/2] STEP 2/2: ENV {key}B=$A\n--> Using cache 0f\nc2a1\n\n[3/9] cc\nST");
        for size in [1, 7, 1000] {
            let mut output = output();
            let mut shown: Vec<u8> = printed.as_bytes().chunks(size).flat_map(|piece| output.push(piece)).collect();
            shown.extend(output.finish());
            let expected = "[1/2] STEP 1/2: FROM busybox\n[1/2] STEP 2/2: ENV B=$A\n--> Using cache 0f\nc2a1\n\n[3/9] cc\nST";
            assert_eq!(String::from_utf8(shown).unwrap(), expected);
            assert_eq!(output.cache_hits().collect::<Vec<_>>(), ["0f"]);
        }
    }

    #[test]
    fn a_line_without_an_end_is_shown_at_once_and_not_kept() {
        let mut output = output();
        assert_eq!(output.push(b"waiting."), b"waiting.");
        assert_eq!((0..100).map(|_| output.push(&[b'.'; 4096]).len()).sum::<usize>(), 409_600);
        assert!(output.line.len() < 2 * LINE_BYTES);
    }

    #[test]
    fn a_failure_names_the_step_and_the_reason() {
        let failure = |printed: &str| {
            let mut output = output();
            output.push(printed.as_bytes());
            let failure = output.failure("signal: 9", Version(1, 28));
            format!("{}: {}{}", failure.message, failure.causes.join(": "), if failure.hint.is_some() { " (hint)" } else { "" })
        };
        for (printed, expected) in [
            (
                "okSTEP 2/3: RUN exit 3\nError: its own\nhalfError: building at STEP \"RUN exit 3\": while running runtime: exit status 3\n",
                "the build failed at step 2/3, `RUN exit 3`: the command failed with exit status 3",
            ),
            (
                "STEP 2/2: COPY --link a /\nError: building at STEP \"COPY --link a /\": checking \"/data/context\": no\n",
                "the build failed at step 2/2, `COPY --link a /`: checking \".\": no (hint)",
            ),
            ("Error: earlier\nSTEP 1/1: FROM c2a1\n", "the build failed at step 1/1, `FROM busybox`: signal: 9"),
            (
                "STEP 2/2: RUN x\ncontainer exited on killed\nError: building at STEP \"RUN x\": while running runtime: exit status 1\n",
                "the build failed at step 2/2, `RUN x`: the command was killed, perhaps for lack of memory",
            ),
            (
                "STEP 2/3: ARG V\nError: resolving step {Value:env Original:ENV A=${V#v} Flags:[] EndLine:3}: Missing ':'\n",
                "the build failed at `ENV A=${V#v}`: Missing ':'",
            ),
            ("Error: no storage\n", "the build failed: no storage"),
        ] {
            assert_eq!(failure(printed), expected);
        }
    }
}
