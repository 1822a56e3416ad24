//! How an image wants its containers' health probed: Docker's extension of the image specification ("HEALTHCHECK").

use serde::{Deserialize, Serialize};

/// A health check of an image. What is 0 is left to whoever runs the container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageHealth {
    /// The program that probes, with its arguments.
    pub command: Vec<String>,
    /// Between probes, ms.
    pub interval_ms: u64,
    /// The longest that a probe may take, ms.
    pub timeout_ms: u64,
    /// How long after its start failures do not count, ms.
    pub start_period_ms: u64,
    /// Between probes meanwhile, ms.
    pub start_interval_ms: u64,
    /// Failures in a row that make the container unhealthy.
    pub retries: u32,
}

#[derive(Deserialize)]
struct Document {
    config: Option<Config>,
}

#[derive(Deserialize)]
struct Config {
    #[serde(rename = "Healthcheck")]
    check: Option<Check>,
}

/// Times are in ns.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Check {
    test: Option<Vec<String>>,
    interval: u64,
    timeout: u64,
    start_period: u64,
    start_interval: u64,
    retries: u32,
}

/// What a configuration says of it. One that nobody understands is none: the image is not refused for it.
pub(crate) fn health(configuration: &[u8]) -> Option<ImageHealth> {
    let check = rcon_types::go_json::from_slice::<Document>(configuration).ok()?.config?.check?;
    let test = check.test?;
    let command = match test.split_first()? {
        (kind, words) if kind == "CMD" && !words.is_empty() => words.to_vec(),
        (kind, [line]) if kind == "CMD-SHELL" => vec!["/bin/sh".to_owned(), "-c".to_owned(), line.clone()],
        // `NONE` takes away that of an image below.
        _ => return None,
    };
    let ms = |ns: u64| ns / 1_000_000;
    Some(ImageHealth {
        command,
        interval_ms: ms(check.interval),
        timeout_ms: ms(check.timeout),
        start_period_ms: ms(check.start_period),
        start_interval_ms: ms(check.start_interval),
        retries: check.retries,
    })
}

impl ImageHealth {
    /// The value of `Healthcheck` in a configuration.
    pub(crate) fn to_json(&self) -> serde_json::Value {
        let test: Vec<&str> = match &self.command[..] {
            [shell, flag, line] if shell == "/bin/sh" && flag == "-c" => vec!["CMD-SHELL", line.as_str()],
            words => ["CMD"].into_iter().chain(words.iter().map(String::as_str)).collect(),
        };
        let ns = |ms: u64| ms.saturating_mul(1_000_000);
        let mut check = serde_json::json!({"Test": test});
        for (key, number) in [
            ("Interval", ns(self.interval_ms)),
            ("Timeout", ns(self.timeout_ms)),
            ("StartPeriod", ns(self.start_period_ms)),
            ("StartInterval", ns(self.start_interval_ms)),
            ("Retries", self.retries.into()),
        ] {
            if number > 0 {
                check[key] = number.into();
            }
        }
        check
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_is_a_program_or_a_line_for_the_shell() {
        let of = |check: &str| health(format!("{{\"config\": {{\"Healthcheck\": {check}}}}}").as_bytes());
        let shell = of(r#"{"Test": ["CMD-SHELL", "curl -f localhost"], "Interval": 5000000000, "Retries": 2}"#).unwrap();
        assert_eq!((shell.command[2].as_str(), shell.interval_ms, shell.retries), ("curl -f localhost", 5000, 2));
        assert_eq!(of(r#"{"Test": ["CMD", "/probe", "x"]}"#).unwrap().command, ["/probe", "x"]);
        for none in [r#"{"Test": ["NONE"]}"#, r#"{"Test": []}"#, "{}", "null", "7"] {
            assert_eq!(of(none), None, "{none}");
        }
        assert_eq!(health(b"{}"), None);
    }
}
