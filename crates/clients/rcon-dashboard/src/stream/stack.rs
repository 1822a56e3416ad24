//! The stream of a stack's page.

use std::sync::Arc;

use rcon_proto::v1::{self, ReleaseKind, VerdictState};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::Browser;
use crate::{hub::Hub, limits};

/// The most names in each list of what a release has changed.
const NAMES: usize = 10;

/// Sends the releases of a stack.
pub async fn feed(hub: Arc<Hub>, browser: Browser, stack: String) -> Option<()> {
    loop {
        // The stream of the cluster reports a manager that does not answer.
        if let Ok(history) = hub.daemon.stack_history(&stack).await {
            browser.send("releases", Value::from_iter(history.releases.iter().map(release)).to_string()).await?;
        }
        sleep(limits::SLOW_REFRESH).await;
    }
}

fn release(release: &v1::Release) -> Value {
    let (source, verdict) = (release.source.clone().unwrap_or_default(), release.verdict.clone().unwrap_or_default());
    let action = match release.kind() {
        ReleaseKind::Deploy => "Deploy".to_owned(),
        ReleaseKind::Rollback => format!("Rollback to {}", release.restored),
        ReleaseKind::AutomaticRollback => format!("Automatic rollback to {}", release.restored),
        ReleaseKind::Update => "Update".to_owned(),
    };
    let (word, tone) = match verdict.state() {
        VerdictState::Progressing => ("Progressing", "info"),
        VerdictState::Serving => ("Serving", "good"),
        VerdictState::Failed => ("Failed", "bad"),
        VerdictState::Superseded => ("Superseded", "plain"),
    };
    let listed = |names: Vec<&String>| json!({ "names": &names[..names.len().min(NAMES)], "total": names.len() });
    json!({
        "number": release.number,
        "timeMs": release.time_ms,
        "action": action,
        "author": source.author,
        "commit": source.commit,
        "changed": listed(release.created.iter().chain(&release.updated).chain(&release.other_changes).collect()),
        "removed": listed(release.removed.iter().collect()),
        "verdict": { "word": word, "tone": tone },
        "reason": verdict.reason,
    })
}
