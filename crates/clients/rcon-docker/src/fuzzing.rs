//! Entry points for `fuzz/`.

use crate::http::{ApiVersion, Query};

/// Reads a request target as the handlers do.
pub fn request_target(target: &str) {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    if let Ok((version, rest)) = ApiVersion::split(path) {
        assert!((ApiVersion::MINIMUM..=ApiVersion::CURRENT).contains(&version) && path.ends_with(rest));
    }
    let query = Query::parse(query);
    let _ = (query.flag("all"), query.number::<i64>("t"));
    assert!(query.filters().unwrap_or_default().iter().all(|filter| filter.contains('=')));
}
