//! Writes metrics in Prometheus' text format, version 0.0.4.

use std::fmt::{Display, Write};

/// Appends the metric `rcon_NAME` to a page. Each sample is what follows the name, such as [`labels`] or `_sum`, and a value.
pub fn metric(page: &mut String, kind: &str, name: &str, help: &str, samples: impl IntoIterator<Item = (impl Display, impl Display)>) {
    // Writing to a String cannot fail.
    let _ = writeln!(page, "# HELP rcon_{name} {help}\n# TYPE rcon_{name} {kind}");
    for (suffix, value) in samples {
        let _ = writeln!(page, "rcon_{name}{suffix} {value}");
    }
}

/// `{name="value",…}`, with the values escaped.
#[must_use]
pub fn labels(labels: &[(&str, &str)]) -> String {
    let escaped = |value: &str| value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
    let each: Vec<String> = labels.iter().map(|(name, value)| format!("{name}=\"{}\"", escaped(value))).collect();
    format!("{{{}}}", each.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_metric_has_its_help_its_type_and_escaped_labels() {
        let mut page = String::new();
        metric(&mut page, "gauge", "up", "Help.", [(labels(&[("a", "1"), ("b", "\\\"\n")]), 2)]);
        let lines: Vec<&str> = page.lines().collect();
        assert_eq!(lines, ["# HELP rcon_up Help.", "# TYPE rcon_up gauge", r#"rcon_up{a="1",b="\\\"\n"} 2"#]);
    }
}
