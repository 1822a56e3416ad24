//! The output of a build. Stages run side by side, and write to one stream.
//!
//! What a step prints passes at once and unchanged, also without a newline. A heading precedes it whenever another step wrote last.

use std::collections::BTreeMap;

use rcon_types::text::escape_controls;

/// The output of a step that is not run.
pub const CACHED: &[u8] = b"--> Using cache\n";
/// How much of an instruction its first heading shows.
const HEADING_CHARACTERS: usize = 4096;
/// How much of it further headings and failures show.
const QUOTED_CHARACTERS: usize = 200;

/// An instruction and its position in a build. Numbers start at 1.
#[derive(Debug, Clone, Copy)]
pub struct Heading<'a> {
    /// The number of its stage among those that are built, and their count.
    pub stage: (usize, usize),
    /// Its number in the stage, and the count of the stage's instructions.
    pub step: (usize, usize),
    /// The instruction.
    pub text: &'a str,
    /// Its first line in the Dockerfile.
    pub line: usize,
}

/// Interleaves the output of the steps of one build.
#[derive(Debug, Default)]
pub struct Progress {
    /// The stage that wrote last.
    last_stage: usize,
    /// The last announced step of each stage.
    announced: BTreeMap<usize, usize>,
    is_mid_line: bool,
}

impl Heading<'_> {
    /// The start of the instruction, safe for a terminal.
    pub(crate) fn quoted(&self) -> String {
        self.shortened(QUOTED_CHARACTERS)
    }

    fn shortened(&self, characters: usize) -> String {
        let mut text: String = self.text.chars().take(characters).map(|c| if c == '\t' { ' ' } else { c }).collect();
        text.extend((text.len() < self.text.len()).then_some('…'));
        escape_controls(&text).into_owned()
    }

    fn render(&self, is_first: bool) -> String {
        let Self { stage: (stage, stages), step: (step, steps), .. } = *self;
        let prefix = if stages > 1 { format!("[{stage}/{stages}] ") } else { String::new() };
        match is_first {
            true => format!("{prefix}STEP {step}/{steps}: {}\n", self.shortened(HEADING_CHARACTERS)),
            false => format!("{prefix}STEP {step}/{steps} (continued): {}\n", self.quoted()),
        }
    }
}

impl Progress {
    /// What to show for the next `output` of a step. With no output, that is its heading if it has had none.
    pub fn write(&mut self, heading: &Heading<'_>, output: &[u8]) -> Vec<u8> {
        let (stage, step) = (heading.stage.0, heading.step.0);
        let is_first = self.announced.insert(stage, step) != Some(step);
        let mut shown = Vec::new();
        if is_first || (self.last_stage != stage && !output.is_empty()) {
            shown = [self.end_line(), heading.render(is_first).into_bytes()].concat();
            self.last_stage = stage;
        }
        if let Some(last) = output.last() {
            self.is_mid_line = *last != b'\n';
        }
        shown.extend_from_slice(output);
        shown
    }

    /// The newline that the output lacks, if any.
    pub fn end_line(&mut self) -> Vec<u8> {
        Vec::from_iter(std::mem::take(&mut self.is_mid_line).then_some(b'\n'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_piece_of_output_is_below_the_heading_of_its_step() {
        let heading = |stage, step, text| Heading { stage: (stage, 2), step: (step, 3), text, line: 1 };
        let (make, npm, copy) = (heading(1, 2, "RUN make"), heading(2, 2, "RUN npm ci"), heading(1, 3, "COPY a /"));
        let mut progress = Progress::default();
        let pieces = [(make, ""), (make, "cc"), (make, " a"), (npm, "one"), (make, ""), (npm, " two\n"), (make, "ld"), (copy, "")];
        let shown: Vec<u8> = pieces.iter().flat_map(|(heading, text)| progress.write(heading, text.as_bytes())).collect();
        assert_eq!(
            String::from_utf8(shown).unwrap(),
            "[1/2] STEP 2/3: RUN make\ncc a\n[2/2] STEP 2/3: RUN npm ci\none two\n\
             [1/2] STEP 2/3 (continued): RUN make\nld\n[1/2] STEP 3/3: COPY a /\n"
        );
        assert_eq!(progress.end_line(), b"");
    }

    #[test]
    fn a_heading_is_one_bounded_line_without_control_characters() {
        let text = format!("RUN \x1b[2J\n{}", "é".repeat(100_000));
        let shown = Heading { stage: (1, 1), step: (2, 2), text: &text, line: 2 }.render(true);
        assert!(shown.starts_with("STEP 2/2: RUN ") && shown.ends_with("é…\n") && shown.len() < 10_000, "{shown}");
        assert!(!shown.trim_end().contains(char::is_control));
    }
}
