//! The metrics of network policy. Pure.

use std::collections::BTreeMap;

use rcon_compat::denial::{List, list_name};
use rcon_types::{policy::Mode, prometheus::labels};

use super::page::{Page, number};
use crate::denials::Series;

/// The metrics appear with the first denial.
pub(super) fn text(totals: &BTreeMap<Series, u64>, overflowed: bool) -> String {
    let mut page = Page::default();
    let samples = totals.iter().map(|((service, list, mode), packets)| {
        (labels(&[("service", service), ("list", list_name(*list)), ("mode", &mode.to_string())]), number(*packets))
    });
    let help = "Packets that an allow list denied, or would have denied in audit mode; service is empty for standalone containers.";
    page.metric("counter", "policy_denied_packets_total", help, samples);
    let help = "1 if this node has had more denied flows than it keeps since their last reset, otherwise 0.";
    let incomplete = (!totals.is_empty()).then(|| (String::new(), f64::from(u8::from(overflowed))));
    page.metric("gauge", "policy_denials_overflowed", help, incomplete);
    page.0
}

/// A page on which every metric appears.
pub(super) fn sample() -> String {
    text(&BTreeMap::from([((String::new(), List::AllowFrom, Mode::Enforce), 0)]), false)
}
