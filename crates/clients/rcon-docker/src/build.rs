//! `POST /build` as Docker's classic builder answers it, and the build cache.

mod errors;

use std::{
    collections::{BTreeMap, VecDeque},
    future::ready,
};

use axum::{
    Router,
    extract::{Request, State},
    http::StatusCode,
    routing::post,
};
use futures::{StreamExt, stream};
use rcon_clock::now_ms;
use rcon_compat::image::api::{AuthConfig, PullProgress};
use rcon_operations::{BuildFailure, Images, Source};
use rcon_proto::v1::{self, build_update::Update};
use rcon_rules::filters::Filters;
use rcon_types::go_json;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::{
    Api,
    http::{ApiError, ApiResult, Query, json, json_lines, upload},
    images::parse_name,
    limits,
};

/// The refusal of everything that only BuildKit has.
pub const NO_BUILDKIT: &str = "rcon builds images itself and has no BuildKit: set DOCKER_BUILDKIT=0, or give buildx a builder of its own \
    with `docker buildx create --name rcon --driver-opt default-load=true` and BUILDX_BUILDER=rcon";

/// How much of the end of a quiet build's output is sent if the build fails.
const QUIET_TAIL_BYTES: usize = 64 << 10;

pub fn routes() -> Router<Api> {
    Router::new().route("/build", post(build)).route("/build/prune", post(prune))
}

/// As in Docker, a failure has a status code until the first step begins, and is an error line after that.
async fn build(State(api): State<Api>, query: Query, request: Request) -> ApiResult {
    let (parts, body) = request.into_parts();
    let logins = parts.headers.get("x-registry-config").and_then(|value| value.to_str().ok()).unwrap_or_default();
    let mut context = upload(body).fuse().boxed();
    let started = async {
        let head = v1::BuildHead { credentials: AuthConfig::by_host(logins), ..head(&query)? };
        for tag in &head.tags {
            parse_name(tag).map_err(|malformed| ApiError { status: StatusCode::INTERNAL_SERVER_ERROR, ..malformed })?;
        }
        let updates = match query.get("remote") {
            Some(url) => {
                api.operations
                    .builds
                    .start_with_causes(head, Source::Archive(&mut api.operations.images.download(archive_url(url)?).await?))
                    .await
            }
            None => api.operations.builds.start_with_causes(head, Source::Archive(&mut context)).await,
        };
        updates.map_err(errors::refusal)
    };
    let started = Box::pin(started).await;
    // A client that is still sending would report a broken pipe instead of the answer.
    let _ = timeout(limits::JSON_TIMEOUT, context.all(|chunk| ready(chunk.is_ok()))).await;
    let mut lines = Lines { is_quiet: query.flag("q"), ..Lines::default() };
    let ignored = query.get("cachefrom").filter(|list| !["[]", "null"].contains(list));
    let ignored = ignored.map(|_| {
        Ok(v1::BuildUpdate {
            update: Some(Update::Warning("--cache-from is ignored; `docker buildx build --cache-from` imports a cache".to_owned())),
        })
    });
    Ok(json_lines(stream::iter(ignored).chain(started?).flat_map(move |update| stream::iter(lines.of(update)))))
}

async fn prune(State(api): State<Api>, query: Query) -> ApiResult {
    const KEYS: [&str; 3] = ["until", "label", "label!"];
    let filters = query.filters_of(&["until", "unused-for", "label", "label!"])?;
    let filters: Vec<String> = filters.iter().map(|filter| filter.replacen("unused-for=", "until=", 1)).collect();
    let filters = Filters::parse(&filters, &KEYS)?;
    let mut keep_bytes = 0;
    for name in ["keep-storage", "reserved-space", "max-used-space"] {
        keep_bytes = query.number::<u64>(name)?.unwrap_or(0).max(keep_bytes);
    }
    let request = v1::PruneBuildCacheRequest { keep_bytes, until_ms: filters.until_ms(now_ms())?.into_iter().min().unwrap_or(0) };
    // `docker system prune` passes its label filters on, and no record has a label.
    let pruned = if filters.has("label") { Default::default() } else { api.operations.builds.prune_cache(request).await? };
    Ok(json(&json!({"CachesDeleted": Some(pruned.deleted).filter(|ids| !ids.is_empty()), "SpaceReclaimed": pruned.reclaimed_bytes})))
}

