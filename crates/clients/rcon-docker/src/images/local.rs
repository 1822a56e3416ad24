//! The images of this host: list, inspect, history, tag, remove and prune.

use std::collections::BTreeMap;

use axum::{http::StatusCode, response::IntoResponse};
use rcon_clock::now_ms;
use rcon_compat::{
    image::{
        Shown,
        api::{self as docker, Usage},
    },
    prune,
};
use rcon_oci::platform::PlatformName;
use rcon_proto::v1;
use rcon_rules::filters::Filters;
use serde_json::json;

use super::{Call, find, find_for, parse_name, platform_mismatch};
use crate::http::{ApiError, ApiResult, json};

pub(super) async fn list(call: &Call) -> ApiResult {
    let mut filters = call.query.filters_of(&["before", "dangling", "label", "label!", "reference", "since", "until"])?;
    filters.extend(call.query.get("filter").filter(|_| !call.version.at_least(41)).map(|pattern| format!("reference={pattern}")));
    for filter in &mut filters {
        if let Some((key @ ("before" | "since"), name)) = filter.split_once('=') {
            let id = find(&call.api, name).await?.image.unwrap_or_default().id;
            *filter = format!("{key}={id}");
        }
    }
    let images = call.images().list(&filters).await?.images;
    let mut shared_bytes = BTreeMap::new();
    if call.version.at_least(42) && call.query.flag("shared-size") {
        let measured = call.api.operations.system.disk_usage(v1::MeasureRequest { without_volumes: true }).await?;
        shared_bytes.extend(measured.images.into_iter().map(|usage| (usage.id, usage.shared_bytes)));
    }
    let shown = Shown::parse(&filters, now_ms())?;
    let summary = |image: &v1::ImageView| {
        docker::summary(image, &shown, Usage { shared_bytes: shared_bytes.get(&image.id).copied(), containers: None }, call.version.0)
    };
    Ok(json(&images.iter().map(summary).collect()))
}

pub(super) async fn inspect(call: &Call, name: &str) -> ApiResult {
    let platform = call.platform(49)?;
    if !platform.is_empty() && call.query.flag("manifests") {
        return Err(ApiError::bad_request("conflicting options: manifests and platform options cannot both be set"));
    }
    let detail = find_for(&call.api, name, &platform).await?;
    Ok(json(&docker::inspect(detail, &call.images().storage_driver(), call.version.0)?))
}

pub(super) async fn history(call: &Call, name: &str) -> ApiResult {
    let platform = call.platform(48)?;
    Ok(json(&docker::history(&find_for(&call.api, name, &platform).await?)))
}

pub(super) async fn tag(call: &Call, name: &str) -> ApiResult {
    let target = parse_name(&docker::join_reference(&call.query.text("repo"), &call.query.text("tag")))?;
    if target.digest.is_some() {
        return Err(ApiError::bad_request("refusing to create a tag with a digest reference"));
    }
    if target.repository == "sha256" {
        return Err(ApiError::bad_request("refusing to create an ambiguous tag using digest algorithm as name"));
    }
    let image = find(&call.api, name).await?.image.unwrap_or_default().id;
    call.images().tag(v1::TagRequest { image, reference: target.or_latest().to_string() }).await?;
    Ok(StatusCode::CREATED.into_response())
}

pub(super) async fn remove(call: &Call, name: &str) -> ApiResult {
    let force = call.query.flag("force");
    let image = find(&call.api, name).await?.image.unwrap_or_default();
    // An image has one platform here, so it is removed whole or not at all.
    let platforms: Vec<String> = call.query.all("platforms").filter(|_| call.version.at_least(50)).map(str::to_owned).collect();
    let stored = PlatformName::new(&image.os, &image.architecture, &image.variant);
    for platform in platforms {
        let platform = docker::platform_text(&platform)?;
        if PlatformName::parse(&platform, &stored.architecture).as_ref() != Some(&stored) {
            let mismatch = platform_mismatch(name, &image, &platform);
            // After a forced removal, clients take 404 to mean that the image is gone.
            return Err(if force { ApiError::conflict(mismatch.message) } else { mismatch });
        }
    }
    if name.contains('@') && !image.references.is_empty() {
        let name = parse_name(name)?.to_string();
        call.images().forget_digest(&name).await?;
        return Ok(json(&docker::removal_records(&[name], &[]).into()));
    }
    let request = v1::StreamContainersRequest { all: true, filters: vec![format!("ancestor={}", image.id)], limit: None };
    let mut users = call.api.operations.containers.list(&request)?.containers;
    users.retain(|container| container.image_id == image.id);
    if let Some(conflict) = docker::removal_conflict(name, force, &image, &users) {
        return Err(ApiError::conflict(conflict));
    }
    let removed = call.images().remove(v1::RemoveImageRequest { image: name.to_owned(), force }).await?;
    let digests = docker::stale_digests(&image, &removed);
    if removed.deleted.is_empty() {
        for digest in &digests {
            call.images().forget_digest(digest).await?;
        }
    }
    Ok(json(&docker::removal_records(&[removed.untagged, digests].concat(), &removed.deleted).into()))
}

pub(super) async fn prune(call: &Call) -> ApiResult {
    const KEYS: [&str; 4] = ["dangling", "label", "label!", "until"];
    let mut filters = call.query.filters_of(&KEYS)?;
    let all = Filters::parse(&filters, &KEYS)?.boolean("dangling")? == Some(false);
    filters.retain(|filter| !filter.starts_with("dangling="));
    let request = prune::images(all, &filters, now_ms())?;
    let pruned = call.images().prune(request).await?;
    let records = Some(docker::removal_records(&pruned.untagged, &pruned.deleted)).filter(|records| !records.is_empty());
    Ok(json(&json!({"ImagesDeleted": records, "SpaceReclaimed": pruned.reclaimed_bytes})))
}
