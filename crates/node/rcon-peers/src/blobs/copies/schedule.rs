//! When a manager next checks the copies of each image of the services.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use rcon_types::Backoff;

/// The time between two checks of an image, at most.
pub const RECHECK: Duration = Duration::from_secs(300);
/// The pause after the first failure. It doubles with each further one.
pub const RETRY: Duration = Duration::from_secs(2);

/// What a check found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The image is where it should be.
    Copied,
    /// A registry has it, so it needs no copies.
    InRegistry,
    /// It was not found, or could not be copied.
    Failed,
}

#[derive(Debug, Clone, Copy)]
struct Entry {
    /// None: never again.
    due: Option<Instant>,
    failures: u32,
}

/// The images of the services by `NAME:TAG@DIGEST`, or their copies.
#[derive(Debug, Default)]
pub struct Schedule<K>(BTreeMap<K, Entry>);

impl<K: Ord + Clone> Schedule<K> {
    /// Takes the images that services have now. Returns those that are due with their failures in a row, the fewest first.
    pub fn due(&mut self, images: Vec<K>, now: Instant) -> Vec<(K, u32)> {
        let known = |image: &K| self.0.get(image).copied().unwrap_or(Entry { due: Some(now), failures: 0 });
        self.0 = images.into_iter().map(|image| (known(&image), image)).map(|(entry, image)| (image, entry)).collect();
        let due = self.0.iter().filter(|(_, entry)| entry.due.is_some_and(|due| due <= now));
        let mut due: Vec<(K, u32)> = due.map(|(image, entry)| (image.clone(), entry.failures)).collect();
        due.sort_by_key(|(_, failures)| *failures);
        due
    }

    /// Records what a check found.
    pub fn record(&mut self, image: &K, outcome: Outcome, now: Instant) {
        let Some(entry) = self.0.get_mut(image) else { return };
        *entry = match outcome {
            Outcome::Copied => Entry { due: Some(now + RECHECK), failures: 0 },
            Outcome::InRegistry => Entry { due: None, failures: 0 },
            Outcome::Failed => {
                let pause = Backoff::new(RETRY, RECHECK).delay(entry.failures);
                Entry { due: Some(now + pause), failures: entry.failures.saturating_add(1) }
            }
        };
    }

    /// A node has come, gone or changed its role, so each image that needs copies is due.
    pub fn nodes_changed(&mut self, now: Instant) {
        self.0.values_mut().for_each(|entry| entry.due = entry.due.map(|_| now));
    }

    /// The time until the next image is due.
    pub fn pause(&self, now: Instant) -> Duration {
        self.0.values().filter_map(|entry| entry.due).min().map_or(RECHECK, |due| due.saturating_duration_since(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn due(schedule: &mut Schedule<String>, images: &[&str], now: Instant) -> Vec<String> {
        schedule.due(images.iter().map(ToString::to_string).collect(), now).into_iter().map(|(image, _)| image).collect()
    }

    #[test]
    fn copies_are_checked_again_when_nodes_change_and_images_of_registries_never() {
        let (mut schedule, now, images) = (Schedule::default(), Instant::now(), ["broken", "built", "pulled"]);
        assert_eq!(due(&mut schedule, &images, now), images);
        for (image, outcome) in images.into_iter().zip([Outcome::Failed, Outcome::Copied, Outcome::InRegistry]) {
            schedule.record(&image.to_owned(), outcome, now);
        }
        assert!(due(&mut schedule, &images, now).is_empty());
        assert_eq!(due(&mut schedule, &images, now + RECHECK * 9), ["built", "broken"]);
        schedule.nodes_changed(now);
        assert_eq!(due(&mut schedule, &images, now), ["built", "broken"]);
        assert!(due(&mut schedule, &[], now).is_empty());
        assert_eq!(schedule.pause(now), RECHECK);
    }

    #[test]
    fn the_pause_after_failures_doubles_up_to_a_limit() {
        let (mut schedule, now) = (Schedule::default(), Instant::now());
        due(&mut schedule, &["web"], now);
        let fail = |_| {
            schedule.record(&"web".to_owned(), Outcome::Failed, now);
            schedule.pause(now)
        };
        let pauses: Vec<Duration> = (0..50).map(fail).collect();
        assert_eq!((pauses[0], pauses[1], pauses[49]), (RETRY, RETRY * 2, RECHECK));
    }
}
