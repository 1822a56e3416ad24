//! `/events` of the Docker Engine API.

use std::ops::RangeInclusive;

use rcon_proto::v1;
use rcon_types::Failure;
use serde_json::Value;

use super::{KEYS, object};
use crate::invalid;

/// The request for the events between `since` and `until` (ns since 1970), and the exact range, since the request counts milliseconds.
/// As in Docker, filters with unknown keys are ignored, and an end without a start replays all that is kept.
///
/// # Errors
/// When the range is empty.
pub fn request(
    since: Option<u64>,
    until: Option<u64>,
    mut filters: Vec<String>,
) -> Result<(v1::EventsRequest, RangeInclusive<u64>), Failure> {
    let range = since.unwrap_or(0)..=until.unwrap_or(u64::MAX);
    if range.is_empty() {
        let seconds = |ns: &u64| ns / 1_000_000_000;
        return Err(invalid(format!("`since` time ({}) cannot be after `until` time ({})", seconds(range.start()), seconds(range.end()))));
    }
    filters.retain(|filter| filter.split_once('=').is_some_and(|(key, _)| KEYS.contains(&key)));
    let milliseconds = |ns: u64| ns / 1_000_000;
    let since_ms = since.or(until.map(|_| 0)).map(milliseconds);
    Ok((v1::EventsRequest { since_ms, until_ms: until.map(milliseconds), filters }, range))
}

/// The document of an event. Only those of containers and images have the legacy fields `status`, `id` and `from`.
#[must_use]
pub fn document(event: &v1::HostEvent) -> Value {
    let mut document = object(event);
    if let Some(name) = event.attributes.get("oldName").filter(|_| event.action == "rename") {
        document["Actor"]["Attributes"]["oldName"] = format!("/{name}").into();
    }
    let has_legacy_fields = matches!(event.kind.as_str(), "container" | "image");
    if let Some(fields) = document.as_object_mut() {
        fields.retain(|field, value| !matches!(field.as_str(), "status" | "id" | "from") || (has_legacy_fields && *value != ""));
    }
    document
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_end_alone_replays_and_unknown_filters_are_dropped() {
        let (asked, range) = request(None, Some(2_500_000), vec!["colour=red".into(), "type=image".into()]).unwrap();
        assert_eq!(
            (asked.since_ms, asked.until_ms, asked.filters, range),
            (Some(0), Some(2), vec!["type=image".to_owned()], 0..=2_500_000)
        );
        assert_eq!(request(None, None, Vec::new()).unwrap().0.since_ms, None);
        assert!(request(Some(2), Some(1), Vec::new()).is_err());
    }

    #[test]
    fn only_containers_and_images_have_legacy_fields() {
        let legacy = |kind: &str| {
            let document = document(&v1::HostEvent { kind: kind.into(), action: "create".into(), id: "a".into(), ..Default::default() });
            ["status", "id", "from"].map(|field| document.get(field).is_some())
        };
        assert_eq!((legacy("image"), legacy("volume")), ([true, true, false], [false; 3]));
    }
}
