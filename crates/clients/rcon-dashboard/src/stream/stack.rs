//! The stream of a stack's page.

use std::sync::Arc;

use rcon_proto::v1;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::Browser;
use crate::{hub::Hub, limits};

/// Sends the latest deploys and rollbacks of a stack.
pub async fn feed(hub: Arc<Hub>, browser: Browser, stack: String) -> Option<()> {
    loop {
        // The stream of the cluster reports a manager that does not answer.
        if let Ok(history) = hub.daemon.stack_history(&stack).await {
            browser.send("deploys", Value::from_iter(history.entries.iter().map(deploy)).to_string()).await?;
        }
        sleep(limits::SLOW_REFRESH).await;
    }
}

fn deploy(entry: &v1::StackHistoryEntry) -> Value {
    json!({
        "timeMs": entry.time_ms,
        "rollback": entry.rollback,
        "changed": { "names": entry.changed, "total": entry.changed_count },
        "removed": { "names": entry.removed, "total": entry.removed_count },
    })
}
