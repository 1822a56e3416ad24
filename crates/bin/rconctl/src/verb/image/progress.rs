//! A transfer on the screen: a bar a layer on a terminal, a line a step elsewhere.

use std::{
    collections::BTreeMap,
    io::{IsTerminal, Write},
    time::Duration,
};

use indicatif::{MultiProgress, ProgressBar, ProgressDrawTarget, ProgressStyle};
use rcon_proto::v1::{self, TransferStep, transfer_update::Update};
use rcon_rpc::tonic::Streaming;

use crate::report::Report;
use rcon_types::{Failure, FailureKind};

/// Where news of a transfer go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum To {
    /// The transfer is what the command is for.
    Stdout,
    /// It is on the way to something else.
    Stderr,
    /// Nowhere, except for warnings, which go to standard error.
    Nobody,
}

/// Shows a transfer until it is done.
pub async fn follow(mut updates: Streaming<v1::TransferUpdate>, to: To) -> Result<v1::TransferDone, Report> {
    let mut screen = Screen::new(to);
    while let Some(message) = updates.message().await? {
        if let Some(done) = screen.update(message) {
            return Ok(done);
        }
    }
    Err(Failure::new(FailureKind::Unavailable, "the transfer ended without a result").hint("try again: it resumes where it stopped").into())
}

/// The lines or bars of transfers.
pub struct Screen {
    to: To,
    /// None where there is no terminal.
    bars: Option<MultiProgress>,
    parts: BTreeMap<String, (TransferStep, Option<ProgressBar>)>,
}

impl Screen {
    /// Shows nothing yet.
    pub fn new(to: To) -> Self {
        let terminal = match to {
            To::Stdout => std::io::stdout().is_terminal(),
            To::Stderr => std::io::stderr().is_terminal(),
            To::Nobody => false,
        };
        let target = if to == To::Stdout { ProgressDrawTarget::stdout() } else { ProgressDrawTarget::stderr() };
        Self { to, bars: terminal.then(|| MultiProgress::with_draw_target(target)), parts: BTreeMap::new() }
    }

    /// Shows an update. Returns the result if it is the last of its transfer.
    pub fn update(&mut self, message: v1::TransferUpdate) -> Option<v1::TransferDone> {
        match message.update? {
            Update::Note(text) if self.to == To::Nobody && text.starts_with("WARNING: ") => eprintln!("{text}"),
            Update::Note(text) => self.line(&text),
            Update::Part(part) => self.part(&part),
            Update::Done(done) => return Some(done),
        }
        None
    }

    fn line(&self, text: &str) {
        if let Some(bars) = &self.bars {
            // A terminal that has gone needs no news.
            let _ = bars.println(text);
            return;
        }
        let _ = match self.to {
            To::Stdout => writeln!(std::io::stdout(), "{text}"),
            To::Stderr => writeln!(std::io::stderr(), "{text}"),
            To::Nobody => Ok(()),
        };
    }

    fn part(&mut self, part: &v1::TransferPart) {
        let id: String = part.digest.trim_start_matches("sha256:").chars().take(12).collect();
        let step = part.step();
        let known = self.parts.get(&part.digest).map(|(step, _)| *step);
        if self.bars.is_none() {
            if let Some(words) = words(step).filter(|_| known != Some(step) && is_landmark(step)) {
                self.line(&format!("{id}: {words}"));
            }
            self.parts.insert(part.digest.clone(), (step, None));
            return;
        }
        let bars = self.bars.clone().unwrap_or_default();
        let (last, bar) = self.parts.entry(part.digest.clone()).or_insert_with(|| (TransferStep::Unspecified, Some(bars.add(bar(&id)))));
        let Some(bar) = bar else { return };
        if *last != step {
            *last = step;
            bar.set_message(words(step).unwrap_or_default());
            bar.set_style(style(step));
        }
        bar.set_length(part.total_bytes);
        bar.set_position(part.done_bytes);
        if is_last(step) {
            bar.finish();
        }
    }
}

fn bar(id: &str) -> ProgressBar {
    let bar = ProgressBar::new(0).with_prefix(id.to_owned());
    bar.enable_steady_tick(Duration::from_millis(200));
    bar
}

fn style(step: TransferStep) -> ProgressStyle {
    let template = match step {
        TransferStep::Fetching | TransferStep::FetchingFromNode | TransferStep::Pushing => {
            "{prefix}: {msg} [{bar:30}] {decimal_bytes}/{decimal_total_bytes} {decimal_bytes_per_sec}"
        }
        _ => "{prefix}: {msg}",
    };
    // The templates are constant and tested.
    ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar()).progress_chars("=> ")
}

/// Docker's words for a step.
fn words(step: TransferStep) -> Option<&'static str> {
    Some(match step {
        TransferStep::Unspecified => return None,
        TransferStep::Waiting => "Waiting",
        TransferStep::Fetching => "Downloading",
        TransferStep::FetchingFromNode => "Downloading from another node",
        TransferStep::Unpacking => "Extracting",
        TransferStep::Complete => "Pull complete",
        TransferStep::Exists => "Already exists",
        TransferStep::Pushing => "Pushing",
        TransferStep::Pushed => "Pushed",
        TransferStep::ExistsThere => "Layer already exists",
    })
}

fn is_last(step: TransferStep) -> bool {
    matches!(step, TransferStep::Complete | TransferStep::Exists | TransferStep::Pushed | TransferStep::ExistsThere)
}

/// The steps that a log needs.
fn is_landmark(step: TransferStep) -> bool {
    is_last(step) || step == TransferStep::FetchingFromNode
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_step_has_words_and_a_style_that_parses() {
        for number in 1..=9 {
            let step = TransferStep::try_from(number).unwrap();
            assert!(words(step).is_some());
            for template in ["{prefix}: {msg} [{bar:30}] {decimal_bytes}/{decimal_total_bytes} {decimal_bytes_per_sec}", "{prefix}: {msg}"]
            {
                ProgressStyle::with_template(template).unwrap();
            }
        }
    }
}
