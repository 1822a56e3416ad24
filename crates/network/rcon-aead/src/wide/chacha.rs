//! ChaCha20 (RFC 8439 §2.3), sixteen blocks at a time: a register holds one word of the state of all sixteen.

use std::arch::x86_64::{
    _mm512_add_epi32, _mm512_cmpgt_epu32_mask, _mm512_mask_add_epi32, _mm512_mask_sub_epi32, _mm512_permutexvar_epi32, _mm512_rol_epi32,
    _mm512_set1_epi32, _mm512_setzero_si512, _mm512_shuffle_i32x4, _mm512_unpackhi_epi32, _mm512_unpackhi_epi64, _mm512_unpacklo_epi32,
    _mm512_unpacklo_epi64, _mm512_xor_si512,
};

use super::vector::{self, V};
use crate::{GROUP, Message};

/// Bytes of a block.
pub(super) const BLOCK: usize = 64;
/// Blocks of one go.
pub(super) const LANES: usize = 16;
/// "expand 32-byte k".
const CONSTANTS: [u32; 4] = [0x6170_7865, 0x3320_646e, 0x7962_2d32, 0x6b20_6574];

/// Which block of which message each lane computes.
pub(super) struct Jobs {
    /// The message's place in the group. Lanes behind the last message compute what nobody wants.
    message: V,
    /// The block's number (§2.3); 0 is the one with the key for Poly1305 (§2.6).
    number: V,
    /// Blocks of a text.
    blocks: u32,
}

impl Jobs {
    /// Block 0 of each message, then the first blocks of the texts.
    #[target_feature(enable = "avx512f")]
    pub(super) fn keys_first(count: usize, len: usize) -> Self {
        let (mut messages, mut numbers) = ([0; LANES], [0; LANES]);
        let (keys, texts) = messages.split_at_mut(count);
        keys.iter_mut().zip(0..).for_each(|(message, place)| *message = place);
        walk(0, blocks_of(len), texts, &mut numbers[count..]);
        Self { message: vector::from_u32(&messages), number: vector::from_u32(&numbers), blocks: blocks_of(len) }
    }

    /// The blocks of the texts from this one on, all texts counted through.
    #[target_feature(enable = "avx512f")]
    pub(super) fn from(first: usize, len: usize) -> Self {
        let (mut messages, mut numbers) = ([0; LANES], [0; LANES]);
        walk(first as u32, blocks_of(len), &mut messages, &mut numbers);
        Self { message: vector::from_u32(&messages), number: vector::from_u32(&numbers), blocks: blocks_of(len) }
    }

    /// The sixteen blocks after these.
    #[target_feature(enable = "avx512f")]
    pub(super) fn advance(&mut self) {
        let (blocks, lanes) = (self.blocks, LANES as u32);
        self.message = _mm512_add_epi32(self.message, all(lanes / blocks));
        self.number = _mm512_add_epi32(self.number, all(lanes % blocks));
        let over = _mm512_cmpgt_epu32_mask(self.number, all(blocks));
        self.message = _mm512_mask_add_epi32(self.message, over, self.message, all(1));
        self.number = _mm512_mask_sub_epi32(self.number, over, self.number, all(blocks));
    }
}

/// Blocks of a text of `len` bytes; of an empty one as if there were one, which nobody asks for.
fn blocks_of(len: usize) -> u32 {
    u32::try_from(len.div_ceil(BLOCK)).expect("RFC 8439 has no longer messages").max(1)
}

fn walk(first: u32, blocks: u32, messages: &mut [u32], numbers: &mut [u32]) {
    let (mut message, mut number) = (first / blocks, first % blocks + 1);
    for lane in messages.iter_mut().zip(numbers) {
        (*lane.0, *lane.1) = (message, number);
        (message, number) = if number == blocks { (message + 1, 1) } else { (message, number + 1) };
    }
}

