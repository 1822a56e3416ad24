//! Whatever the lengths, the nonces and the company: the same bytes as from ring, which also opens them.

use rcon_aead::{GROUP, Key, Message, TAG};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};

/// Messages of the run that `--ignored` asks for.
const MANY: u64 = 100_000_000;

/// Numbers that look random and come again with the same seed (splitmix64).
struct Numbers(u64);

impl Numbers {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ mixed >> 31
    }

    fn below(&mut self, end: usize) -> usize {
        (self.next() % end as u64) as usize
    }

    fn fill(&mut self, bytes: &mut [u8]) {
        // Long runs of ones are where carries go wrong.
        let ones = self.next().is_multiple_of(8);
        for chunk in bytes.chunks_mut(8) {
            let word = if ones { u64::MAX } else { self.next() };
            chunk.copy_from_slice(&word.to_le_bytes()[..chunk.len()]);
        }
    }
}

/// Seals and opens one batch; gives how many messages it had.
fn one_batch(numbers: &mut Numbers, most: usize, original: &mut [u8], work: &mut [u8]) -> u64 {
    let mut bytes = [0; 32];
    numbers.fill(&mut bytes);
    let key = Key::new(&bytes);
    let ring = LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, &bytes).unwrap());
    let (count, same) = (1 + numbers.below(2 * GROUP + 3), !numbers.next().is_multiple_of(4));
    let mut len = numbers.below(most + 1);
    let mut ends = Vec::with_capacity(count);
    for _ in 0..count {
        len = if same { len } else { numbers.below(most + 1) };
        ends.push(ends.last().copied().unwrap_or(0) + len + TAG);
    }
    let end = ends[count - 1];
    let (original, work) = (&mut original[..end], &mut work[..end]);
    numbers.fill(original);
    work.copy_from_slice(original);
    let nonces: Vec<[u8; 12]> = (0..count)
        .map(|_| {
            let mut nonce = [0; 12];
            numbers.fill(&mut nonce);
            nonce
        })
        .collect();
    key.seal(&mut messages(work, &ends, &nonces));
    let mut begin = 0;
    for (end, nonce) in ends.iter().zip(&nonces) {
        let (text, tag) = original[begin..*end].split_at_mut(end - begin - TAG);
        let right = ring.seal_in_place_separate_tag(Nonce::assume_unique_for_key(*nonce), Aad::empty(), text).unwrap();
        tag.copy_from_slice(right.as_ref());
        assert!(original[begin..*end] == work[begin..*end], "sealed: {} bytes, {count} messages, key {bytes:x?}", end - begin - TAG);
        begin = *end;
    }
    // One bit in some of them.
    let mut forged = vec![false; count];
    let mut begin = 0;
    for (forged, end) in forged.iter_mut().zip(&ends) {
        if numbers.next().is_multiple_of(4) {
            *forged = true;
            work[begin + numbers.below(end - begin)] ^= 1 << numbers.below(8);
        }
        begin = *end;
    }
    let mut opened = messages(work, &ends, &nonces);
    key.open(&mut opened);
    let mut begin = 0;
    for ((message, forged), (end, nonce)) in opened.iter().zip(&forged).zip(ends.iter().zip(&nonces)) {
        assert_eq!(message.authentic, !forged);
        if !forged {
            let right = ring.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), &mut original[begin..*end]).unwrap();
            assert!(*right == message.bytes[..end - begin - TAG], "opened: {} bytes, {count} messages", right.len());
        }
        begin = *end;
    }
    count as u64
}

fn messages<'a>(mut bytes: &'a mut [u8], ends: &[usize], nonces: &[[u8; 12]]) -> Vec<Message<'a>> {
    let mut begin = 0;
    let mut messages = Vec::new();
    for (end, nonce) in ends.iter().zip(nonces) {
        let (message, rest) = std::mem::take(&mut bytes).split_at_mut(end - begin);
        messages.push(Message { nonce: *nonce, bytes: message, authentic: false });
        (bytes, begin) = (rest, *end);
    }
    messages
}

fn run(seed: u64, least: u64, most: usize) {
    let mut numbers = Numbers(seed);
    let room = (2 * GROUP + 3) * (most + TAG);
    let (mut original, mut work) = (vec![0; room], vec![0; room]);
    let mut done = 0;
    while done < least {
        done += one_batch(&mut numbers, most, &mut original, &mut work);
    }
}

/// Whether there is anything but ring to hold against ring.
fn is_wide() -> bool {
    let is_wide = Key::new(&[0; 32]).is_wide();
    if !is_wide {
        eprintln!("SKIPPED: the batch cipher: this processor has no AVX-512 with IFMA");
    }
    is_wide
}

#[test]
fn what_is_sealed_together_is_what_ring_seals_alone() {
    #[cfg(target_arch = "x86_64")]
    assert_eq!(is_wide(), std::is_x86_feature_detected!("avx512ifma") && std::is_x86_feature_detected!("avx512vbmi2"));
    run(1, 20_000, 100);
    run(2, 30_000, 1600);
    run(3, 500, 66_000);
}

#[test]
#[ignore = "a hundred million messages take a processor for about ten minutes"]
fn a_hundred_million_messages_are_what_ring_makes_of_them() {
    const ROUNDS: u64 = 20;
    if !is_wide() {
        return;
    }
    let threads = std::thread::available_parallelism().map_or(1, usize::from) as u64;
    let seed = u64::from(std::process::id());
    eprintln!("seed {seed}, {threads} threads");
    std::thread::scope(|scope| {
        for thread in 0..threads {
            scope.spawn(move || {
                for round in 0..ROUNDS {
                    // Half of them short, since these have more ways to end.
                    run(seed + (thread << 32) + (round << 48), MANY / threads / ROUNDS, if round % 2 == 0 { 200 } else { 1500 });
                    eprintln!("thread {thread}: {} of {ROUNDS}", round + 1);
                }
            });
        }
    });
}
