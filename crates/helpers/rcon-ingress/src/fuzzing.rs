//! Entry points for the fuzz targets in fuzz/.

use crate::rules::{head, path, watchdog::Watchdog};

/// A path that is forwarded has no dot segments, and is under the same prefixes as the one that the client sent.
pub fn request(bytes: &[u8]) {
    let mut watchdog = Watchdog::new();
    bytes.chunks(7).for_each(|piece| watchdog.received(piece));
    let mut whole = Watchdog::new();
    whole.received(bytes);
    assert_eq!(watchdog.begin_request(), whole.begin_request());
    if let Ok(authority) = hyper::header::HeaderValue::from_bytes(bytes) {
        assert!(!head::host_name(&authority).is_ok_and(|name| name.contains('@')));
    }
    let Some(normal) = str::from_utf8(bytes).ok().and_then(|text| path::normalise(text).ok()) else { return };
    assert!(normal.key.split(|byte| *byte == b'/').all(|segment| segment != b".." && segment != b"."));
    if let Some(resolved) = &normal.resolved {
        let again = path::normalise(resolved).expect("a resolved path is valid");
        assert_eq!(again.resolved, None);
        assert_eq!(again.key.strip_suffix(b"/").unwrap_or(&again.key), &*normal.key);
    }
}
