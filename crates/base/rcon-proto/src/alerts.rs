//! What nodes, managers and clients share about alerts.

/// The longest URL of a receiver.
pub const MAX_URL_BYTES: usize = 2048;
/// The `disk_pressure_percent` that is a warning. By default, images are collected before that.
pub const DISK_FILLING_PERCENT: u8 = 90;
/// The `disk_pressure_percent` that is an error.
pub const DISK_FULL_PERCENT: u8 = 98;

impl crate::v1::ProblemSeverity {
    /// `error` or `warning`.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Warning => "warning",
        }
    }
}