fn archive_url(url: &str) -> ApiResult<&str> {
    if (url.starts_with("http://") || url.starts_with("https://")) && !url.split('#').next().is_some_and(|url| url.ends_with(".git")) {
        return Ok(url);
    }
    Err(ApiError::new(StatusCode::NOT_IMPLEMENTED, "a remote context must be the URL of a tar archive: clone a Git repository first"))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Ulimit {
    name: String,
    #[serde(default)]
    soft: i64,
    #[serde(default)]
    hard: i64,
}

fn head(query: &Query) -> ApiResult<v1::BuildHead> {
    if query.get("version") == Some("2") || query.get("outputs").is_some_and(|list| !["[]", "null"].contains(&list)) {
        return Err(ApiError::new(StatusCode::NOT_IMPLEMENTED, NO_BUILDKIT));
    }
    if let Some(name) =
        ["cgroupparent", "securityopt"].into_iter().find(|name| query.get(name).is_some()).or(query.flag("squash").then_some("squash"))
    {
        return Err(ApiError::bad_request(format!("rcon does not support the build option `{name}`")));
    }
    let positive = |name: &str| query.number::<u64>(name).map(|number| number.filter(|number| *number > 0));
    let set = |name: &str| query.number::<i64>(name).map(|number| number.filter(|number| *number != 0));
    // An argument without a value leaves the Dockerfile's default.
    let arguments: BTreeMap<String, Option<String>> = document(query, "buildargs")?;
    let ulimits: Vec<Ulimit> = document(query, "ulimits")?;
    Ok(v1::BuildHead {
        tags: query.all("t").filter(|tag| !tag.is_empty()).map(str::to_owned).collect(),
        dockerfile: query.text("dockerfile"),
        target: query.text("target"),
        build_args: arguments.into_iter().filter_map(|(name, value)| Some((name, value?))).collect(),
        labels: document(query, "labels")?,
        network: query.text("networkmode"),
        extra_hosts: query.all("extrahosts").filter(|host| !host.is_empty()).map(str::to_owned).collect(),
        no_cache: query.flag("nocache"),
        pull: query.flag("pull"),
        platform: query.text("platform"),
        resources: Some(v1::ResourceLimits {
            memory_bytes: set("memory")?,
            memory_swap_bytes: set("memswap")?,
            cpu_shares: positive("cpushares")?,
            cpu_period_us: positive("cpuperiod")?,
            cpu_quota_us: set("cpuquota")?,
            cpuset_cpus: query.get("cpusetcpus").map(str::to_owned),
            cpuset_mems: query.get("cpusetmems").map(str::to_owned),
            ..Default::default()
        }),
        ulimits: ulimits.into_iter().map(|Ulimit { name, soft, hard }| v1::Ulimit { name, soft, hard }).collect(),
        shm_size_bytes: positive("shmsize")?,
        ..Default::default()
    })
}

/// A parameter that is JSON, and may be absent or `null`.
fn document<T: DeserializeOwned + Default>(query: &Query, name: &str) -> ApiResult<T> {
    let parsed = query.get(name).filter(|text| *text != "null").map(|text| go_json::from_slice(text.as_bytes())).transpose();
    Ok(parsed.map_err(|error| ApiError::bad_request(format!("error reading {name}: {error}")))?.unwrap_or_default())
}

/// Turns the updates of one build into Docker's lines.
#[derive(Default)]
struct Lines {
    /// Only the image's id is sent, unless the build fails.
    is_quiet: bool,
    /// The end of a quiet build's output.
    held: VecDeque<u8>,
    /// The start of a UTF-8 sequence whose end is in the next piece of output.
    partial: Vec<u8>,
    pull: PullProgress,
}

impl Lines {
    fn of(&mut self, update: Result<v1::BuildUpdate, BuildFailure>) -> Vec<Value> {
        let text = |text: String| json!({ "stream": text });
        match update.map(|message| message.update) {
            Err(failure) => {
                let held = Some(String::from_utf8_lossy(self.held.make_contiguous()).into_owned()).filter(|held| !held.is_empty());
                held.map(text).into_iter().chain(errors::lines(failure)).collect()
            }
            Ok(Some(Update::Done(done))) if self.is_quiet => vec![text(format!("{}\n", done.id))],
            Ok(Some(Update::Done(done))) => {
                let short: String = done.id.trim_start_matches("sha256:").chars().take(12).collect();
                let tagged = done.references.iter().map(|name| text(format!("Successfully tagged {name}\n")));
                [json!({"aux": {"ID": done.id}}), text(format!("Successfully built {short}\n"))].into_iter().chain(tagged).collect()
            }
            Ok(Some(Update::Output(bytes))) if self.is_quiet => {
                self.held.extend(bytes);
                self.held.drain(..self.held.len().saturating_sub(QUIET_TAIL_BYTES));
                Vec::new()
            }
            Ok(Some(_)) if self.is_quiet => Vec::new(),
            Ok(Some(Update::Output(bytes))) => vec![text(self.decode(&bytes))],
            Ok(Some(Update::Warning(warning))) => vec![text(format!("[Warning] {warning}\n"))],
            // The line that names the repository needs its name, which the step `FROM` shows anyway.
            Ok(Some(Update::Pull(v1::TransferUpdate { update: Some(v1::transfer_update::Update::Note(_)) }))) => Vec::new(),
            Ok(Some(Update::Pull(update))) => Images::parse_name("base").map(|name| self.pull.lines(&name, update)).unwrap_or_default(),
            Ok(_) => Vec::new(),
        }
    }

    fn decode(&mut self, bytes: &[u8]) -> String {
        let mut whole = [std::mem::take(&mut self.partial).as_slice(), bytes].concat();
        let tail = whole.utf8_chunks().last().map_or(0, |chunk| chunk.invalid().len());
        self.partial = whole.split_off(whole.len() - tail);
        String::from_utf8_lossy(&whole).into_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_zeros_and_nulls_that_clients_send_mean_nothing() {
        let query =
            r#"t=a&t=b:1&buildargs={"A":"1","B":null}&labels=null&ulimits=null&memory=0&memswap=-1&cpushares=0&cgroupparent=&version=1"#;
        let parsed = head(&Query::parse(query)).unwrap();
        assert_eq!((parsed.tags.join(" "), parsed.build_args), ("a b:1".to_owned(), [("A".to_owned(), "1".to_owned())].into()));
        assert_eq!(parsed.resources, Some(v1::ResourceLimits { memory_swap_bytes: Some(-1), ..Default::default() }));
        for (query, status) in [("version=2", 501), ("squash=1", 400), ("labels=[", 400), ("memory=x", 400)] {
            assert_eq!(head(&Query::parse(query)).unwrap_err().status, status, "{query}");
        }
    }

    #[test]
    fn a_character_that_is_split_between_pieces_arrives_whole() {
        let (mut lines, bytes) = (Lines::default(), "a€".as_bytes());
        assert_eq!([lines.decode(&bytes[..2]), lines.decode(&bytes[2..])], ["a", "€"]);
    }
}
