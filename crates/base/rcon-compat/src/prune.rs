//! What `prune` removes: the filters that images and networks accept, and the rule for containers.

use std::collections::BTreeMap;

use rcon_proto::v1;
use rcon_rules::{filters::Filters, labels::has_label};
use rcon_types::{Failure, FailureKind};

use crate::container;

/// The stopped containers that match the filters of `ps`.
///
/// # Errors
/// When a filter is invalid.
pub fn containers(all: Vec<v1::ContainerView>, filters: &[String], now_ms: u64) -> Result<Vec<v1::ContainerView>, Failure> {
    let mut selected = container::Filter::parse(filters, now_ms)?.apply(all)?;
    selected.retain(|container| !container::is_up(container));
    Ok(selected)
}

/// Adds the outcome of one removal to the report of a container prune.
pub fn record_removal(report: &mut v1::PruneContainersResponse, id: String, size_bytes: u64, outcome: Result<(), Failure>) {
    match outcome {
        Ok(()) => {
            report.reclaimed_bytes += size_bytes;
            report.removed.push(id);
        }
        // It was started or removed since it was listed.
        Err(failure) if matches!(failure.kind, FailureKind::FailedPrecondition | FailureKind::NotFound) => {}
        Err(failure) => report.errors.push(failure.to_string()),
    }
}

/// The request that prunes images with these filters; with `all`, tagged ones too.
///
/// # Errors
/// When a filter is invalid.
pub fn images(all: bool, filters: &[String], now_ms: u64) -> Result<v1::PruneImagesRequest, Failure> {
    let v1::PruneHostNetworksRequest { labels, unwanted_labels, until_ms } = networks(filters, now_ms)?;
    Ok(v1::PruneImagesRequest { all, until_ms, labels, unwanted_labels })
}

/// The request that prunes networks with these filters.
///
/// # Errors
/// When a filter is invalid.
pub fn networks(filters: &[String], now_ms: u64) -> Result<v1::PruneHostNetworksRequest, Failure> {
    let filters = Filters::parse(filters, &["label", "label!", "until"])?;
    Ok(v1::PruneHostNetworksRequest {
        labels: filters.values("label").map(str::to_owned).collect(),
        unwanted_labels: filters.values("label!").map(str::to_owned).collect(),
        // In the request 0 means "any age", which `until=0` must not become.
        until_ms: filters.until_ms(now_ms)?.into_iter().min().map_or(0, |ms| ms.max(1)),
    })
}

/// Whether a network with these labels and this creation time matches the request.
#[must_use]
pub fn selects_network(request: &v1::PruneHostNetworksRequest, labels: &BTreeMap<String, String>, created_ms: u64) -> bool {
    let has = |label: &String| has_label(labels, label);
    request.labels.iter().all(has) && !request.unwanted_labels.iter().any(has) && (request.until_ms == 0 || created_ms < request.until_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn networks_are_pruned_by_label_and_age() {
        let labels = [("tier".to_owned(), "front".to_owned())].into();
        for (filter, selected) in [
            ("label=tier=front", true),
            ("label=tier=back", false),
            ("label!=tier", false),
            ("until=1s", true),
            ("until=6s", false),
            ("until=0", false),
            ("until=1000000h", false),
        ] {
            assert_eq!(selects_network(&networks(&[filter.to_owned()], 10_000).unwrap(), &labels, 5_000), selected, "{filter}");
        }
        assert!(networks(&["name=a".to_owned()], 0).is_err());
    }

    #[test]
    fn of_several_times_the_earliest_counts() {
        let filters = ["until=6s", "until=1s"].map(str::to_owned);
        assert_eq!(networks(&filters, 10_000).unwrap().until_ms, 4_000);
        let stopped = v1::ContainerView { state: v1::ContainerState::Exited.into(), created_ms: 5_000, ..Default::default() };
        assert!(containers(vec![stopped], &filters, 10_000).unwrap().is_empty());
    }

    #[test]
    fn only_stopped_containers_are_pruned() {
        use v1::ContainerState::{Created, Exited, Paused, Restarting, Running};
        let all =
            [Created, Running, Paused, Restarting, Exited].map(|state| v1::ContainerView { state: state.into(), ..Default::default() });
        let pruned: Vec<_> = containers(all.into(), &[], 0).unwrap().iter().map(v1::ContainerView::state).collect();
        assert_eq!(pruned, [Created, Exited]);
    }
}
