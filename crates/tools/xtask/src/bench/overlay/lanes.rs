//! The runs of several paths, measured in turns, and the rows that they make.

use super::OURS;
use crate::bench::path::{Figure, Figures, Path};
use crate::bench::site::Site;
use crate::bench::{Effort, Row};

/// What was measured of each path, by turns.
pub struct Lanes {
    lanes: Vec<Lane>,
}

struct Lane {
    name: &'static str,
    /// `None` from the first run that failed on.
    runs: Option<Vec<Figures>>,
}

impl Lanes {
    /// Measures each path five times, one after the other.
    pub fn run(site: &Site, paths: &[&Path], effort: Effort, measure: impl Fn(&Site, &Path) -> anyhow::Result<Figures>) -> Self {
        let mut lanes: Vec<Lane> = paths.iter().map(|path| Lane { name: path.name, runs: Some(Vec::new()) }).collect();
        for _ in 0..effort.of(5, 1) {
            for (lane, path) in lanes.iter_mut().zip(paths) {
                let Some(runs) = &mut lane.runs else { continue };
                match measure(site, path) {
                    Ok(figures) => runs.push(figures),
                    Err(error) => {
                        eprintln!("{}: no number: {error:#}", lane.name);
                        lane.runs = None;
                    }
                }
            }
        }
        Self { lanes }
    }

    /// One figure of all paths that have it; nothing where ours has not.
    pub fn row(&self, figure: Figure, id: &str, unit: &str, what: &str) -> Option<Row> {
        let runs = |lane: &Lane| lane.runs.iter().flatten().filter_map(|figures| figures.get(&figure).copied()).collect::<Vec<f64>>();
        let ours = self.lanes.iter().find(|lane| lane.name == OURS).map(runs).filter(|runs| !runs.is_empty())?;
        let row = Row::new(id, &format!("{what}, median"), unit, ours);
        Some(self.lanes.iter().filter(|lane| lane.name != OURS).fold(row, |row, lane| row.beside(lane.name, &runs(lane))))
    }
}
