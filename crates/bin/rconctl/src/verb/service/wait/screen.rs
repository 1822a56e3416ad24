//! Progress on standard output: redrawn in place on a terminal, and a line for each change elsewhere.

use std::{
    collections::BTreeSet,
    io::{IsTerminal, stdout},
};

use rcon_compat::service::progress::problem_text;
use rcon_proto::v1::{TaskProblem, WindowSize};

use crate::{
    output::{print, warnings},
    report::Report,
    terminal,
};

/// The most distinct problems that one command prints.
const MAX_PROBLEMS: usize = 64;

/// Progress at one moment. Its texts have no control characters.
#[derive(Debug, Clone, Default)]
pub struct Frame {
    /// Labels and their states.
    pub lines: Vec<(String, String)>,
    /// Why tasks are not running.
    pub problems: Vec<TaskProblem>,
}

/// What has been shown so far.
#[derive(Default)]
pub struct Screen {
    is_quiet: bool,
    lines: Vec<(String, String)>,
    /// Rows of the terminal that the next frame overwrites.
    rows_drawn: usize,
    problems: BTreeSet<String>,
}

impl Screen {
    /// A quiet screen shows nothing.
    pub fn new(is_quiet: bool) -> Self {
        Self { is_quiet, ..Self::default() }
    }

    /// Shows what is new in a frame.
    pub fn show(&mut self, frame: Frame) -> Result<(), Report> {
        if !self.is_quiet {
            print(&self.render(frame, terminal::size().filter(|_| stdout().is_terminal())))?;
        }
        Ok(())
    }

    /// Prints the problems that a quiet screen has kept back as warnings, each once.
    pub fn warn_if_quiet(&mut self, problems: &[TaskProblem]) {
        if self.is_quiet {
            warnings(&self.new_problems(problems));
        }
    }

    /// The texts of the problems that have not been printed yet.
    fn new_problems(&mut self, problems: &[TaskProblem]) -> Vec<String> {
        let seen = &mut self.problems;
        problems.iter().filter(|problem| seen.len() < MAX_PROBLEMS && seen.insert(problem.error.clone())).map(problem_text).collect()
    }

    fn render(&mut self, frame: Frame, terminal: Option<WindowSize>) -> String {
        // Each problem is printed once and whole, and stays above the progress.
        let problems: String = self.new_problems(&frame.problems).into_iter().map(|text| text + "\n").collect();
        let previous = std::mem::replace(&mut self.lines, frame.lines);
        let Some(size) = terminal else {
            let previous = BTreeSet::from_iter(previous);
            let changed = self.lines.iter().filter(|line| !previous.contains(*line));
            return changed.fold(problems, |text, (label, state)| text + &format!("{label}: {state}\n"));
        };
        if problems.is_empty() && previous == self.lines {
            return String::new();
        }
        let mut text = if self.rows_drawn == 0 { problems } else { format!("\x1b[{}F\x1b[J{problems}", self.rows_drawn) };
        // The cursor cannot return over lines that wrapped or scrolled away.
        self.rows_drawn = self.lines.len().min(size.rows.saturating_sub(1) as usize);
        for (label, state) in &self.lines[self.lines.len() - self.rows_drawn..] {
            text.extend(format!("{label}: {state}").chars().take(size.columns.saturating_sub(1) as usize).chain(['\n']));
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(second: &str, error: Option<&str>) -> Frame {
        let problems = error.map(|error| TaskProblem { task: "web.2".into(), error: error.into(), hint: "add a node".into() });
        Frame { lines: vec![("1/2".into(), "running".into()), ("2/2".into(), second.into())], problems: problems.into_iter().collect() }
    }

    #[test]
    fn without_a_terminal_each_change_and_each_problem_is_printed_once() {
        let mut screen = Screen::new(false);
        assert_eq!(screen.render(frame("pending", Some("full")), None), "web.2: full\n  hint: add a node\n1/2: running\n2/2: pending\n");
        assert_eq!(screen.render(frame("pending", Some("full")), None), "");
        assert_eq!(screen.render(frame("running", None), None), "2/2: running\n");
    }

    #[test]
    fn a_terminal_is_redrawn_within_its_size() {
        let mut screen = Screen::new(false);
        assert_eq!(screen.render(frame("pending", None), Some(WindowSize { rows: 24, columns: 80 })), "1/2: running\n2/2: pending\n");
        assert_eq!(screen.render(frame("running", None), Some(WindowSize { rows: 2, columns: 9 })), "\x1b[2F\x1b[J2/2: run\n");
    }
}
