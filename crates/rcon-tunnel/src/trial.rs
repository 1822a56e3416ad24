//! Temporary switches for measurements.

pub(crate) struct Trial {
    pub(crate) single: bool,
    pub(crate) once: bool,
    pub(crate) read: usize,
    pub(crate) round: usize,
    pub(crate) slots: usize,
    pub(crate) align: usize,
    pub(crate) spin: std::time::Duration,
    pub(crate) yields: usize,
}

pub(crate) fn trial() -> &'static Trial {
    static TRIAL: std::sync::LazyLock<Trial> = std::sync::LazyLock::new(|| {
        let get = |name: &str, default: usize| std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(default);
        Trial {
            single: get("X_SINGLE", 0) == 1,
            once: get("X_ONCE", 0) == 1,
            read: get("X_READ", usize::MAX),
            round: get("X_ROUND", 48 << 10),
            slots: get("X_SLOTS", 12),
            align: get("X_ALIGN", 16),
            spin: std::time::Duration::from_micros(get("X_SPIN", 0) as u64),
            yields: get("X_YIELD", 0),
        }
    });
    &TRIAL
}
