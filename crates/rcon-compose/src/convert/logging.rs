//! `logging`

use rcon_proto::v1;

use super::field::Field;

/// Docker's default of `max-buffer-size`.
const BUFFER_BYTES: u64 = 1 << 20;

pub fn settings(logging: Field<'_>) -> v1::LogSettings {
    let (driver, options) = (logging.get("driver"), logging.get("options"));
    let words = |key: &str| options.get(key).string().split(',').filter(|word| !word.is_empty()).map(str::to_owned).collect();
    let mut settings = v1::LogSettings {
        driver: driver.choice(&["json-file", "local", "journald", "none"], |name| name).unwrap_or_default().to_owned(),
        labels: words("labels"),
        env: words("env"),
        tag: options.get("tag").string(),
        ..Default::default()
    };
    if settings.driver != "journald" {
        let size = options.get("max-size");
        settings.max_bytes = if size.text() == Some("-1") { Some(0) } else { size.bytes() };
        let files = |text: &str| text.parse().ok().filter(|files| (1..=1_000_u32).contains(files));
        settings.max_files = options.get("max-file").parse("a number from 1 to 1000", files).unwrap_or(0);
    }
    if options.get("mode").choice(&["blocking", "non-blocking"], |name| name) == Some("non-blocking") {
        settings.buffer_bytes = options.get("max-buffer-size").bytes().filter(|bytes| *bytes > 0).unwrap_or(BUFFER_BYTES);
    }
    settings
}
