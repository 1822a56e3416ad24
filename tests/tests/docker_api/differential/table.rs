//! The flags of `scripts/flags.txt`, and the combination that a seed draws from them.

use rand::prelude::*;

use crate::docker_api::comparison::read_script;

/// How often a flag is drawn from the section of the first: related flags interact most.
const RELATED: f64 = 0.4;
/// How often a value that is marked as bad is kept. One such value hides all others of its combination.
const BAD_KEPT: f64 = 0.25;

struct Entry {
    flag: String,
    is_bad: bool,
}

pub struct Table {
    sections: Vec<Vec<Entry>>,
}

impl Table {
    pub fn read() -> Self {
        let mut sections: Vec<Vec<Entry>> = Vec::new();
        for line in read_script("flags") {
            if line.starts_with('[') {
                sections.push(Vec::new());
            } else {
                let entry = Entry { flag: line.trim_start_matches("! ").to_owned(), is_bad: line.starts_with("! ") };
                sections.last_mut().expect("the table starts with a section").push(entry);
            }
        }
        Self { sections }
    }

    pub fn flags(&self) -> impl Iterator<Item = &str> {
        self.sections.iter().flatten().map(|entry| entry.flag.as_str())
    }

    /// Two or three different flags.
    pub fn combination(&self, seed: u64) -> Vec<&str> {
        let mut random = StdRng::seed_from_u64(seed);
        let (count, home) = (random.random_range(2..=3_usize), self.sections.choose(&mut random).unwrap());
        let mut flags = Vec::new();
        while flags.len() < count {
            let section = if flags.is_empty() || random.random_bool(RELATED) { home } else { self.sections.choose(&mut random).unwrap() };
            let entry = section.choose(&mut random).unwrap();
            if (!entry.is_bad || random.random_bool(BAD_KEPT)) && !flags.contains(&entry.flag.as_str()) {
                flags.push(entry.flag.as_str());
            }
        }
        flags
    }
}
