//! The peer `floor`: the least CPU that an encrypted overlay could use, which is that of the plain overlay plus that of the cipher.

use std::time::Duration;

use anyhow::ensure;
use nix::time::ClockId;
use rcon_aead::{Key, Message, NONCE, TAG};

use crate::bench::path::{Figure, Figures};

/// The peer's name in the rows.
pub const NAME: &str = "floor";

/// Bytes that are sealed of a full packet on an underlay with an MTU of 1,500: the frame inside VXLAN.
const PLAINTEXT_BYTES: usize = 1420;
/// Its TCP payload: the overlay's MTU of 1,370 less IPv4, TCP and the timestamp option.
const PAYLOAD_BYTES: usize = 1318;
/// Packets of one GSO send.
const BATCH: usize = 45;
/// Batches of one measurement; about 1 Gbit.
const BATCHES: usize = 2000;

/// From the figures of a TCP run on the plain overlay to those of the floor, which has a cost and nothing else.
pub fn of_plain(plain: &Figures) -> anyhow::Result<Figures> {
    let cipher = cipher_seconds_per_gbit()?;
    let cost = plain.get(&Figure::Cost).inspect(|cost| eprintln!("peer floor: plain {cost:.3} + cipher {cipher:.3} CPU s/Gbit"));
    Ok(cost.map(|cost| (Figure::Cost, cost + cipher)).into_iter().collect())
}

/// CPU seconds to seal and to open one Gbit of TCP payload in the cache, with ring as the tunnel does by default.
fn cipher_seconds_per_gbit() -> anyhow::Result<f64> {
    rcon_aead::set_wide(false);
    let key = Key::new(&[7; 32]);
    let mut buffer = vec![0; (PLAINTEXT_BYTES + TAG) * BATCH];
    let mut messages: Vec<_> =
        buffer.chunks_mut(PLAINTEXT_BYTES + TAG).map(|bytes| Message { nonce: [1; NONCE], bytes, authentic: false }).collect();
    let cpu_time = || ClockId::CLOCK_THREAD_CPUTIME_ID.now().map(Duration::from);
    let before = cpu_time()?;
    for _ in 0..BATCHES {
        key.seal(&mut messages);
        key.open(&mut messages);
    }
    let used = cpu_time()? - before;
    ensure!(messages.iter().all(|message| message.authentic), "the cipher did not open what it had sealed");
    Ok(used.as_secs_f64() * 1e9 / (BATCHES * BATCH * PAYLOAD_BYTES * 8) as f64)
}
