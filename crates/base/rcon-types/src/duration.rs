//! Durations as Go writes them, such as `1m30s`.

/// The default time between a container's stop signal and SIGKILL, as in Docker.
pub const DEFAULT_STOP_TIMEOUT_S: u32 = 10;

/// Go's durations: numbers with `h`, `m`, `s` or `ms`, one after the other; in ms.
pub fn duration_ms(text: &str) -> Option<u64> {
    let mut rest = text;
    let mut total: u64 = 0;
    while !rest.is_empty() {
        let number = rest.find(|c: char| !c.is_ascii_digit() && c != '.')?;
        let unit_end = rest[number..].find(|c: char| c.is_ascii_digit()).map_or(rest.len(), |end| number + end);
        let unit = match &rest[number..unit_end] {
            "h" => 3_600_000.0,
            "m" => 60_000.0,
            "s" => 1000.0,
            "ms" => 1.0,
            "us" | "µs" => 0.001,
            "ns" => 0.000_001,
            _ => return None,
        };
        let value = rest[..number].parse::<f64>().ok()? * unit;
        total = total.checked_add(value.round() as u64)?;
        rest = &rest[unit_end..];
    }
    (!text.is_empty()).then_some(total)
}
