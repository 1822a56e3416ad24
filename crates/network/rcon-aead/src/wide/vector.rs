//! Memory to registers and back: all that the wide code needs of pointers.

use std::arch::x86_64::{
    __m512i, _mm256_loadu_si256, _mm512_castsi256_si512, _mm512_inserti64x4, _mm512_loadu_si512, _mm512_storeu_si512, _mm512_xor_si512,
};

use super::chacha::BLOCK;

/// 512 bits.
pub(super) type V = __m512i;

/// Sixteen numbers.
#[target_feature(enable = "avx512f")]
#[inline]
pub(super) fn from_u32(numbers: &[u32; 16]) -> V {
    // SAFETY: 64 bytes that may be read; this load needs no alignment.
    unsafe { _mm512_loadu_si512(numbers.as_ptr().cast()) }
}

/// Eight numbers.
#[target_feature(enable = "avx512f")]
#[inline]
pub(super) fn from_u64(numbers: &[u64; 8]) -> V {
    // SAFETY: 64 bytes that may be read; this load needs no alignment.
    unsafe { _mm512_loadu_si512(numbers.as_ptr().cast()) }
}

/// The same eight numbers back.
#[target_feature(enable = "avx512f")]
#[inline]
pub(super) fn to_u64(vector: V) -> [u64; 8] {
    let mut numbers = [0; 8];
    // SAFETY: 64 bytes that may be written; this store needs no alignment.
    unsafe { _mm512_storeu_si512(numbers.as_mut_ptr().cast(), vector) };
    numbers
}

/// Two halves, the first one lower.
#[target_feature(enable = "avx512f")]
#[inline]
pub(super) fn from_halves(low: &[u8; 32], high: &[u8; 32]) -> V {
    // SAFETY: 32 bytes each that may be read; these loads need no alignment.
    let (low, high) = unsafe { (_mm256_loadu_si256(low.as_ptr().cast()), _mm256_loadu_si256(high.as_ptr().cast())) };
    _mm512_inserti64x4::<1>(_mm512_castsi256_si512(low), high)
}

/// Writes a vector's bytes.
#[target_feature(enable = "avx512f")]
#[inline]
pub(super) fn store(vector: V, bytes: &mut [u8; BLOCK]) {
    // SAFETY: 64 bytes that may be written; this store needs no alignment.
    unsafe { _mm512_storeu_si512(bytes.as_mut_ptr().cast(), vector) }
}

/// `text ^= key`.
#[target_feature(enable = "avx512f")]
#[inline]
pub(super) fn xor(text: &mut [u8; BLOCK], key: &[u8; BLOCK]) {
    // SAFETY: 64 bytes each that may be read; these loads need no alignment.
    let (a, b) = unsafe { (_mm512_loadu_si512(text.as_ptr().cast()), _mm512_loadu_si512(key.as_ptr().cast())) };
    store(_mm512_xor_si512(a, b), text);
}
