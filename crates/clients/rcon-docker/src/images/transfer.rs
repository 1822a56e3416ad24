//! Pulls and pushes, as streams of progress lines.

use axum::http::StatusCode;
use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use rcon_compat::image::api::{self as docker, Name, PullProgress};
use rcon_operations::Messages;
use rcon_proto::v1;
use rcon_types::{Failure, FailureKind, failure::untyped};

use super::{Call, find_for, parse_name, registry::registry_error};
use crate::http::{ApiError, ApiResult, json_lines};

/// One item of a series of transfers. `Failed` and `Finished` are last.
enum Step {
    Update(Name, v1::TransferUpdate),
    Failed(Name, Failure),
    Finished,
}

/// A name without a tag pulls all tags. A failure before the first line has a status code, as in Docker.
pub(super) async fn pull(call: &Call) -> ApiResult {
    let asked = parse_name(&docker::join_reference(call.query.text("fromImage").trim_end_matches(':'), &call.query.text("tag")))?;
    if asked.repository == "scratch" {
        return Err(ApiError::new(StatusCode::FORBIDDEN, "'scratch' is a reserved name"));
    }
    let mut names = vec![asked.clone()];
    if asked.is_repository() {
        let request = v1::ListTagsRequest { repository: asked.to_string(), credentials: call.credentials.clone() };
        let tags = call.images().list_tags(request).await.map_err(|failure| pull_error(&asked, failure))?.tags;
        names = tags.iter().map(|tag| asked.with_tag(tag)).collect();
    }
    let (images, platform, credentials) = (call.images().clone(), call.query.text("platform"), call.credentials.clone());
    let mut steps = in_sequence(names, move |image| {
        images.pull(v1::PullImageRequest { image, platform: platform.clone(), credentials: credentials.clone(), cluster_first: false })
    });
    let first = match steps.next().await {
        Some(Step::Failed(name, failure)) => return Err(pull_error(&name, failure)),
        first => first,
    };
    let mut progress = PullProgress::default();
    Ok(json_lines(stream::iter(first).chain(steps).flat_map(move |step| {
        stream::iter(match step {
            Step::Update(name, update) => progress.lines(&name, update),
            Step::Failed(name, failure) => vec![docker::error_line(&pull_error(&name, failure).message)],
            Step::Finished => vec![progress.conclusion(&asked)],
        })
    })))
}

/// Clients match these messages, for example to decide on a login or a build.
pub(crate) fn pull_error(name: &Name, failure: Failure) -> ApiError {
    let reason = failure.causes.last().unwrap_or(&failure.message).clone();
    match failure.kind {
        FailureKind::NotFound if failure.causes.is_empty() => ApiError::not_found(format!("no matching manifest: {reason}")),
        FailureKind::NotFound => {
            ApiError::not_found(format!("manifest for {name} not found: manifest unknown: {}", untyped::missing_image_detail(&reason)))
        }
        FailureKind::PermissionDenied => ApiError::not_found(format!(
            "pull access denied for {}, repository does not exist or may require 'docker login': {reason}",
            name.repository
        )),
        _ => registry_error(failure),
    }
}

/// A name without a tag pushes all tags. All failures but a bad request are error lines, as in Docker.
pub(super) async fn push(call: &Call, name: &str) -> ApiResult {
    let asked = parse_name(&docker::join_reference(name, &call.query.text("tag")))?;
    if asked.digest.is_some() {
        return Err(ApiError::bad_request("cannot push a digest reference"));
    }
    let platform = call.platform(46)?;
    let heading = docker::status_line(&format!("The push refers to repository [{}/{}]", asked.host, asked.path));
    let tags = call.images().local_tags(&asked).await?;
    let selected = tags.iter().filter(|tag| asked.tag.as_ref().is_none_or(|wanted| wanted == *tag));
    let names: Vec<Name> = selected.map(|tag| asked.with_tag(tag)).collect();
    if names.is_empty() {
        let message = match tags.is_empty() {
            true => format!("An image does not exist locally with the tag: {}", asked.repository),
            false => format!("tag does not exist: {asked}"),
        };
        return Ok(json_lines(stream::iter([heading, docker::error_line(&message)])));
    }
    for name in &names {
        find_for(&call.api, &name.to_string(), &platform).await?;
    }
    let (images, credentials) = (call.images().clone(), call.credentials.clone());
    let steps = in_sequence(names, move |image| images.push(v1::PushImageRequest { image, credentials: credentials.clone() }));
    Ok(json_lines(stream::iter([heading]).chain(steps.flat_map(|step| {
        stream::iter(match step {
            Step::Update(name, update) => docker::push_lines(&name, update),
            Step::Failed(_, failure) => vec![docker::error_line(&registry_error(failure).message)],
            Step::Finished => Vec::new(),
        })
    }))))
}

/// Runs one transfer for each name, one after the other, until one fails. Dropping the stream cancels the current one.
fn in_sequence(
    names: Vec<Name>,
    start: impl Fn(String) -> Result<Messages<v1::TransferUpdate>, Failure> + Send + 'static,
) -> BoxStream<'static, Step> {
    let updates = stream::iter(names).flat_map(move |name| {
        let updates = start(name.to_string()).unwrap_or_else(|failure| stream::iter([Err(failure)]).boxed());
        updates.map(move |update| (name.clone(), update))
    });
    let steps = stream::unfold(Some(updates.boxed()), |updates| async move {
        let mut updates = updates?;
        let next = updates.next().await;
        Some(match next {
            Some((name, Ok(update))) => (Step::Update(name, update), Some(updates)),
            Some((name, Err(failure))) => (Step::Failed(name, failure), None),
            None => (Step::Finished, None),
        })
    });
    steps.boxed()
}
