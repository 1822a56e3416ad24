//! `logging`

use rcon_proto::v1;
use rcon_rules::{
    container::options::{LOG_DRIVERS, log_settings},
    log_driver::option_names,
};

use super::field::Field;

/// Options that have no effect with the driver or the mode stay unread, so they are named as ignored.
pub fn settings(logging: Field<'_>) -> v1::LogSettings {
    let driver = logging.get("driver").choice(&LOG_DRIVERS, |name| name).unwrap_or_default();
    let options = logging.get("options");
    let mut keys = option_names(driver).unwrap_or_else(|| {
        let rotation = ["max-size", "max-file"].into_iter().filter(|_| driver != "journald");
        ["labels", "labels-regex", "env", "env-regex", "tag", "mode"].into_iter().chain(rotation).collect()
    });
    keys.retain(|key| *key != "max-buffer-size");
    // A size of 0 means the default.
    if options.get("mode").text() == Some("non-blocking") && options.get("max-buffer-size").bytes().is_some_and(|bytes| bytes > 0) {
        keys.push("max-buffer-size");
    }
    let given: Vec<_> = keys.into_iter().filter_map(|key| Some((key, options.get(key).text()?))).collect();
    // A required option may be missing together with all options.
    let place = if given.is_empty() { logging } else { options };
    log_settings(driver, given).map_err(|failure| place.refuse(failure, "correct or remove the option")).unwrap_or_default()
}
