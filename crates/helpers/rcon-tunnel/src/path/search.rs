//! What a path carries, found out by asking (as RFC 8899 has it), since routers that say nothing swallow what is too large for them. Pure.
//!
//! A question as large as any packet of the networks goes together with a small one. Where the small one is answered and the large one is
//! not, three times in a row, sizes in between are tried, many at once. Nothing is concluded from silence alone: the peer may be away, or of
//! a build that answers nobody.

use std::time::{Duration, Instant};

/// Answers come within this time, or not at all.
const PATIENCE: Duration = Duration::from_millis(500);
/// Large packets that must be lost in a row while small ones arrive.
const LOSSES: u32 = 3;
/// How long a path is believed to be as it was found, while something is sent.
const BELIEVED: Duration = Duration::from_secs(60);
/// The same of a narrow one: it is mended, or the way leads elsewhere now.
const HOPED: Duration = Duration::from_secs(10);
/// The same where what was sent has had no answer.
const DOUBTED: Duration = Duration::from_secs(1);
/// The small question, in bytes of its packet.
const SMALL: u32 = 100;
/// No path carries less than this (RFC 791 §3.2 has 576 for the whole packet, of which the tunnel takes 60).
const LEAST: u32 = 516;
/// Sizes that are tried at once.
const STEPS: u32 = 12;

/// Where the search for one peer stands.
#[derive(Debug, Clone, Default)]
pub(crate) struct Search {
    phase: Phase,
    /// When the latest questions went out.
    asked: Option<Instant>,
    /// The largest packet that was answered since.
    largest: u32,
    /// When the latest search ended.
    settled: Option<Instant>,
    /// Whether it found less than was wanted.
    is_narrow: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Idle,
    /// Waiting for a small and a large answer, after so many large ones were lost.
    Asked { lost: u32 },
    /// The limit lies between these.
    Between { low: u32, high: u32 },
}

/// What the networks had to do with the peer since the last look.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Talk {
    /// Something was sent.
    pub(crate) sent: bool,
    /// Something was sent, and nothing has come since.
    pub(crate) unanswered: bool,
}

/// What is to be done now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step {
    /// Nothing.
    Wait,
    /// Send questions of these sizes.
    Ask(Vec<u32>),
    /// The path carries packets of this size, and `wanted` is more.
    Narrow(u32),
    /// The path carries all that is wanted.
    Wide,
}

impl Search {
    /// Lets time pass. `wanted`: the largest packet that the networks send through the tunnel.
    pub(crate) fn step(&mut self, now: Instant, wanted: u32, talk: Talk) -> Step {
        let is_over = |since: Option<Instant>, time: Duration| since.is_none_or(|since| now.duration_since(since) >= time);
        match self.phase {
            Phase::Idle => {
                let rest = match (talk.unanswered, self.is_narrow) {
                    (true, _) => DOUBTED,
                    (false, true) => HOPED,
                    (false, false) => BELIEVED,
                };
                if !(talk.sent || talk.unanswered) || !is_over(self.settled, rest) {
                    return Step::Wait;
                }
                self.ask(now, Phase::Asked { lost: 0 }, vec![SMALL, wanted])
            }
            _ if self.largest >= wanted => self.settle(now, Step::Wide),
            _ if !is_over(self.asked, PATIENCE) => Step::Wait,
            _ if self.largest == 0 => self.settle(now, Step::Wait),
            Phase::Asked { lost } if lost + 1 < LOSSES => self.ask(now, Phase::Asked { lost: lost + 1 }, vec![SMALL, wanted]),
            Phase::Asked { .. } => self.narrow(now, LEAST.min(wanted), wanted),
            Phase::Between { low, high } => {
                let step = stride(low, high);
                let low = self.largest.max(low);
                if step <= 1 { self.settle(now, Step::Narrow(low)) } else { self.narrow(now, low, (low + step).min(wanted)) }
            }
        }
    }

    /// A question of this size was answered.
    pub(crate) fn answered(&mut self, size: u32) {
        self.largest = self.largest.max(size);
    }

    fn ask(&mut self, now: Instant, phase: Phase, sizes: Vec<u32>) -> Step {
        *self = Self { phase, asked: Some(now), largest: 0, ..*self };
        Step::Ask(sizes)
    }