/// The three words of each message's nonce.
#[target_feature(enable = "avx512f")]
pub(super) fn nonces(messages: &[Message<'_>]) -> [V; 3] {
    let mut words = [[0; LANES]; 3];
    for (place, message) in messages.iter().take(GROUP).enumerate() {
        for (word, bytes) in words.iter_mut().zip(message.nonce.as_chunks::<4>().0) {
            word[place] = u32::from_le_bytes(*bytes);
        }
    }
    [vector::from_u32(&words[0]), vector::from_u32(&words[1]), vector::from_u32(&words[2])]
}

/// Steps of a quarter round (§2.1) on several columns or diagonals side by side, so that none waits for another.
macro_rules! quarter_rounds {
    ($x:ident: $(($a:literal $b:literal $c:literal $d:literal))*) => {
        $($x[$a] = _mm512_add_epi32($x[$a], $x[$b]);)*
        $($x[$d] = _mm512_rol_epi32::<16>(_mm512_xor_si512($x[$d], $x[$a]));)*
        $($x[$c] = _mm512_add_epi32($x[$c], $x[$d]);)*
        $($x[$b] = _mm512_rol_epi32::<12>(_mm512_xor_si512($x[$b], $x[$c]));)*
        $($x[$a] = _mm512_add_epi32($x[$a], $x[$b]);)*
        $($x[$d] = _mm512_rol_epi32::<8>(_mm512_xor_si512($x[$d], $x[$a]));)*
        $($x[$c] = _mm512_add_epi32($x[$c], $x[$d]);)*
        $($x[$b] = _mm512_rol_epi32::<7>(_mm512_xor_si512($x[$b], $x[$c]));)*
    };
}

/// Computes the blocks that the lanes are for.
#[target_feature(enable = "avx512f")]
pub(super) fn blocks(key: &[u32; 8], nonces: &[V; 3], jobs: &Jobs, stream: &mut [[u8; BLOCK]; LANES]) {
    let mut input = [_mm512_setzero_si512(); 16];
    for (word, constant) in input.iter_mut().zip(CONSTANTS.iter().chain(key)) {
        *word = all(*constant);
    }
    input[12] = jobs.number;
    for (word, nonce) in input[13..].iter_mut().zip(nonces) {
        *word = _mm512_permutexvar_epi32(jobs.message, *nonce);
    }
    let mut x = input;
    for _ in 0..10 {
        quarter_rounds!(x: (0 4 8 12) (1 5 9 13) (2 6 10 14) (3 7 11 15));
        quarter_rounds!(x: (0 5 10 15) (1 6 11 12) (2 7 8 13) (3 4 9 14));
    }
    for (word, input) in x.iter_mut().zip(input) {
        *word = _mm512_add_epi32(*word, input);
    }
    for (block, bytes) in transposed(x).into_iter().zip(stream) {
        vector::store(block, bytes);
    }
}

/// From a register a word to a register a block.
#[target_feature(enable = "avx512f")]
#[inline]
fn transposed(x: [V; 16]) -> [V; 16] {
    let zero = _mm512_setzero_si512();
    // `quads[i][g]`: words 4g to 4g+3 of blocks i, i+4, i+8 and i+12.
    let mut quads = [[zero; 4]; 4];
    for g in 0..4 {
        let [a, b, c, d] = [x[4 * g], x[4 * g + 1], x[4 * g + 2], x[4 * g + 3]];
        let (low, high) = (_mm512_unpacklo_epi32(a, b), _mm512_unpackhi_epi32(a, b));
        let (low2, high2) = (_mm512_unpacklo_epi32(c, d), _mm512_unpackhi_epi32(c, d));
        quads[0][g] = _mm512_unpacklo_epi64(low, low2);
        quads[1][g] = _mm512_unpackhi_epi64(low, low2);
        quads[2][g] = _mm512_unpacklo_epi64(high, high2);
        quads[3][g] = _mm512_unpackhi_epi64(high, high2);
    }
    let mut blocks = [zero; 16];
    for (i, [a, b, c, d]) in quads.into_iter().enumerate() {
        let (first, first2) = (_mm512_shuffle_i32x4::<0x44>(a, b), _mm512_shuffle_i32x4::<0x44>(c, d));
        let (last, last2) = (_mm512_shuffle_i32x4::<0xee>(a, b), _mm512_shuffle_i32x4::<0xee>(c, d));
        // unpack works within quarters of a register: quarter q has block 4q + i.
        blocks[i] = _mm512_shuffle_i32x4::<0x88>(first, first2);
        blocks[4 + i] = _mm512_shuffle_i32x4::<0xdd>(first, first2);
        blocks[8 + i] = _mm512_shuffle_i32x4::<0x88>(last, last2);
        blocks[12 + i] = _mm512_shuffle_i32x4::<0xdd>(last, last2);
    }
    blocks
}

#[target_feature(enable = "avx512f")]
#[inline]
fn all(number: u32) -> V {
    _mm512_set1_epi32(number.cast_signed())
}
