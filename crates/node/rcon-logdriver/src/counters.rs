//! What has been forwarded and dropped since the daemon started.

use std::sync::{Arc, Mutex};

use rcon_rules::log_driver::FORWARDING_DRIVERS;
use rcon_types::MutexExt;

/// The counts of one driver.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DriverCounts {
    /// The driver's name.
    pub driver: &'static str,
    /// Lines that were handed to a collector.
    pub sent: u64,
    /// Lines that no collector will get.
    pub dropped: u64,
    /// Failed attempts to connect or to send.
    pub errors: u64,
}

/// The counts of all drivers. Clones share them.
#[derive(Debug, Clone)]
pub struct LogCounters(Arc<Mutex<[DriverCounts; FORWARDING_DRIVERS.len()]>>);

impl Default for LogCounters {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(FORWARDING_DRIVERS.map(|driver| DriverCounts { driver, ..DriverCounts::default() }))))
    }
}

impl LogCounters {
    /// The current counts.
    #[must_use]
    pub fn read(&self) -> Vec<DriverCounts> {
        self.0.locked().to_vec()
    }

    pub(crate) fn update(&self, driver: &str, change: impl FnOnce(&mut DriverCounts)) {
        if let Some(counts) = self.0.locked().iter_mut().find(|counts| counts.driver == driver) {
            change(counts);
        }
    }
}
