//! The routes of images and registries.

mod archive;
mod local;
pub(crate) mod lookups;
mod registry;
mod transfer;

use axum::{
    Router,
    extract::{Path, Request, State},
    http::{HeaderMap, Method},
    routing::{any, get, post},
};
use rcon_compat::image::api::{AuthConfig, Name, platform_text};
use rcon_operations::Images;
use rcon_proto::v1;
use rcon_types::{
    FailureKind,
    registry::{DOCKER_HUB, ImageParts},
};

pub(crate) use self::transfer::pull_error;
use crate::{
    Api,
    http::{ApiError, ApiResult, ApiVersion, Query},
};

pub fn routes() -> Router<Api> {
    Router::new()
        .route("/images/{*path}", any(dispatch))
        .route("/distribution/{*path}", get(registry::distribution))
        .route("/auth", post(registry::log_in))
}

/// Names have slashes, so the action is the last segment of the path, which the router cannot match.
async fn dispatch(State(api): State<Api>, Path(path): Path<String>, version: ApiVersion, query: Query, request: Request) -> ApiResult {
    let (head, body) = request.into_parts();
    let call = Call { api, version, query, credentials: credentials(&head.headers) };
    let (name, action) = path.rsplit_once('/').map_or((None, path.as_str()), |(name, action)| (Some(name), action));
    match (head.method, name, action) {
        (Method::GET, None, "json") => local::list(&call).await,
        (Method::GET, None, "search") => Box::pin(registry::search(&call)).await,
        (Method::GET, None, "get") => archive::save(&call, call.query.all("names").map(str::to_owned).collect()).await,
        (Method::GET, Some(name), "get") => archive::save(&call, vec![name.to_owned()]).await,
        (Method::GET, Some(name), "json") => local::inspect(&call, name).await,
        (Method::GET, Some(name), "history") => local::history(&call, name).await,
        (Method::POST, None, "create") if call.query.get("fromImage").is_some() => Box::pin(transfer::pull(&call)).await,
        (Method::POST, None, "create") => Box::pin(archive::import(&call, body)).await,
        (Method::POST, None, "load") => Box::pin(archive::load(&call, body)).await,
        (Method::POST, None, "prune") => local::prune(&call).await,
        (Method::POST, Some(name), "push") => transfer::push(&call, name).await,
        (Method::POST, Some(name), "tag") => local::tag(&call, name).await,
        (Method::DELETE, ..) => local::remove(&call, &path).await,
        _ => Err(ApiError::not_found("page not found")),
    }
}

/// What the handlers need of a request.
struct Call {
    api: Api,
    version: ApiVersion,
    query: Query,
    credentials: Option<v1::RegistryCredentials>,
}

impl Call {
    fn images(&self) -> &Images {
        &self.api.operations.images
    }

    /// The parameter `platform` in its JSON form, which a route has since version 1.`since`; empty if there is none.
    fn platform(&self, since: u32) -> ApiResult<String> {
        if self.version.at_least(since) && self.query.all("platform").count() > 1 {
            return Err(ApiError::bad_request("multiple platform parameters are not supported in this API version"));
        }
        let given = self.query.get("platform").filter(|_| self.version.at_least(since));
        Ok(given.map(platform_text).transpose()?.unwrap_or_default())
    }
}

/// The credentials in the header `X-Registry-Auth`.
pub(crate) fn credentials(headers: &HeaderMap) -> Option<v1::RegistryCredentials> {
    AuthConfig::from_header(headers.get("x-registry-auth")?.to_str().ok()?).credentials()
}

/// A valid image name, or a 400 in Docker's words.
pub(crate) fn parse_name(text: &str) -> ApiResult<Name> {
    Images::parse_name(text).map_err(|_| {
        let ImageParts { host, repository, .. } = ImageParts::of(text);
        ApiError::bad_request(if repository.contains(char::is_uppercase) {
            let library = if host == DOCKER_HUB && !repository.contains('/') { "library/" } else { "" };
            format!("invalid reference format: repository name ({library}{repository}) must be lowercase")
        } else if text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            format!("invalid repository name ({text}), cannot specify 64-byte hexadecimal strings")
        } else {
            "invalid reference format".to_owned()
        })
    })
}

/// The image of a name or an id.
async fn find(api: &Api, name: &str) -> ApiResult<v1::ImageDetail> {
    let found = api.operations.images.inspect(v1::ImageReference { image: name.to_owned(), platform: String::new() }).await;
    found.map_err(|failure| if failure.kind == FailureKind::NotFound { no_such_image(name) } else { failure.into() })
}

/// The same, and a 404 in Docker's words unless it is for the platform, if that is not empty.
async fn find_for(api: &Api, name: &str, platform: &str) -> ApiResult<v1::ImageDetail> {
    let is_lacking = lacks_platform(api, name, platform).await?;
    let detail = find(api, name).await?;
    if is_lacking { Err(platform_mismatch(name, &detail.image.unwrap_or_default(), platform)) } else { Ok(detail) }
}

fn platform_mismatch(name: &str, image: &v1::ImageView, platform: &str) -> ApiError {
    let v1::ImageView { os, architecture, variant, .. } = image;
    let stored = format!("{os}/{architecture}/{variant}");
    ApiError::not_found(format!(
        "image with reference {name} was found but its platform ({}) does not match the specified platform ({platform})",
        stored.trim_end_matches('/')
    ))
}

/// Whether a platform is given, and this host has no image of that name for it.
async fn lacks_platform(api: &Api, name: &str, platform: &str) -> ApiResult<bool> {
    if platform.is_empty() {
        return Ok(false);
    }
    match api.operations.images.inspect(v1::ImageReference { image: name.to_owned(), platform: platform.to_owned() }).await {
        Ok(_) => Ok(false),
        Err(failure) if failure.kind == FailureKind::NotFound => Ok(true),
        Err(failure) => Err(failure.into()),
    }
}

/// The 404 with which clients decide on a pull, or a 400 if no image can have this name or id.
pub(crate) fn no_such_image(name: &str) -> ApiError {
    let is_id = name.strip_prefix("sha256:").unwrap_or(name).bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    match parse_name(name) {
        Ok(name) => ApiError::not_found(format!("No such image: {}", name.or_latest())),
        Err(_) if is_id => ApiError::not_found(format!("No such image: {name}")),
        Err(malformed) => malformed,
    }
}
