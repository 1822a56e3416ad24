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

/// A duration as Go prints it: `500ms`, `1.5s`, `1m30s`, `2h0m0s`.
#[must_use]
pub fn duration_text(ms: u64) -> String {
    let seconds = (ms % 60_000) as f64 / 1000.0;
    match (ms / 3_600_000, ms / 60_000 % 60) {
        _ if (1..1000).contains(&ms) => format!("{ms}ms"),
        (0, 0) => format!("{seconds}s"),
        (0, minutes) => format!("{minutes}m{seconds}s"),
        (hours, minutes) => format!("{hours}h{minutes}m{seconds}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_printed_as_in_go() {
        assert_eq!([0, 500, 1500, 90_000, 7_200_000].map(duration_text), ["0s", "500ms", "1.5s", "1m30s", "2h0m0s"]);
    }
}
