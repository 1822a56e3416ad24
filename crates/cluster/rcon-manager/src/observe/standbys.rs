//! The metrics of volumes with a standby. Pure.

use rcon_proto::v1;
use rcon_types::prometheus::{self, metric};

/// Only the leader has views to pass.
pub fn text(views: &[v1::ReplicationView]) -> String {
    type Value = fn(&v1::ReplicationView) -> Option<u64>;
    let gauges: [(&str, &str, Value); 4] = [
        ("recovery_point_seconds", "Unix time of a standby's newest snapshot; on the leader.", |view| Some(view.recovery_point_ms? / 1000)),
        ("lag_seconds", "Age of a standby's newest snapshot; on the leader.", |view| Some(view.lag_ms? / 1000)),
        ("healthy", "1 if a standby has a snapshot and keeps up; on the leader.", |view| {
            Some(u64::from(view.problem.is_empty() && view.lag_ms.is_some()))
        }),
        ("armed", "1 if the standby would replace a silent primary; on the leader.", |view| Some(u64::from(view.armed))),
    ];
    let views = views.iter().filter(|view| !view.settings.unwrap_or_default().without_standby);
    let volumes = views.flat_map(|view| view.volumes.iter().map(move |name| (name, view)));
    let rows: Vec<_> = volumes.map(|(name, view)| (prometheus::labels(&[("volume", name), ("primary", &view.primary)]), view)).collect();
    let mut text = String::new();
    for (name, help, value) in gauges {
        let samples = rows.iter().filter_map(|(labels, view)| Some((labels.as_str(), value(view)?)));
        metric(&mut text, "gauge", &format!("volume_standby_{name}"), help, samples);
    }
    text
}

pub(super) fn sample() -> String {
    text(&[v1::ReplicationView { volumes: vec![String::new()], recovery_point_ms: Some(0), lag_ms: Some(0), ..Default::default() }])
}
