//! Poly1305 (RFC 8439 §2.5) of several texts at once, two lanes each: one takes the even blocks, one the odd ones, and their sums meet at
//! the end.
//!
//! Closures of these functions are compiled for the same processor as they are, which `array::map` is not: it would call them. So there are
//! loops where `map` would be shorter.
//!
//! Numbers modulo 2^130 - 5 are three limbs that count 2^0, 2^44 and 2^88. They may be a little too large between steps: IFMA multiplies
//! 52 bits, so there are some to spare. What is over 2^132 comes back 20 times at the bottom, as 2^130 is 5.

use std::arch::x86_64::{
    _mm512_add_epi64, _mm512_and_si512, _mm512_madd52hi_epu64, _mm512_madd52lo_epu64, _mm512_mask_blend_epi64, _mm512_or_si512,
    _mm512_set1_epi64, _mm512_setzero_si512, _mm512_shrdi_epi64, _mm512_slli_epi64, _mm512_srli_epi64, _mm512_unpackhi_epi64,
    _mm512_unpacklo_epi64,
};

use super::vector::{self, V};
use crate::GROUP;

const LIMB: u64 = (1 << 44) - 1;
const TOP_LIMB: u64 = (1 << 42) - 1;
/// The bit above a whole block: 2^128 in the top limb.
const ABOVE: u64 = 1 << 40;
/// The bits of a key's first half that count (§2.5).
const CLAMP: u128 = 0x0fff_fffc_0fff_fffc_0fff_fffc_0fff_ffff;
/// Texts of one register.
const TEXTS: usize = 4;
/// Two blocks: what one text gives a step.
const STEP: usize = 32;
/// Which text of its register each lane belongs to, as [`message`] lays them out, and which lanes take the later one of two blocks.
const TEXT_OF: [usize; 8] = [0, 2, 0, 2, 1, 3, 1, 3];
/// The first lane of each text; the other one is two lanes on.
const LANE_OF: [usize; TEXTS] = [0, 4, 1, 5];
const LATER: u8 = 0b1100_1100;

/// A number in each lane.
type Limbs = [V; 3];

/// A number to multiply by, with 20 times its upper limbs.
#[derive(Clone, Copy)]
struct Factor {
    limbs: Limbs,
    folded: [V; 2],
}

/// Products that are not added up yet: of each column the lower 52 bits, and what is above.
#[derive(Clone, Copy)]
struct Columns {
    low: Limbs,
    high: Limbs,
}

/// The tags of texts of one length, each with its one-time key, in as many registers as it takes. `lengths` is the last block (§2.8).
#[target_feature(enable = "avx512f,avx512ifma,avx512vbmi2")]
pub(super) fn tags<const REGISTERS: usize>(keys: &[[u8; 32]; GROUP], texts: &[&[u8]; GROUP], lengths: u128) -> [u128; GROUP] {
    let len = texts[0].len();
    let blocks = len.div_ceil(16);
    let zero = [_mm512_setzero_si512(); 3];
    let mut square = [Factor { limbs: zero, folded: [zero[0]; 2] }; REGISTERS];
    let (mut fourth, mut last) = (square, square);
    for register in 0..REGISTERS {
        let key = key_limbs(&keys[register * TEXTS..]);
        let squared = multiply(&key, &factor(key));
        square[register] = factor(squared);
        fourth[register] = factor(multiply(&squared, &square[register]));
        // The later of two blocks is multiplied once less.
        let mut power = squared;
        for (limb, once) in power.iter_mut().zip(key) {
            *limb = _mm512_mask_blend_epi64(LATER, *limb, once);
        }
        last[register] = factor(power);
    }
    let mut sum = [zero; REGISTERS];
    // With the lengths the number of blocks must be even: else the first one is a step of its own.
    let alone = if blocks > 0 && blocks.is_multiple_of(2) { 16 } else { 0 };
    if alone > 0 {
        let mut first = [[0; STEP]; GROUP];
        for (blocks, text) in first.iter_mut().zip(texts) {
            blocks[16..].copy_from_slice(&text[..16]);
        }
        for (register, sum) in sum.iter_mut().enumerate() {
            *sum = message(register, |text| &first[text], above(LATER));
        }
    }
    let steps = blocks.saturating_sub(1) / 2;
    let mut middle: [&[[u8; STEP]]; GROUP] = [&[]; GROUP];
    for (middle, text) in middle.iter_mut().zip(texts) {
        *middle = &text[alone..].as_chunks().0[..steps];
    }
    let whole = above(0xff);
    let mut step = steps % 2;
    if step == 1 {
        for register in 0..REGISTERS {
            let columns = Columns { low: message(register, |text| &middle[text][0], whole), high: zero };
            sum[register] = reduce(add_product(columns, &sum[register], &square[register]));
        }
    }
    while step < steps {
        for register in 0..REGISTERS {
            let one = message(register, |text| &middle[text][step], whole);
            let two = message(register, |text| &middle[text][step + 1], whole);
            let columns = add_product(Columns { low: two, high: zero }, &one, &square[register]);
            sum[register] = reduce(add_product(columns, &sum[register], &fourth[register]));
        }
        step += 2;
    }
    let mut end = [[0; STEP]; GROUP];
    for (end, text) in end.iter_mut().zip(texts) {
        let rest = &text[alone + steps * STEP..];
        end[..rest.len()].copy_from_slice(rest);
        end[16..].copy_from_slice(&lengths.to_le_bytes());
    }
    let mut tags = [0; GROUP];
    for register in 0..REGISTERS {
        let bits = above(if blocks == 0 { LATER } else { 0xff });
        let columns = Columns { low: message(register, |text| &end[text], bits), high: zero };
        let sum = reduce(add_product(columns, &sum[register], &square[register]));
        let [a, b, c] = multiply(&sum, &last[register]);
        let (a, b, c) = (vector::to_u64(a), vector::to_u64(b), vector::to_u64(c));
        for (place, lane) in LANE_OF.into_iter().enumerate() {
            let (_, pad) = halves(&keys[register * TEXTS + place]);
            let limbs = [a[lane] + a[lane + 2], b[lane] + b[lane + 2], c[lane] + c[lane + 2]];
            tags[register * TEXTS + place] = finish(limbs).wrapping_add(pad);
        }
    }
    tags
}

