//! S3 and restic's REST protocol. A missing or short file is an error for rustic, and counts as damage. Any other failure is a panic,
//! which ends the process: rustic would go on with the next file, and hide the reason.

use std::time::Duration;

use rcon_image::WebServer;
use rcon_proto::{Bytes, v1};
use reqwest::{Method, RequestBuilder, StatusCode, Url};
use rustic_core::{BytesList, ErrorKind, FileType, Id, ReadBackend, RusticError, RusticResult, WriteBackend};
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle, actions::ListObjectsV2};

use crate::{Error, failure};

const SIGNATURE_LIFETIME: Duration = Duration::from_hours(1);

pub(crate) struct Server {
    location: v1::RepositoryLocation,
    protocol: Protocol,
    web: WebServer,
    runtime: tokio::runtime::Runtime,
}

pub(crate) enum Protocol {
    S3 { bucket: Box<Bucket>, keys: Credentials, prefix: String },
    Rest { base: String },
}

#[derive(serde::Deserialize)]
struct Listed {
    name: String,
    size: u64,
}

impl Protocol {
    pub fn parse(location: &v1::RepositoryLocation) -> Option<Self> {
        let without_login = |url: &str| Url::parse(url).ok().filter(|url| url.has_host() && !url.authority().contains('@'));
        if let Some(url) = location.url.strip_prefix("rest:") {
            return Some(Self::Rest { base: without_login(url)?.as_str().trim_end_matches('/').to_owned() });
        }
        let rest = location.url.strip_prefix("s3:")?;
        let (scheme, rest) = rest.split_once("://").unwrap_or(("https", rest));
        let mut parts = rest.split('/').filter(|part| !matches!(*part, "" | "."));
        let (host, name) = (parts.next()?, parts.next()?);
        let region = match (&*location.region, &Vec::from_iter(host.split('.'))[..]) {
            ("", ["s3", region, _, _]) if region.contains('-') => *region,
            ("", _) => "us-east-1",
            (region, _) => region,
        };
        let host = if host == "s3.amazonaws.com" { format!("s3.{region}.amazonaws.com") } else { host.to_owned() };
        let bucket = Bucket::new(without_login(&format!("{scheme}://{host}"))?, UrlStyle::Path, name.to_owned(), region.to_owned()).ok()?;
        let keys = Credentials::new(&location.user, &location.secret);
        Some(Self::S3 { bucket: Box::new(bucket), keys, prefix: parts.flat_map(|part| [part, "/"]).collect() })
    }
}

impl Server {
    pub fn new(location: &v1::RepositoryLocation) -> Result<Self, Error> {
        let hint = "RESTIC_REPOSITORY can be s3:[https://]HOST/BUCKET[/PREFIX], rest:URL or an absolute path";
        let protocol = Protocol::parse(location).ok_or_else(|| failure("that location of a repository is not supported").hint(hint))?;
        Ok(Self {
            location: location.clone(),
            protocol,
            web: WebServer::trusting(&location.ca_pem)?,
            runtime: tokio::runtime::Runtime::new()?,
        })
    }

    /// A request for one file.
    fn file(&self, method: Method, (kind, id): (FileType, &Id), body: Bytes, range: Option<&str>) -> RusticResult<Bytes> {
        let name = match (kind, id.to_hex(), &self.protocol) {
            (FileType::Config, ..) => "config".to_owned(),
            (FileType::Pack, id, Protocol::S3 { .. }) => format!("data/{}/{}", &id[..2], id.as_str()),
            (_, id, _) => format!("{}/{}", kind.dirname(), id.as_str()),
        };
        let (method, url) = match &self.protocol {
            Protocol::Rest { base } => (if method == Method::PUT { Method::POST } else { method }, format!("{base}/{name}")),
            Protocol::S3 { bucket, keys, prefix } => {
                let key = format!("{prefix}{name}");
                let url = match method.as_str() {
                    "PUT" => bucket.put_object(Some(keys), &key).sign(SIGNATURE_LIFETIME),
                    "DELETE" => bucket.delete_object(Some(keys), &key).sign(SIGNATURE_LIFETIME),
                    _ => bucket.get_object(Some(keys), &key).sign(SIGNATURE_LIFETIME),
                };
                (method, url.into())
            }
        };
        self.send(&method, &url, &body, range).ok_or_else(|| RusticError::new(ErrorKind::Backend, format!("{name} is missing")))
    }

