//! `logging`

use rcon_compat::container::options::{LOG_DRIVERS, log_settings};
use rcon_proto::v1;

use super::field::Field;

/// Options that have no effect with the driver or the mode stay unread, so they are named as ignored.
pub fn settings(logging: Field<'_>) -> v1::LogSettings {
    let driver = logging.get("driver").choice(&LOG_DRIVERS, |name| name).unwrap_or_default();
    let options = logging.get("options");
    let mut keys = vec!["labels", "env", "tag", "mode"];
    if driver != "journald" {
        keys.extend(["max-size", "max-file"]);
    }
    // A size of 0 means the default.
    if options.get("mode").text() == Some("non-blocking") && options.get("max-buffer-size").bytes().is_some_and(|bytes| bytes > 0) {
        keys.push("max-buffer-size");
    }
    let given: Vec<_> = keys.into_iter().filter_map(|key| Some((key, options.get(key).text()?))).collect();
    log_settings(driver, given).map_err(|failure| options.refuse(failure, "correct or remove the option")).unwrap_or_default()
}