/// The bit above a block, in these lanes.
#[target_feature(enable = "avx512f")]
fn above(lanes: u8) -> V {
    _mm512_mask_blend_epi64(lanes, _mm512_setzero_si512(), every(ABOVE))
}

/// Two blocks each of the four texts of a register, cut into limbs. Who is where: [`TEXT_OF`].
#[target_feature(enable = "avx512f,avx512vbmi2")]
#[inline]
fn message<'a>(register: usize, of: impl Fn(usize) -> &'a [u8; STEP], above: V) -> Limbs {
    let at = register * TEXTS;
    let (first, second) = (vector::from_halves(of(at), of(at + 1)), vector::from_halves(of(at + 2), of(at + 3)));
    split(_mm512_unpacklo_epi64(first, second), _mm512_unpackhi_epi64(first, second), above)
}

/// 128 bits and the one above.
#[target_feature(enable = "avx512f,avx512vbmi2")]
#[inline]
fn split(low: V, high: V, above: V) -> Limbs {
    let middle = _mm512_and_si512(_mm512_shrdi_epi64::<44>(low, high), every(LIMB));
    [_mm512_and_si512(low, every(LIMB)), middle, _mm512_or_si512(_mm512_srli_epi64::<24>(high), above)]
}

/// The multipliers of four texts, in the lanes of these.
#[target_feature(enable = "avx512f,avx512vbmi2")]
fn key_limbs(keys: &[[u8; 32]]) -> Limbs {
    let (mut low, mut high) = ([0; 8], [0; 8]);
    for (lane, text) in TEXT_OF.into_iter().enumerate() {
        let r = halves(&keys[text]).0 & CLAMP;
        (low[lane], high[lane]) = (r as u64, (r >> 64) as u64);
    }
    split(vector::from_u64(&low), vector::from_u64(&high), _mm512_setzero_si512())
}

/// The multiplier, not clamped yet, and what is added at the end.
fn halves(key: &[u8; 32]) -> (u128, u128) {
    let [low, high] = key.as_chunks().0 else { unreachable!("32 bytes are twice 16") };
    (u128::from_le_bytes(*low), u128::from_le_bytes(*high))
}

#[target_feature(enable = "avx512f")]
#[inline]
fn factor(limbs: Limbs) -> Factor {
    // 20 = 16 + 4; limbs are below 2^45, so this is below 2^50.
    let twenty = |limb: V| _mm512_add_epi64(_mm512_slli_epi64::<4>(limb), _mm512_slli_epi64::<2>(limb));
    Factor { limbs, folded: [twenty(limbs[1]), twenty(limbs[2])] }
}

