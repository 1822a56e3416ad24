//! The API calls of a push.

use std::{path::Path, pin::pin, sync::Arc};

use bytes::{Bytes, BytesMut};
use futures::{StreamExt, stream};
use reqwest::{
    Body, Method, Response, StatusCode, Url,
    header::{CONTENT_LENGTH, CONTENT_TYPE, LOCATION},
};
use tokio::{fs::File, io::AsyncReadExt, sync::Notify, time::sleep};

use crate::{
    digest::Digest,
    limits::{COPY_BYTES, UPLOAD_SILENCE},
    repository::Repository,
    transfer::{
        PartStep, Progress, RegistryError,
        progress::Counter,
        registry::{
            BlobStream, Registry, Which,
            auth::Scopes,
            client::Call,
            http::header,
            redirect::Redirects,
            retry::{Failed, Retry},
        },
    },
};

impl Registry {
    /// Whether the repository is known to have a blob.
    pub(crate) async fn has_blob(&self, digest: &Digest) -> Result<bool, RegistryError> {
        let scopes = Scopes::push(&self.repository);
        Ok(self.client.probe(Call::new(Method::HEAD, self.url(&format!("blobs/{digest}")), &scopes)).await?.is_some())
    }

    /// Links a blob from another repository of the same registry; `false` if the registry declines.
    pub(crate) async fn mount(&self, digest: &Digest, from: &Repository) -> bool {
        let scopes = Scopes::push(&self.repository).with(&Scopes::pull(from));
        let mut url = self.url("blobs/uploads/");
        url.query_pairs_mut().append_pair("mount", &digest.to_string()).append_pair("from", from.path());
        let answer = self.client.send(&Call::new(Method::POST, url, &scopes).body(Bytes::new())).await;
        answer.is_ok_and(|response| response.status() == StatusCode::CREATED)
    }

    /// Uploads a file in one PUT, because some registries mishandle chunks. After a transient failure it begins again.
    pub(crate) async fn push_blob(&self, digest: &Digest, path: &Path, progress: &Progress) -> Result<(), RegistryError> {
        let scopes = Scopes::push(&self.repository);
        let mut retries = self.client.retries().without_time_limit();
        loop {
            let mut url = self.start_upload(&scopes).await?;
            url.query_pairs_mut().append_pair("digest", &digest.to_string());
            match self.put_file(url, &scopes, (digest, path), progress).await {
                Ok(()) => return Ok(()),
                Err(failed) => retries.wait(failed).await?,
            }
            // The upload may have arrived, and only its answer have been lost.
            if self.has_blob(digest).await? {
                return Ok(());
            }
        }
    }

    /// Sends a manifest byte by byte as it is, so that it keeps its digest.
    pub(crate) async fn push_manifest(&self, tag: &str, manifest: Bytes, media_type: &str) -> Result<(), RegistryError> {
        let scopes = Scopes::push(&self.repository);
        let call = Call::new(Method::PUT, self.manifest_url(Which::Tag(tag)), &scopes).header(CONTENT_TYPE, media_type).body(manifest);
        self.client.send_ok(&call).await.map(drop)
    }

    async fn start_upload(&self, scopes: &Scopes) -> Result<Url, RegistryError> {
        let response = self.client.send_ok(&Call::new(Method::POST, self.url("blobs/uploads/"), scopes).body(Bytes::new())).await?;
        let location = header(&response, LOCATION.as_str()).and_then(|location| response.url().join(location).ok());
        location.ok_or_else(|| RegistryError::Other("it returned no upload location".to_owned()))
    }

    /// One attempt at an upload. The file is sent again for each redirect.
    async fn put_file(&self, url: Url, scopes: &Scopes, (digest, path): (&Digest, &Path), progress: &Progress) -> Result<(), Failed> {
        let unreadable = |error: std::io::Error| RegistryError::Other(format!("could not read `{}`: {error}", path.display()));
        let (mut next, mut redirects) = (Some(url), Redirects::default());
        while let Some(url) = next {
            let file = File::open(path).await.map_err(unreadable)?;
            let size = file.metadata().await.map_err(unreadable)?.len();
            let data = read(file, progress.counter(*digest, PartStep::Pushing, 0, size));
            next = self.put(url, scopes, (size, data), &mut redirects).await?;
        }
        Ok(())
    }

    /// Returns where the upload is redirected to, if it is.
    async fn put(
        &self,
        url: Url,
        scopes: &Scopes,
        (size, data): (u64, BlobStream),
        redirects: &mut Redirects,
    ) -> Result<Option<Url>, Failed> {
        let (http, authorization) = (self.client.http(), self.client.authorization(&url, scopes).await?);
        let activity = Arc::new(Notify::new());
        let taken = activity.clone();
        let request = http
            .request(Method::PUT, url, authorization.as_ref())
            .header(CONTENT_TYPE, "application/octet-stream")
            .header(CONTENT_LENGTH, size)
            .body(Body::wrap_stream(data.inspect(move |_| taken.notify_one())));
        let response = unless_silent(http.execute(request), &activity).await?;
        if let Some(next) = redirects.follow(&Method::PUT, &response)? {
            return Ok(Some(next));
        }
        // A stream cannot be replayed, so a token that has expired costs a new upload.
        let can_renew = self.client.accept_challenge(&response, scopes, authorization.as_ref()).await;
        match self.client.success(response).await {
            Ok(_) => Ok(None),
            Err(error) => Err(Failed { error, retry: if can_renew { Retry::Once } else { Retry::Never } }),
        }
    }
}

/// Waits for the answer to an upload for as long as its body makes progress. TCP notices a dead peer much sooner; this limit is for one
/// that accepts the bytes and never answers.
async fn unless_silent(upload: impl Future<Output = Result<Response, Failed>>, activity: &Notify) -> Result<Response, Failed> {
    let mut upload = pin!(upload);
    loop {
        tokio::select! {
            answer = &mut upload => return answer,
            () = activity.notified() => {}
            () = sleep(UPLOAD_SILENCE) => {
                let error = RegistryError::Unreachable(format!("the upload made no progress for {} s", UPLOAD_SILENCE.as_secs()));
                return Err(Failed { error, retry: Retry::Once });
            }
        }
    }
}

/// A file's bytes, counted as they are taken.
fn read(file: File, counter: Counter) -> BlobStream {
    stream::try_unfold((file, counter), |(mut file, mut counter)| async move {
        let mut piece = BytesMut::with_capacity(COPY_BYTES);
        let read = file.read_buf(&mut piece).await?;
        counter.add(read);
        Ok((read > 0).then(|| (piece.freeze(), (file, counter))))
    })
    .boxed()
}
