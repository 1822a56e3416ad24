//! Certificates as rows of tables and as inspected documents. Docker has no such object, so only the style is Docker's.

use rcon_proto::v1;
use rcon_rules::text::time_text;
use serde_json::{Value, json};

/// A row of `certificate ls`.
#[must_use]
pub fn row(view: &v1::CertificateView) -> Value {
    let status = view.status.clone().unwrap_or_default();
    let problem = status.problem.clone().unwrap_or_default();
    json!({
        "Name": status.name,
        "Source": view.source().word(),
        "State": status.state().word(),
        "Expires": time(status.not_after_ms).unwrap_or_default(),
        "Hosts": view.issued.as_ref().map_or(&view.route_hosts, |issued| &issued.hosts).join(", "),
        "Secret": view.secret_name,
        "Problem": problem.message,
        "Hint": problem.hint,
    })
}

/// The document of `certificate inspect`. What does not exist yet is null.
#[must_use]
pub fn object(view: &v1::CertificateView) -> Value {
    let (status, issued) = (view.status.clone().unwrap_or_default(), view.issued.clone().unwrap_or_default());
    let problem = status.problem.as_ref().map(|problem| {
        json!({ "Kind": problem.kind().word(), "Message": problem.message, "Hint": problem.hint, "RetryAt": time(status.retry_at_ms) })
    });
    let fingerprint: String = issued.fingerprint.iter().map(|byte| format!("{byte:02x}")).collect();
    json!({
        "Name": status.name,
        "Source": view.source().word(),
        "State": status.state().word(),
        "Ordering": view.ordering,
        "Problem": problem,
        "CreatedAt": time(view.created_ms),
        "UpdatedAt": time(view.updated_ms),
        "Hosts": issued.hosts,
        "Issuer": issued.issuer,
        "Serial": issued.serial,
        "Fingerprint": fingerprint,
        "NotBefore": time(issued.not_before_ms),
        "NotAfter": time(issued.not_after_ms),
        "Directory": issued.directory,
        "RenewAt": time(issued.renew_at_ms),
        "Routes": view.route_hosts,
        "Secret": view.secret_name,
        "Services": view.services,
        "Chain": view.chain_pem,
    })
}

fn time(ms: u64) -> Option<String> {
    (ms != 0).then(|| time_text(ms / 1_000 * 1_000))
}