#[target_feature(enable = "avx512f,avx512ifma")]
fn multiply(a: &Limbs, b: &Factor) -> Limbs {
    let zero = [_mm512_setzero_si512(); 3];
    reduce(add_product(Columns { low: zero, high: zero }, a, b))
}

/// The columns and `a * b`. Two products and a message may be added up before [`reduce`].
#[target_feature(enable = "avx512f,avx512ifma")]
#[inline]
fn add_product(columns: Columns, a: &Limbs, b: &Factor) -> Columns {
    let Columns { mut low, mut high } = columns;
    let ([b0, b1, b2], [b1_folded, b2_folded]) = (b.limbs, b.folded);
    for (limb, row) in [(a[0], [b0, b1, b2]), (a[1], [b2_folded, b0, b1]), (a[2], [b1_folded, b2_folded, b0])] {
        for column in 0..3 {
            low[column] = _mm512_madd52lo_epu64(low[column], limb, row[column]);
            high[column] = _mm512_madd52hi_epu64(high[column], limb, row[column]);
        }
    }
    Columns { low, high }
}

/// Adds the columns up and carries. Limbs are below 2^44 + 2^17, 2^44 and 2^42 afterwards.
///
/// Bounds: six products have low parts below 2^55 and high parts below 2^45; these count 2^8 of the next column.
#[target_feature(enable = "avx512f")]
#[inline]
fn reduce(columns: Columns) -> Limbs {
    let Columns { low, high } = columns;
    // What is above the last column counts 2^8 * 20 = 2^12 + 2^10.
    let over = _mm512_add_epi64(_mm512_slli_epi64::<12>(high[2]), _mm512_slli_epi64::<10>(high[2]));
    let a = _mm512_add_epi64(low[0], over);
    let b = _mm512_add_epi64(low[1], _mm512_slli_epi64::<8>(high[0]));
    let c = _mm512_add_epi64(low[2], _mm512_slli_epi64::<8>(high[1]));
    let b = _mm512_add_epi64(b, _mm512_srli_epi64::<44>(a));
    let c = _mm512_add_epi64(c, _mm512_srli_epi64::<44>(b));
    let top = _mm512_srli_epi64::<42>(c);
    let five = _mm512_add_epi64(top, _mm512_slli_epi64::<2>(top));
    let a = _mm512_add_epi64(_mm512_and_si512(a, every(LIMB)), five);
    [a, _mm512_and_si512(b, every(LIMB)), _mm512_and_si512(c, every(TOP_LIMB))]
}

/// The remainder modulo 2^130 - 5 of limbs below 2^46, without the bits from 2^128 on (§2.5).
fn finish([mut a, mut b, mut c]: [u64; 3]) -> u128 {
    // The second round has at most one to carry.
    for _ in 0..2 {
        b += a >> 44;
        a &= LIMB;
        c += b >> 44;
        b &= LIMB;
        a += 5 * (c >> 42);
        c &= TOP_LIMB;
    }
    // 5 more are 2^130 or above exactly where the modulus is to be taken away.
    let a5 = a + 5;
    let b5 = b + (a5 >> 44);
    let c5 = c + (b5 >> 44);
    let less = (c5 >> 42).wrapping_neg();
    let choose = |without: u64, with: u64, limb: u64| u128::from((without & !less) | (with & limb & less));
    choose(a, a5, LIMB) | choose(b, b5, LIMB) << 44 | choose(c, c5, TOP_LIMB) << 88
}

#[target_feature(enable = "avx512f")]
#[inline]
fn every(number: u64) -> V {
    _mm512_set1_epi64(number.cast_signed())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remainder_is_right_around_the_modulus() {
        assert_eq!(finish([LIMB - 5, LIMB, TOP_LIMB]), u128::MAX - 5, "the largest remainder, 2^130 - 6");
        assert_eq!(finish([LIMB - 4, LIMB, TOP_LIMB]), 0, "the modulus");
        assert_eq!(finish([LIMB, LIMB, TOP_LIMB]), 4);
        assert_eq!(finish([0, 0, TOP_LIMB + 1]), 5, "2^130");
        assert_eq!(finish([LIMB, LIMB, 2 * TOP_LIMB + 1]), 9, "2^131 - 1");
    }
}
