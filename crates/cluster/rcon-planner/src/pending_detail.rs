//! Builds the explanation of a pending task, and joins its parts into one text.

use rcon_proto::v1::PendingDetail;
use rcon_types::failure::Reason;

/// The error in a pending task's status.
#[must_use]
pub fn pending_text(detail: &PendingDetail) -> String {
    if detail.remedy.is_empty() { detail.summary.clone() } else { format!("{}; {}", detail.summary, detail.remedy) }
}

/// The detail of a task for which no node is suitable.
pub(crate) fn no_node(why: &str, remedy: String) -> PendingDetail {
    PendingDetail { summary: format!("no suitable node ({why})"), remedy, reasons: vec![Reason::NoSuitableNode.name()] }
}

/// The detail of a task that waits for something other than a node.
pub(crate) fn waiting(summary: String) -> PendingDetail {
    PendingDetail { summary, ..PendingDetail::default() }
}