    fn narrow(&mut self, now: Instant, low: u32, high: u32) -> Step {
        let between = (low..=high).step_by(stride(low, high) as usize).skip(1);
        let sizes = [SMALL].into_iter().chain(between).chain([high]);
        self.ask(now, Phase::Between { low, high }, sizes.collect())
    }

    fn settle(&mut self, now: Instant, step: Step) -> Step {
        let is_narrow = matches!(step, Step::Narrow(_)) || self.is_narrow && step == Step::Wait;
        *self = Self { settled: Some(now), is_narrow, ..Self::default() };
        step
    }
}

/// The distance between the sizes that are tried.
fn stride(low: u32, high: u32) -> u32 {
    (high - low).div_ceil(STEPS).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const WANTED: u32 = 1420;
    const TALKS: Talk = Talk { sent: true, unanswered: false };

    /// A path that carries so much and answers small questions or none; gives the outcome, and after how long.
    fn run(search: &mut Search, now: &mut Instant, carries: u32) -> (Step, Duration) {
        let begin = *now;
        for _ in 0..100 {
            match search.step(*now, WANTED, TALKS) {
                Step::Ask(sizes) => {
                    assert!(sizes.len() <= STEPS as usize + 2 && sizes.iter().all(|size| *size <= WANTED), "{sizes:?}");
                    sizes.into_iter().filter(|size| *size <= carries).for_each(|size| search.answered(size));
                }
                Step::Wait if search.phase == Phase::Idle => return (Step::Wait, now.duration_since(begin)),
                Step::Wait => {}
                outcome => return (outcome, now.duration_since(begin)),
            }
            *now += Duration::from_millis(100);
        }
        panic!("no end: {search:?}");
    }

    #[test]
    fn the_largest_packet_that_a_path_carries_is_found_to_the_byte() {
        for carries in (LEAST..WANTED).step_by(7).chain([LEAST, WANTED - 1]) {
            let (outcome, time) = run(&mut Search::default(), &mut Instant::now(), carries);
            assert_eq!(outcome, Step::Narrow(carries));
            assert!(time < Duration::from_secs(5), "{time:?}");
        }
    }

    #[test]
    fn a_sound_path_is_asked_once_a_minute_and_a_silent_peer_says_nothing() {
        let (mut search, mut now) = (Search::default(), Instant::now());
        assert_eq!(run(&mut search, &mut now, WANTED).0, Step::Wide);
        assert_eq!(search.step(now + Duration::from_secs(50), WANTED, TALKS), Step::Wait);
        let doubts = Talk { sent: true, unanswered: true };
        assert_eq!(search.clone().step(now + Duration::from_secs(2), WANTED, doubts), Step::Ask(vec![SMALL, WANTED]));
        now += Duration::from_secs(61);
        assert_eq!(search.clone().step(now, WANTED, Talk::default()), Step::Wait, "nobody needs to know");
        assert_eq!(run(&mut search, &mut now, 0).0, Step::Wait);
    }

    #[test]
    fn a_path_that_is_mended_carries_everything_again_soon() {
        let (mut search, mut now) = (Search::default(), Instant::now());
        assert_eq!(run(&mut search, &mut now, 1200).0, Step::Narrow(1200));
        now += HOPED;
        assert_eq!(run(&mut search, &mut now, 0).0, Step::Wait, "who says nothing says nothing of the path");
        now += HOPED;
        assert_eq!(run(&mut search, &mut now, WANTED).0, Step::Wide);
        now += HOPED;
        assert_eq!(search.step(now, WANTED, TALKS), Step::Wait, "it is believed as any other");
    }

    #[test]
    fn a_lost_packet_is_no_narrow_path() {
        let (mut search, now) = (Search::default(), Instant::now());
        assert_eq!(search.step(now, WANTED, TALKS), Step::Ask(vec![SMALL, WANTED]));
        search.answered(SMALL);
        let now = now + PATIENCE;
        assert_eq!(search.step(now, WANTED, TALKS), Step::Ask(vec![SMALL, WANTED]));
        search.answered(WANTED);
        assert_eq!(search.step(now, WANTED, TALKS), Step::Wide);
    }
}
