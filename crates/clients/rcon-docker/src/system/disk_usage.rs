//! `GET /system/df`.

use std::collections::BTreeMap;

use axum::extract::State;
use rcon_compat::{
    build_cache,
    image::{
        Shown,
        api::{Usage, summary},
    },
    volume,
};
use rcon_proto::v1;
use serde_json::{Value, json};

use crate::{
    Api, containers,
    http::{ApiError, ApiResult, ApiVersion, Query, json},
};

const TYPES: [&str; 4] = ["container", "image", "volume", "build-cache"];

/// Since version 1.42 the parameter `type` selects the lists; the others are `null`.
pub async fn measure(State(api): State<Api>, version: ApiVersion, query: Query) -> ApiResult {
    let types: Vec<&str> = query.all("type").filter(|_| version.at_least(42)).collect();
    if let Some(unknown) = types.iter().find(|given| !TYPES.contains(given)) {
        return Err(ApiError::bad_request(format!("unknown object type: {unknown}")));
    }
    let [has_containers, has_images, has_volumes, has_cache] = TYPES.map(|kind| types.is_empty() || types.contains(&kind));
    let mut document = json!({"LayersSize": 0, "Images": null, "Containers": null, "Volumes": null, "BuildCache": null});
    if has_images || has_volumes {
        let measured = api.operations.system.disk_usage(v1::MeasureRequest { without_volumes: !has_volumes }).await?;
        if has_images {
            document["Images"] = images(&api, &measured.images, version).await?;
            document["LayersSize"] = measured.layers_bytes.into();
        }
        if has_volumes {
            document["Volumes"] = measured.volumes.iter().map(|usage| volume::api::usage(usage, version.0)).collect();
        }
    }
    if has_containers {
        document["Containers"] = containers::rows_with_sizes(&api, version).await?.into();
    }
    let cache = if has_cache { api.operations.builds.list_cache().await?.records } else { Vec::new() };
    if has_cache {
        document["BuildCache"] = cache.iter().map(build_cache::document).collect();
    }
    if !version.at_least(42) {
        document["BuilderSize"] = cache.iter().map(|record| record.size_bytes).sum::<u64>().into();
    }
    Ok(json(&document))
}

async fn images(api: &Api, measured: &[v1::ImageUsage], version: ApiVersion) -> ApiResult<Value> {
    let images = api.operations.images.list(&[]).await?.images;
    let (all, measured) = (Shown::parse(&[], 0)?, measured.iter().map(|usage| (&usage.id, usage)).collect::<BTreeMap<_, _>>());
    let entry = |image: &v1::ImageView| {
        let usage = measured.get(&image.id)?;
        Some(summary(image, &all, Usage { shared_bytes: Some(usage.shared_bytes), containers: Some(usage.containers) }, version.0))
    };
    Ok(images.iter().filter_map(entry).collect())
}
