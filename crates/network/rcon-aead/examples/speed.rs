//! How long a message takes: alone with ring, and in a group. `speed [SECONDS]` for each length.

use std::time::{Duration, Instant};

use rcon_aead::{Key, Message, TAG, set_wide};

const LENGTHS: [usize; 5] = [64, 128, 512, 1424, 8960];
const COUNTS: [usize; 4] = [1, 2, 8, 45];

fn main() {
    let seconds = std::env::args().nth(1).and_then(|text| text.parse().ok()).unwrap_or(0.2);
    let wide = Key::new(&[7; 32]);
    set_wide(false);
    let ring = Key::new(&[7; 32]);
    println!("wide: {}; nanoseconds a message", wide.is_wide());
    println!("{:>6} {:>5} {:>11} {:>11} {:>11} {:>11}", "bytes", "count", "ring seals", "opens", "wide seals", "opens");
    for len in LENGTHS {
        for count in COUNTS {
            let times = [&ring, &wide].map(|key| [false, true].map(|open| time(key, len, count, open, Duration::from_secs_f64(seconds))));
            let [[a, b], [c, d]] = times;
            println!("{len:>6} {count:>5} {a:>11.0} {b:>11.0} {c:>11.0} {d:>11.0}");
        }
    }
}

/// The quickest round of all, since what disturbs one only ever makes it longer.
fn time(key: &Key, len: usize, count: usize, open: bool, least: Duration) -> f64 {
    let mut bytes = vec![0; (len + TAG) * count];
    let (begin, mut best) = (Instant::now(), Duration::MAX);
    while begin.elapsed() < least {
        let mut messages: Vec<_> = bytes.chunks_mut(len + TAG).map(|bytes| Message { nonce: [1; 12], bytes, authentic: false }).collect();
        if open {
            key.seal(&mut messages);
        }
        let begin = Instant::now();
        if open {
            key.open(&mut messages)
        } else {
            key.seal(&mut messages)
        }
        best = best.min(begin.elapsed());
    }
    best.as_nanos() as f64 / count as f64
}
