//! The check that `rconctl` and the daemon have the same format. It refuses before a handler runs, and costs no round trip.
//!
//! A client of this crate puts its format before the path of each call to the local socket: `/8/rcon.v1.Containers/Create`. A daemon
//! removes its own format and refuses any other. One from before this check knows no such path, so it does nothing either.
//! Other gRPC clients send the plain path, and are served.
//!
//! A call that a manager forwards is not checked again, so that logs and `exec` reach a node that awaits its upgrade. A build is, as it
//! would stall, and so is the creation of a container, which that node would confine by its own, older rules.

use std::cmp::Ordering;

use rcon_proto::format::CURRENT;
use rcon_types::{Failure, FailureKind};
use tonic::{
    Code, Status,
    codegen::http::{HeaderValue, Request, Response, Uri, header::USER_AGENT},
};

use crate::{caller::Connection, failure_to_status};

/// Served between all formats: `rconctl version`, provisioning and scripts that wait for the daemon need its answer.
const INFO: &str = "/rcon.v1.System/Info";
/// Also checked between nodes.
const NEW_WORK: [&str; 2] = ["/rcon.v1.Builds/BuildSession", "/rcon.v1.Containers/Create"];
/// Marks the responses of a daemon that has made the check.
const FORMAT_HEADER: &str = "rcon-format";

/// What a channel to the local socket tells the daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Announcement {
    /// Its format, which the daemon must have too.
    Format,
    /// No format, like any other gRPC client.
    AnyFormat,
}

impl Announcement {
    /// What a channel to another node announces for a call.
    pub(crate) fn between_nodes(path: &str) -> Option<Self> {
        NEW_WORK.contains(&path).then_some(Self::Format)
    }

    /// Prepares a request. Returns whether its response must pass [`explain`].
    pub(crate) fn add_to<B>(self, request: &mut Request<B>) -> bool {
        request.headers_mut().insert(USER_AGENT, HeaderValue::from_static("rcon"));
        let has_format = self == Self::Format && request.uri().path() != INFO;
        if has_format {
            let path = format!("/{CURRENT}{}", request.uri().path());
            set_path(request, &path);
        }
        has_format
    }
}

/// The client's side: replaces the "unknown path" of a daemon from before this check with what it means.
pub(crate) fn explain<B: Default>(response: Response<B>, is_local: bool) -> Response<B> {
    let is_unknown = || Status::from_header_map(response.headers()).is_some_and(|status| status.code() == Code::Unimplemented);
    if response.headers().contains_key(FORMAT_HEADER) || !is_unknown() {
        return response;
    }
    failure_to_status(if is_local { older_daemon() } else { older_node() }).into_http()
}

/// The daemon's side: whether a request must pass [`admit`], and its response [`mark`].
pub(crate) fn applies_to<B>(request: &Request<B>) -> bool {
    matches!(request.extensions().get::<Connection>(), Some(Connection::Local | Connection::LocalOverflow))
        || NEW_WORK.iter().any(|path| request.uri().path().ends_with(path))
}

/// The daemon's side: leaves a request with its plain path, or refuses it.
pub(crate) fn admit<B>(request: &mut Request<B>) -> Result<(), Failure> {
    let Some((format, path)) = split_format(request.uri().path()) else {
        // An rconctl from before this check has only its library's name. It would drop the fields that it does not know.
        let is_bare = request.headers().get(USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"tonic/"));
        return if is_bare && request.uri().path() != INFO { Err(older_client()) } else { Ok(()) };
    };
    match format.cmp(&CURRENT) {
        Ordering::Less => Err(older_client()),
        Ordering::Greater => Err(older_daemon()),
        Ordering::Equal => {
            set_path(request, &path);
            Ok(())
        }
    }
}

/// The daemon's side: tells its own "unknown method" from that of a daemon that has not understood the path.
pub(crate) fn mark<B>(mut response: Response<B>) -> Response<B> {
    response.headers_mut().insert(FORMAT_HEADER, CURRENT.into());
    response
}

fn split_format(path: &str) -> Option<(u32, String)> {
    let (format, rest) = path.strip_prefix('/')?.split_once('/')?;
    Some((format.parse().ok()?, format!("/{rest}")))
}

fn set_path<B>(request: &mut Request<B>, path: &str) {
    let mut parts = request.uri().clone().into_parts();
    parts.path_and_query = path.parse().ok();
    // Adding or removing a segment of digits keeps a URI valid. Otherwise the call would fail as an unknown method.
    *request.uri_mut() = Uri::from_parts(parts).unwrap_or_default();
}

fn older_daemon() -> Failure {
    Failure::new(FailureKind::FailedPrecondition, "the running rcond is older than this rconctl; nothing was changed").hint(
        "upgrade it with `rconctl swarm provision HOST...`, naming all hosts of the cluster; if its package is already upgraded, \
         run `systemctl restart rcond` there. Until then, `ssh HOST sudo rconctl ...` runs the host's own",
    )
}

fn older_node() -> Failure {
    Failure::new(FailureKind::FailedPrecondition, "rcond is outdated on that node; nothing was changed")
        .hint("upgrade it with `rconctl swarm provision MANAGER NODE`; `rconctl status` has the whole command")
}

fn older_client() -> Failure {
    Failure::new(FailureKind::FailedPrecondition, "this rconctl is older than the running rcond; nothing was changed").hint(
        "upgrade rconctl to the release that `rconctl version` shows for the server: `curl -fsSL $RCON_RELEASE_URL/install.sh | sh`; \
         until then, `ssh HOST sudo rconctl ...` runs the host's own",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn between_nodes_only_new_work_is_checked() {
        let forwarded = |path: &str| Request::post(path).header(USER_AGENT, "tonic/0.14.11 tonic/0.14.11").body(()).unwrap();
        let logs = "/rcon.v1.Containers/Logs";
        assert!(Announcement::between_nodes(logs).is_none() && !applies_to(&forwarded(logs)));

        for path in NEW_WORK {
            let mut call = forwarded(path);
            assert!(applies_to(&call));
            assert_eq!(admit(&mut call), Err(older_client()));
            assert!(Announcement::between_nodes(path).unwrap().add_to(&mut call));
            assert_eq!(call.uri().path(), format!("/{CURRENT}{path}"));
            assert!(applies_to(&call));
            assert_eq!((admit(&mut call), call.uri().path()), (Ok(()), path));
        }
    }
}