    /// None if there is no such file to read or delete.
    fn send(&self, method: &Method, url: &str, body: &Bytes, range: Option<&str>) -> Option<Bytes> {
        let (v1::RepositoryLocation { user, secret, .. }, is_write) = (&self.location, [Method::PUT, Method::POST].contains(method));
        let prepare = |mut request: RequestBuilder| {
            if matches!(self.protocol, Protocol::Rest { .. }) {
                request = request.header("accept", "application/vnd.x.restic.rest.v2").basic_auth(user, Some(secret));
            }
            let request = if is_write { request.header("content-length", body.len()).body(body.clone()) } else { request };
            range.into_iter().fold(request, |request, range| request.header("range", range))
        };
        let reason = match self.runtime.block_on(self.web.exchange(method, url, body.len(), &prepare)) {
            Ok((status, answer)) if status.is_success() => return Some(answer),
            Ok((StatusCode::NOT_FOUND | StatusCode::RANGE_NOT_SATISFIABLE, _)) if !is_write => return None,
            // The other elements of an error of S3 repeat the signed request.
            Ok((status, answer)) => {
                let text = String::from_utf8_lossy(&answer);
                format!(
                    "HTTP status {status} {:.300}",
                    text.split(['<', '>']).skip_while(|part| *part != "Message").nth(1).unwrap_or_default()
                )
            }
            Err(error) => error.to_string(),
        };
        let hint = "check this node's way to the server, and the credentials, AWS_DEFAULT_REGION and RESTIC_CACERT";
        std::panic::panic_any(failure(reason).during(format!("could not use the repository {}", self.location.url)).hint(hint))
    }

    fn list_files(&self, directory: &str) -> Result<Vec<Listed>, Error> {
        let get = |url: &str| self.send(&Method::GET, url, &Bytes::new(), None);
        match &self.protocol {
            Protocol::Rest { base } => {
                let answer = get(&format!("{base}/{directory}/")).unwrap_or_else(|| "null".into());
                Ok(serde_json::from_slice::<Option<_>>(&answer)?.unwrap_or_default())
            }
            Protocol::S3 { bucket, keys, prefix } => {
                let (mut files, mut action) = (Vec::new(), bucket.list_objects_v2(Some(keys)));
                action.with_prefix(format!("{prefix}{directory}/"));
                while let Some(answer) = get(action.sign(SIGNATURE_LIFETIME).as_str()) {
                    let page = ListObjectsV2::parse_response(str::from_utf8(&answer)?)?;
                    files.extend(page.contents.into_iter().map(|object| Listed { name: object.key, size: object.size.unwrap_or(0) }));
                    let Some(token) = page.next_continuation_token else { break };
                    action.with_continuation_token(token);
                }
                Ok(files)
            }
        }
    }
}

impl ReadBackend for Server {
    fn location(&self) -> String {
        self.location.url.clone()
    }

    fn list_with_size(&self, kind: FileType) -> RusticResult<Vec<(Id, u32)>> {
        if kind == FileType::Config {
            return Ok(Vec::from_iter(self.read_full(kind, &Id::default()).ok().map(|_| (Id::default(), 0))));
        }
        let files =
            self.list_files(kind.dirname()).unwrap_or_else(|error| std::panic::panic_any(failure(error).during("malformed list of files")));
        Ok(files.iter().filter_map(|file| Some((file.name.rsplit('/').next()?.parse().ok()?, file.size.try_into().ok()?))).collect())
    }

    fn read_full(&self, kind: FileType, id: &Id) -> RusticResult<Bytes> {
        self.file(Method::GET, (kind, id), Bytes::new(), None)
    }

    fn read_partial(&self, kind: FileType, id: &Id, _: bool, offset: u32, length: u32) -> RusticResult<Bytes> {
        let bytes = self.file(Method::GET, (kind, id), Bytes::new(), Some(&format!("bytes={offset}-{}", offset + length - 1)))?;
        (bytes.len() == length as usize)
            .then_some(bytes)
            .ok_or_else(|| RusticError::new(ErrorKind::Backend, format!("{kind} {id} is short")))
    }

    fn warmup_path(&self, _: FileType, _: &Id) -> String {
        String::new()
    }
}

impl WriteBackend for Server {
    fn create(&self) -> RusticResult<()> {
        match &self.protocol {
            Protocol::Rest { base } => drop(self.send(&Method::POST, &format!("{base}/?create=true"), &Bytes::new(), None)),
            Protocol::S3 { bucket, keys, prefix } => {
                let (mut probe, create) = (bucket.list_objects_v2(Some(keys)), bucket.create_bucket(keys));
                probe.with_prefix(prefix.as_str());
                if self.send(&Method::GET, probe.sign(SIGNATURE_LIFETIME).as_str(), &Bytes::new(), None).is_none() {
                    self.send(&Method::PUT, create.sign(SIGNATURE_LIFETIME).as_str(), &create.body().unwrap_or_default().into(), None);
                }
            }
        }
        Ok(())
    }

    fn write_bytes(&self, kind: FileType, id: &Id, _: bool, content: BytesList) -> RusticResult<()> {
        self.file(Method::PUT, (kind, id), content.slice().concat().into(), None).map(drop)
    }

    fn remove(&self, kind: FileType, id: &Id, _: bool) -> RusticResult<()> {
        // It is missing if the answer to an earlier attempt was lost.
        let _ = self.file(Method::DELETE, (kind, id), Bytes::new(), None);
        Ok(())
    }
}
