//! Which rows of two builds differ by more than their noise. Pure.

use std::collections::BTreeMap;
use std::fmt::Write;

use serde::{Deserialize, Serialize};

use super::report::{median, quantile};

/// The least noise that is assumed, as a part of the baseline: a few rounds can agree by chance.
const MIN_NOISE: f64 = 0.05;

/// One row of one round.
#[derive(Debug, Deserialize)]
pub struct Figure {
    id: String,
    unit: String,
    /// Absent if no run succeeded.
    ours: Option<f64>,
}

/// One of the two builds.
#[derive(Clone, Copy, Debug)]
pub enum Side {
    /// The commit that was named.
    Baseline,
    /// This checkout.
    Current,
}

/// The figures of all rounds, by the id of their row.
#[derive(Debug, Default, Serialize)]
pub struct Comparison(BTreeMap<String, Samples>);

#[derive(Debug, Default, Serialize)]
struct Samples {
    unit: String,
    baseline: Vec<f64>,
    current: Vec<f64>,
    /// Whether this checkout has the row, even without a figure.
    #[serde(skip)]
    is_current: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Same,
    Better,
    Worse,
    /// The median is worse, but some runs are as good as the baseline.
    Noisy,
    TooFewSamples,
}

impl Comparison {
    /// Records one round of one build.
    pub fn add(&mut self, side: Side, figures: Vec<Figure>) {
        for Figure { id, unit, ours } in figures {
            // Figures in different units must not be compared.
            let id = if self.0.get(&id).is_some_and(|samples| samples.unit != unit) { format!("{id} ({unit})") } else { id };
            let samples = self.0.entry(id).or_insert_with(|| Samples { unit, ..Samples::default() });
            samples.is_current |= matches!(side, Side::Current);
            match side {
                Side::Baseline => samples.baseline.extend(ours),
                Side::Current => samples.current.extend(ours),
            }
        }
    }

    /// Whether no row has enough samples of both builds.
    pub fn is_empty(&self) -> bool {
        self.0.values().all(|samples| samples.verdict() == Verdict::TooFewSamples)
    }

    /// Whether any row is worse.
    pub fn has_regression(&self) -> bool {
        self.0.values().any(|samples| samples.verdict() == Verdict::Worse)
    }

    /// The medians of all rows, with their verdicts.
    pub fn table(&self, baseline: &str) -> String {
        let mut text = format!("{:<30} {baseline:>12} {:>12} {:>12} unit\n", "id", "now", "noise");
        for (id, samples) in &self.0 {
            let [before, now, noise] = [median(&samples.baseline), median(&samples.current), samples.noise()]
                .map(|value| value.map_or_else(|| "-".to_owned(), |value| format!("{value:.3}")));
            let verdict = match samples.verdict() {
                Verdict::Same => "same",
                Verdict::Better => "BETTER",
                Verdict::Worse => "WORSE",
                Verdict::Noisy => "NOISY: repeat with more --rounds",
                Verdict::TooFewSamples => "not compared",
            };
            let _ = writeln!(text, "{id:<30} {before:>12} {now:>12} {noise:>12} {:<12} {verdict}", samples.unit);
        }
        text
    }
}

impl Samples {
    /// The larger of the two ranges.
    fn noise(&self) -> Option<f64> {
        Some(range(&self.baseline)?.max(range(&self.current)?).max(median(&self.baseline)?.abs() * MIN_NOISE))
    }

    fn verdict(&self) -> Verdict {
        let (Some(before), Some(now), Some(noise)) = (median(&self.baseline), median(&self.current), self.noise()) else {
            let fails_now = self.is_current && self.baseline.len() > 1;
            return if fails_now { Verdict::Worse } else { Verdict::TooFewSamples };
        };
        // An erratic build must not hide a regression in its own range.
        let steady = range(&self.baseline).unwrap_or(0.0).max(before.abs() * MIN_NOISE);
        let is_worse = |run: &f64| if higher_is_better(&self.unit) { before - run > steady } else { run - before > steady };
        if self.current.iter().all(is_worse) {
            Verdict::Worse
        } else if (now - before).abs() <= noise {
            if is_worse(&now) { Verdict::Noisy } else { Verdict::Same }
        } else if (now > before) == higher_is_better(&self.unit) {
            Verdict::Better
        } else {
            Verdict::Worse
        }
    }
}

fn range(runs: &[f64]) -> Option<f64> {
    (runs.len() > 1).then(|| quantile(runs, 1.0) - quantile(runs, 0.0))
}

/// True for rates, and for the images that equal BuildKit's. All other units are costs.
fn higher_is_better(unit: &str) -> bool {
    unit.ends_with("/s") || unit.ends_with("per s") || unit == "images"
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(unit: &str, baseline: &[f64], current: &[f64]) -> Verdict {
        Samples { unit: unit.into(), baseline: baseline.into(), current: current.into(), is_current: true }.verdict()
    }

    #[test]
    fn a_difference_counts_only_beyond_the_noise() {
        assert_eq!(verdict("ms", &[10.0, 11.0], &[14.0, 15.0]), Verdict::Worse);
        assert_eq!(verdict("ms", &[10.0, 11.0], &[11.0, 18.0]), Verdict::Noisy);
        assert_eq!(verdict("ms", &[11.0, 18.0], &[16.0, 17.0]), Verdict::Same);
        assert_eq!(verdict("ms", &[36.0, 36.0, 36.0], &[150.0, 151.0, 400.0]), Verdict::Worse);
        assert_eq!(verdict("ms", &[100.0, 100.0], &[104.0, 104.0]), Verdict::Same);
        assert_eq!(verdict("requests", &[0.0, 0.0], &[1.0, 1.0]), Verdict::Worse);
        assert_eq!(verdict("ms", &[10.0], &[99.0, 99.0]), Verdict::TooFewSamples);
    }

    #[test]
    fn a_higher_rate_is_better_and_a_higher_cost_is_worse() {
        for (unit, expected) in [("Gbit/s", Verdict::Better), ("per s", Verdict::Better), ("CPU s/Gbit", Verdict::Worse)] {
            assert_eq!(verdict(unit, &[1.0, 1.0], &[2.0, 2.0]), expected);
        }
    }

    #[test]
    fn a_row_that_only_the_baseline_can_measure_is_a_regression() {
        let mut comparison = Comparison::default();
        for (side, ours) in [(Side::Baseline, Some(1.0)), (Side::Current, None)].repeat(2) {
            comparison.add(side, vec![Figure { id: "heal".into(), unit: "s".into(), ours }]);
        }
        assert!(comparison.has_regression());
    }

    #[test]
    fn a_row_whose_unit_has_changed_is_not_compared() {
        let mut comparison = Comparison::default();
        for (side, unit, value) in [(Side::Baseline, "s", 1.0), (Side::Current, "ms", 1000.0)].repeat(2) {
            comparison.add(side, vec![Figure { id: "heal".into(), unit: unit.into(), ours: Some(value) }]);
        }
        assert!(comparison.is_empty() && !comparison.has_regression());
    }
}
