//! The overlays that overlap with this host's LAN. Only a manager knows those on which the host has no container yet.

use std::time::Duration;

use rcon_membership::membership::Membership;
use rcon_proto::v1;
use tokio::time::timeout;

/// How long the managers may take.
const ANSWER: Duration = Duration::from_secs(2);

/// Empty without a manager, which the doctor reports by itself.
pub async fn find(membership: &Membership) -> Vec<String> {
    let Some(view) = membership.view().filter(|view| view.link.current().is_some()) else { return Vec::new() };
    let asking = view.link.ask("for overlapping networks", v1::FindOverlapsRequest {}, |mut manager, request| async move {
        manager.find_overlaps(request).await
    });
    timeout(ANSWER, Box::pin(asking)).await.ok().and_then(Result::ok).unwrap_or_default().warnings
}
