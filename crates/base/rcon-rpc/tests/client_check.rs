//! Clients and daemons of different formats on the local socket.

use std::{
    convert::Infallible,
    path::{Path, PathBuf},
};

use hyper_util::rt::TokioIo;
use rcon_proto::{format::CURRENT, v1 as wire};
use rcon_rpc::{
    LocalSocket, connect_stream, connect_unix, status_to_failure,
    tonic::{
        body::Body,
        codegen::http::{Request, Uri},
        transport::{Channel, Endpoint, Server},
    },
    v1::{certificate_authority_client::CertificateAuthorityClient as Client, system_client::SystemClient},
};
use rcon_types::{Failure, FailureKind};
use tempfile::TempDir;
use tokio::net::{UnixListener, UnixStream};
use tower::ServiceExt;

use crate::common::{Echo, soon};

const OLDER_CLIENT: &str = "this rconctl is older";
const OLDER_DAEMON: &str = "rcond is older";

struct Daemon {
    socket: PathBuf,
    echo: Echo,
    _directory: TempDir,
}

impl Daemon {
    fn start<F: Future<Output: Send> + Send + 'static>(serve: impl FnOnce(UnixListener, &Echo) -> F) -> Self {
        let (directory, echo) = (tempfile::tempdir().unwrap(), Echo::default());
        let socket = directory.path().join("rcond.sock");
        tokio::spawn(serve(LocalSocket { path: socket.clone(), group: None }.listen().unwrap(), &echo));
        Self { socket, echo, _directory: directory }
    }

    fn current() -> Self {
        Self::start(|listener, echo| rcon_rpc::serve_listener(listener, None, echo.routes(), std::future::pending()))
    }

    /// As the releases up to 0.3.0.
    fn without_the_check() -> Self {
        Self::start(|listener, echo| {
            let routes = echo.routes();
            async move {
                let connection = tokio_stream::once(Ok::<_, Infallible>(listener.accept().await.unwrap().0));
                let incoming = tokio_stream::StreamExt::chain(connection, tokio_stream::pending());
                Server::builder().add_routes(routes).serve_with_incoming(incoming).await
            }
        })
    }

    /// How many requests have reached the handler of `Join`.
    fn changes(&self) -> usize {
        self.echo.secrets.lock().unwrap().len()
    }
}

/// A client that is made with tonic alone, as `rconctl` up to 0.3.0 is without `user_agent`.
fn plain_channel(socket: &Path, user_agent: Option<&'static str>) -> Channel {
    let (mut endpoint, socket) = (Endpoint::from_static("http://rcon"), socket.to_owned());
    if let Some(user_agent) = user_agent {
        endpoint = endpoint.user_agent(user_agent).unwrap();
    }
    endpoint.connect_with_connector_lazy(tower::service_fn(move |_: Uri| {
        let socket = socket.clone();
        async move { UnixStream::connect(socket).await.map(TokioIo::new) }
    }))
}

#[track_caller]
fn assert_refused(failure: &Failure, message: &str, command: &str) {
    assert_eq!(failure.kind, FailureKind::FailedPrecondition, "{failure}");
    assert!(failure.message.contains(message) && failure.hint.as_ref().unwrap().contains(command), "{failure}");
}

#[tokio::test]
async fn a_client_of_the_same_format_and_other_programs_are_served() {
    let daemon = Daemon::current();
    soon(Client::new(connect_unix(&daemon.socket)).join(wire::JoinRequest::default())).await.unwrap();
    soon(Client::new(connect_unix(&daemon.socket).for_any_format()).join(wire::JoinRequest::default())).await.unwrap();
    soon(Client::new(plain_channel(&daemon.socket, Some("mine/1"))).join(wire::JoinRequest::default())).await.unwrap();
    assert_eq!(daemon.changes(), 3);
}

#[tokio::test]
async fn a_released_client_changes_nothing_and_learns_how_to_upgrade() {
    let daemon = Daemon::current();
    let channel = plain_channel(&daemon.socket, None);
    let refused = soon(Client::new(channel.clone()).join(wire::JoinRequest::default())).await.unwrap_err();
    assert_refused(&status_to_failure(refused), OLDER_CLIENT, "install.sh");
    assert_eq!(daemon.changes(), 0);
    let info = soon(SystemClient::new(channel).info(wire::InfoRequest {})).await.unwrap_err();
    assert_eq!(status_to_failure(info).kind, FailureKind::Unimplemented, "it has reached the routes, which lack `System`");
}

#[tokio::test]
async fn a_released_daemon_changes_nothing_and_the_client_says_how_to_upgrade_it() {
    for is_over_stream in [false, true] {
        let daemon = Daemon::without_the_check();
        let socket = daemon.socket.clone();
        let open = move || {
            let socket = socket.clone();
            async move { Ok::<_, Failure>(UnixStream::connect(socket).await.unwrap()) }
        };
        let channel = if is_over_stream { connect_stream(open) } else { connect_unix(&daemon.socket) };
        let refused = soon(Client::new(channel.clone()).join(wire::JoinRequest::default())).await.unwrap_err();
        assert_refused(&status_to_failure(refused), OLDER_DAEMON, "rconctl swarm provision");
        assert_eq!(daemon.changes(), 0);

        let info = soon(SystemClient::new(channel.clone()).info(wire::InfoRequest {})).await.unwrap_err();
        assert_eq!(status_to_failure(info).kind, FailureKind::Unimplemented, "it has reached the routes, which lack `System`");
        soon(Client::new(channel.for_any_format()).join(wire::JoinRequest::default())).await.unwrap();
        assert_eq!(daemon.changes(), 1);
    }
}

#[tokio::test]
async fn another_format_is_refused_with_the_command_for_the_older_side() {
    let daemon = Daemon::current();
    for (format, message, command) in [(CURRENT - 1, OLDER_CLIENT, "install.sh"), (CURRENT + 1, OLDER_DAEMON, "rconctl swarm provision")] {
        let channel = plain_channel(&daemon.socket, Some("rcon")).map_request(move |mut request: Request<Body>| {
            *request.uri_mut() = format!("/{format}{}", request.uri().path()).parse().unwrap();
            request
        });
        let refused = soon(Client::new(channel).join(wire::JoinRequest::default())).await.unwrap_err();
        assert_refused(&status_to_failure(refused), message, command);
    }
    assert_eq!(daemon.changes(), 0);
}
