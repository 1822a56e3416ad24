//! Images as archives: import, load and save.

use std::future::ready;

use axum::{body::Body, http::uri::Authority};
use futures::{StreamExt, stream};
use rcon_compat::image::api as docker;
use rcon_operations::Upload;
use rcon_proto::v1;

use super::{Call, find, lacks_platform, parse_name};
use crate::http::{ApiError, ApiResult, byte_stream, error_message, json_lines, upload};

/// The two blocks of zeros that end a tar archive.
const EMPTY_ARCHIVE: &[u8] = &[0; 1024];

pub(super) async fn import(call: &Call, body: Body) -> ApiResult {
    let source = call.query.get("fromSrc").ok_or_else(|| ApiError::bad_request("either fromImage or fromSrc is required"))?;
    let reference = docker::join_reference(&call.query.text("repo"), &call.query.text("tag"));
    if !reference.is_empty() && parse_name(&reference)?.digest.is_some() {
        return Err(ApiError::bad_request("cannot import digest reference"));
    }
    let head = v1::ImportHead {
        reference,
        changes: call.query.all("changes").filter(|change| !change.trim().is_empty()).map(str::to_owned).collect(),
        message: call.query.get("message").map_or_else(|| format!("Imported from {}", without_secrets(source)), str::to_owned),
        platform: call.query.text("platform"),
        is_seed: false,
    };
    let mut lines = Vec::new();
    let archive = if source == "-" {
        or_empty_archive(upload(body)).await
    } else {
        let url = if source.contains("://") { source.to_owned() } else { format!("http://{source}") };
        check_url(&url)?;
        lines.push(docker::status_line(&format!("Downloading from {url}")));
        call.images().download(&url).await?
    };
    let imported = call.images().import(head, archive).await?;
    lines.push(docker::status_line(&imported.id));
    Ok(json_lines(stream::iter(lines)))
}

/// Docker imports a body of no bytes as an image without files.
async fn or_empty_archive(upload: Upload) -> Upload {
    let mut pieces = upload.filter(|piece| ready(!piece.as_ref().is_ok_and(|bytes| bytes.is_empty())));
    let first = pieces.next().await;
    match first {
        Some(first) => stream::once(ready(first)).chain(pieces).boxed(),
        None => stream::once(ready(Ok(EMPTY_ARCHIVE.into()))).boxed(),
    }
}

/// Refuses a URL whose scheme or host is malformed: that is the client's fault, where a failed download is not.
fn check_url(url: &str) -> ApiResult<()> {
    let shown = without_secrets(url);
    let (scheme, rest) = shown.split_once("://").unwrap_or_default();
    let host = rest.split(['/', '#']).next().unwrap_or_default();
    if ["http", "https"].contains(&scheme.to_ascii_lowercase().as_str()) && (!host.is_ascii() || host.parse::<Authority>().is_ok()) {
        return Ok(());
    }
    Err(ApiError::bad_request(format!("fromSrc: {shown:?} is not an http or https URL")))
}

/// A URL without its account and its query, for the history of an image that may be pushed.
fn without_secrets(url: &str) -> String {
    let url = url.split('?').next().unwrap_or(url);
    let (scheme, rest) = url.split_at(url.find("://").map_or(0, |start| start + 3));
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    format!("{scheme}{}{path}", authority.rsplit('@').next().unwrap_or(authority))
}

/// As in Docker, a bad archive is an error line after status 200.
pub(super) async fn load(call: &Call, body: Body) -> ApiResult {
    let head = v1::LoadHead { platform: call.platform(48)? };
    let lines = match call.images().load(head, upload(body)).await {
        Ok(loaded) => docker::loaded_lines(&loaded),
        Err(failure) => vec![docker::error_line(&error_message(&failure))],
    };
    Ok(json_lines(stream::iter(lines)))
}

pub(super) async fn save(call: &Call, names: Vec<String>) -> ApiResult {
    let platform = call.platform(48)?;
    for name in &names {
        for image in expand(call, name).await? {
            find(&call.api, &image).await?;
            if lacks_platform(&call.api, &image, &platform).await? {
                return Err(ApiError::not_found(format!("no suitable export target found for platform {platform}")));
            }
        }
    }
    let pieces = call.images().save(names);
    Ok(byte_stream("application/x-tar", pieces.map(|piece| piece.map(|piece| piece.data))))
}

/// The images that a name stands for in a save: all tags of a repository, or the one of a tag or id.
async fn expand(call: &Call, text: &str) -> ApiResult<Vec<String>> {
    let Some(name) = parse_name(text).ok().filter(docker::Name::is_repository) else { return Ok(vec![text.to_owned()]) };
    let tags = call.images().local_tags(&name).await?;
    Ok(if tags.is_empty() { vec![text.to_owned()] } else { tags.iter().map(|tag| name.with_tag(tag).to_string()).collect() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_history_of_an_import_has_no_password_or_signature() {
        assert_eq!(without_secrets("https://ann:p@ss@files.test/a@1.tar?signature=s"), "https://files.test/a@1.tar");
        assert_eq!(without_secrets("-"), "-");
    }
}
