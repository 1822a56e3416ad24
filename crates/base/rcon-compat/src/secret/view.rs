//! Docker's documents and rows of secrets and configs. `DataVersion`, `StoredVersions` and `Services` are additions.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use rcon_proto::{
    secrets::SecretIdKind,
    v1::{self, SecretKind},
};
use rcon_rules::{
    labels::labels_text,
    text::{age_text, id_text, time_text},
};
use rcon_types::text::{escape_controls, escape_controls_multiline};
use serde_json::{Value, json};

/// The document of `inspect`.
#[must_use]
pub fn object(view: &v1::SecretView) -> Value {
    let secret = view.secret.clone().unwrap_or_default();
    let mut spec = json!({"Name": secret.name, "Labels": secret.labels});
    if secret.kind() == SecretKind::Config {
        spec["Data"] = STANDARD.encode(&view.data).into();
    }
    if !view.template_driver.is_empty() {
        spec["Templating"] = json!({"Name": view.template_driver});
    }
    json!({
        "ID": id_text::<SecretIdKind>(&secret.id),
        "Version": {"Index": secret.version},
        "CreatedAt": time_text(secret.created_ms),
        "UpdatedAt": time_text(secret.updated_ms),
        "Spec": spec,
        "DataVersion": secret.data_version,
        "StoredVersions": view.stored_versions,
        "Services": view.services,
    })
}

/// The row of `ls`. As in Docker, the id is never shortened.
#[must_use]
pub fn row(view: &v1::SecretView, now_ms: u64) -> Value {
    let secret = view.secret.clone().unwrap_or_default();
    let mut row = json!({
        "ID": id_text::<SecretIdKind>(&secret.id),
        "Name": secret.name,
        "CreatedAt": age_text(secret.created_ms, now_ms),
        "UpdatedAt": age_text(secret.updated_ms, now_ms),
        "Labels": labels_text(&secret.labels),
        "DataVersion": secret.data_version,
    });
    if secret.kind() == SecretKind::Secret {
        row["Driver"] = "".into();
    }
    row
}

/// `inspect --pretty`.
#[must_use]
pub fn pretty(view: &v1::SecretView) -> String {
    let secret = view.secret.clone().unwrap_or_default();
    let field = |label: &str, value: &str| format!("{label:<19}{}", escape_controls(value));
    let mut lines = vec![field("ID:", &id_text::<SecretIdKind>(&secret.id)), field("Name:", &secret.name)];
    let mut list = |heading: &str, items: Vec<String>| {
        lines.extend((!items.is_empty()).then(|| heading.to_owned()));
        lines.extend(items.iter().map(|item| format!(" - {}", escape_controls(item))));
    };
    list(
        "Labels:",
        secret.labels.iter().map(|(key, value)| if value.is_empty() { key.clone() } else { format!("{key}={value}") }).collect(),
    );
    list("Services:", view.services.iter().map(|(name, version)| format!("{name} (version {version})")).collect());
    lines.push(field("Version:", &secret.data_version.to_string()));
    lines.extend((!view.template_driver.is_empty()).then(|| field("Template driver:", &view.template_driver)));
    lines.extend([field("Created at:", &time_text(secret.created_ms)), field("Updated at:", &time_text(secret.updated_ms))]);
    if secret.kind() == SecretKind::Config {
        lines.push(format!("Data:\n{}", escape_controls_multiline(&String::from_utf8_lossy(&view.data))));
    }
    lines.join("\n")
}
