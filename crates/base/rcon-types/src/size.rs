//! Sizes as people write and read them.

use std::{fmt, str::FromStr};

/// A number of bytes. Written with a unit of 1024 and its powers, as Docker's flags take it: `512m`, `1.5 GiB`, `64kb`, `4096`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
#[serde(transparent)]
pub struct ByteSize(pub u64);

/// A text that is no size.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ParseByteSizeError {
    text: String,
}

impl fmt::Display for ParseByteSizeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}` is not a size such as 4096, 512m or 1.5g", self.text)
    }
}

impl std::error::Error for ParseByteSizeError {}

/// The letters of units; each is 1024 times the one before, the first is 1024 bytes.
const UNITS: [char; 5] = ['k', 'm', 'g', 't', 'p'];

impl FromStr for ByteSize {
    type Err = ParseByteSizeError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        parse(text).map(Self).ok_or_else(|| ParseByteSizeError { text: text.to_owned() })
    }
}

fn parse(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()));
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if whole.is_empty() || fraction.contains('.') {
        return None;
    }
    let factor = factor(unit.strip_prefix(' ').unwrap_or(unit))?;
    // Six digits are enough: a millionth of a gigabyte is a kilobyte.
    let fraction: String = fraction.chars().chain("000000".chars()).take(6).collect();
    let millionths = whole.parse::<u64>().ok().map(u128::from)? * 1_000_000 + fraction.parse::<u128>().ok()?;
    u64::try_from(millionths * factor / 1_000_000).ok()
}

/// Of `""`, `b`, `k`, `kb` or `kib`, in any case.
fn factor(unit: &str) -> Option<u128> {
    let unit = unit.to_ascii_lowercase();
    let mut letters = unit.chars();
    let first = match letters.next() {
        None => return Some(1),
        Some('b') if unit.len() == 1 => return Some(1),
        Some(first) => first,
    };
    let power = UNITS.iter().position(|letter| *letter == first)? + 1;
    matches!(letters.as_str(), "" | "b" | "ib").then_some(1 << (10 * power))
}

/// Four digits and a unit of 1024, as Docker's tables have it: `1.5GiB`, `0B`.
impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&scaled(self.0, 1024, &["B", "KiB", "MiB", "GiB", "TiB", "PiB"], 4))
    }
}

impl ByteSize {
    /// Three digits and a unit of 1000, as Docker has it for traffic: `1.25kB`.
    #[must_use]
    pub fn decimal(self) -> String {
        scaled(self.0, 1000, &["B", "kB", "MB", "GB", "TB", "PB"], 3)
    }
}

/// The number in the largest unit it has one of, with so many significant digits and no zeros at the end.
fn scaled(bytes: u64, base: u64, units: &[&str], digits: u32) -> String {
    let mut unit = 0;
    let mut divisor = 1_u128;
    while unit + 1 < units.len() && u128::from(bytes) >= divisor * u128::from(base) {
        divisor *= u128::from(base);
        unit += 1;
    }
    let before = (u128::from(bytes) / divisor).checked_ilog10().unwrap_or(0) + 1;
    let behind = digits.saturating_sub(before);
    let steps = 10_u128.pow(behind);
    let rounded = (u128::from(bytes) * steps + divisor / 2) / divisor;
    let (whole, rest) = (rounded / steps, rounded % steps);
    let fraction = format!("{rest:0width$}", width = behind as usize);
    let fraction = fraction.trim_end_matches('0');
    let point = if fraction.is_empty() { "" } else { "." };
    format!("{whole}{point}{fraction}{}", units[unit])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_understood_as_docker_does() {
        for (text, bytes) in [
            ("0", 0),
            ("4096", 4096),
            ("32b", 32),
            ("32k", 32 << 10),
            ("32KB", 32 << 10),
            ("32 KiB", 32 << 10),
            ("512m", 512 << 20),
            ("1.5g", 3 << 29),
            ("0.5 GiB", 1 << 29),
            ("2T", 2 << 40),
            ("1p", 1 << 50),
        ] {
            assert_eq!(text.parse(), Ok(ByteSize(bytes)), "{text}");
        }
        for text in ["", "m", ".5g", "-1", "1x", "1kx", "1bb", "1kbb", "1  k", "1.2.3k", "99999999999p", "1e3"] {
            assert!(text.parse::<ByteSize>().is_err(), "{text}");
        }
    }

    #[test]
    fn sizes_are_shown_as_docker_does() {
        for (bytes, binary, decimal) in [
            (0, "0B", "0B"),
            (999, "999B", "999B"),
            (1024, "1KiB", "1.02kB"),
            (1536, "1.5KiB", "1.54kB"),
            (67_108_864, "64MiB", "67.1MB"),
            (25_769_803_776, "24GiB", "25.8GB"),
            (1_234_567_890, "1.15GiB", "1.23GB"),
            (12_345_678, "11.77MiB", "12.3MB"),
        ] {
            assert_eq!((ByteSize(bytes).to_string().as_str(), ByteSize(bytes).decimal().as_str()), (binary, decimal));
        }
    }
}
