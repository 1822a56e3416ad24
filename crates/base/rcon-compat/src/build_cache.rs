//! The build cache in Docker's shapes.

use rcon_proto::v1;
use rcon_rules::text::time_text;
use serde_json::{Value, json};

/// An element of `BuildCache` in the answer of `GET /system/df`. Uses are not counted.
#[must_use]
pub fn document(record: &v1::BuildCacheRecord) -> Value {
    json!({
        "ID": record.id,
        "Type": record.kind,
        "Description": record.description,
        "InUse": record.in_use,
        "Shared": record.is_shared,
        "Size": record.size_bytes,
        "CreatedAt": time_text(record.created_ms),
        "LastUsedAt": time_text(record.last_used_ms),
        "UsageCount": 1,
    })
}
