//! How full the host's conntrack table is. When it is full, the kernel drops new connections.

use super::{
    facts::number,
    judge::{Finding, Verdict},
};

/// The share of the table from which on it counts as nearly full.
const NEARLY_FULL_PERCENT: u64 = 80;

/// The finding on this host's table.
pub fn finding() -> Finding {
    let [count, max] = ["count", "max"].map(|name| number(&format!("/proc/sys/net/netfilter/nf_conntrack_{name}")));
    let Some((count, max)) = count.zip(max) else { return Finding::unknown("conntrack", "the size of the conntrack table cannot be read") };
    let message = format!("the conntrack table has {count} of at most {max} entries");
    if max == 0 || count * 100 < max * NEARLY_FULL_PERCENT {
        return Finding::ok("conntrack", message);
    }
    let fix = format!("`sysctl -w net.netfilter.nf_conntrack_max={}`, and persist it in /etc/sysctl.d", max * 2);
    Finding::bad("conntrack", Verdict::Warning, message, fix)
}
