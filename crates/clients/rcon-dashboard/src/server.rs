//! The HTTP routes, the checks in front of them, and the headers of every response.

use std::sync::{Arc, Mutex};

use axum::{
    Router,
    body::Bytes,
    extract::{DefaultBodyLimit, Path, Request, State},
    http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri, header},
    middleware::{self, Next},
    response::{IntoResponse, Response},
    routing::{get, post},
};
use rcon_health::Message;
use rcon_proto::v1;
use rcon_types::{Failure, FailureKind, MutexExt};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::Semaphore;

use crate::{
    access::{Access, is_own_site},
    assets,
    hub::Hub,
    limits,
    model::doctor,
    stream::{self, Browser},
};

/// Nothing but this server's own files, and no way to turn a string into markup or code.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
                      form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

const HEADERS: [(&str, &str); 6] = [
    ("content-security-policy", POLICY),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cache-control", "no-store"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
];

/// Shows an address with a token to the user.
pub type Announce = Box<dyn Fn(&str) + Send + Sync>;

/// What the handlers share.
pub struct Server {
    hub: Arc<Hub>,
    port: u16,
    announce: Announce,
    access: Mutex<Access>,
    streams: Arc<Semaphore>,
    examinations: Semaphore,
}

type Shared = State<Arc<Server>>;

impl Server {
    /// Makes and announces the first token.
    pub fn new(hub: Arc<Hub>, port: u16, announce: Announce) -> Result<Self, Failure> {
        let token = secret()?;
        let (streams, examinations) = (Arc::new(Semaphore::new(limits::STREAMS)), Semaphore::new(limits::EXAMINATIONS));
        let server = Self { hub, port, announce, access: Mutex::new(Access::new(token.clone())), streams, examinations };
        server.announce(&token);
        Ok(server)
    }

    pub fn routes(self) -> Router {
        let server = Arc::new(self);
        Router::new()
            .route("/api/cluster", get(cluster))
            .route("/api/services/{service}", get(service))
            .route("/api/services/{service}/{task}", get(service))
            .route("/api/stacks/{stack}", get(stack))
            .route("/api/network", get(network))
            .route("/api/network/{node}", get(network))
            .route("/api/storage", get(storage))
            .route("/api/storage/{node}", get(storage))
            .route("/api/doctor", post(examine))
            .route_layer(middleware::from_fn_with_state(server.clone(), require_session))
            .route("/api/session", post(open_session))
            .fallback(get(asset))
            .layer(DefaultBodyLimit::max(limits::REQUEST_BYTES))
            .layer(middleware::from_fn_with_state(server.clone(), require_own_site))
            .with_state(server)
    }

    /// The token is in the fragment, which browsers neither send nor pass on as a referrer.
    fn announce(&self, token: &str) {
        (self.announce)(&format!("http://127.0.0.1:{}/#token={token}", self.port));
    }

    fn stream<F: Future<Output = Option<()>> + Send + 'static>(&self, feed: impl FnOnce(Arc<Hub>, Browser) -> F) -> Response {
        match self.streams.clone().try_acquire_owned() {
            Ok(permit) => stream::respond(permit, |browser| feed(self.hub.clone(), browser)),
            Err(_) => refuse(StatusCode::TOO_MANY_REQUESTS, "too many pages of this dashboard are open", "close some of them"),
        }
    }
}

async fn require_own_site(State(server): Shared, request: Request, next: Next) -> Response {
    let is_own =
        is_own_site(text(request.headers(), &header::HOST).unwrap_or_default(), text(request.headers(), &header::ORIGIN), server.port);
    let mut response = if is_own {
        next.run(request).await
    } else {
        refuse(StatusCode::FORBIDDEN, "the request names another host or origin", "use the address that `rconctl dashboard` printed")
    };
    response.headers_mut().extend(HEADERS.map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value))));
    response
}

async fn require_session(State(server): Shared, request: Request, next: Next) -> Response {
    let is_admitted = server.access.locked().admits(bearer(request.headers()));
    if is_admitted { next.run(request).await } else { unauthorised("this browser is not signed in") }
}

async fn open_session(State(server): Shared, headers: HeaderMap) -> Response {
    let (session, token) = match secret().and_then(|session| Ok((session, secret()?))) {
        Ok(secrets) => secrets,
        Err(failure) => return reply(StatusCode::INTERNAL_SERVER_ERROR, &Message::from(failure)),
    };
    if !server.access.locked().redeem(bearer(&headers), &session, &token) {
        return unauthorised("the token is wrong, or has been used");
    }
    server.announce(&token);
    reply(StatusCode::OK, &json!({ "session": session }))
}

async fn asset(uri: Uri) -> Response {
    match assets::find(uri.path()) {
        Some((content_type, body)) => ([(header::CONTENT_TYPE, content_type)], body).into_response(),
        None => StatusCode::NOT_FOUND.into_response(),
    }
}

async fn cluster(State(server): Shared) -> Response {
    server.stream(stream::cluster::feed)
}

async fn service(State(server): Shared, Path(selection): Path<stream::service::Selection>) -> Response {
    server.stream(|hub, browser| stream::service::feed(hub, browser, selection))
}

async fn stack(State(server): Shared, Path(stack): Path<String>) -> Response {
    server.stream(|hub, browser| stream::stack::feed(hub, browser, stack))
}

async fn network(State(server): Shared, node: Option<Path<String>>) -> Response {
    server.stream(|hub, browser| stream::network::feed(hub, browser, node.map(|Path(node)| node)))
}

async fn storage(State(server): Shared, node: Option<Path<String>>) -> Response {
    server.stream(|hub, browser| stream::storage::feed(hub, browser, node.map(|Path(node)| node)))
}

#[derive(Deserialize)]
struct Ends {
    from: String,
    to: String,
}

async fn examine(State(server): Shared, body: Bytes) -> Response {
    let Ok(Ends { from, to }) = serde_json::from_slice(&body) else {
        return refuse(StatusCode::BAD_REQUEST, "the request is malformed", "send a JSON object with the strings `from` and `to`");
    };
    let Ok(_permit) = server.examinations.try_acquire() else {
        return refuse(StatusCode::TOO_MANY_REQUESTS, "the doctor is busy with other paths", "try again in a few seconds");
    };
    match server.hub.daemon.examine(v1::ExamineRequest { from, to }).await {
        Ok(examination) => reply(StatusCode::OK, &doctor::verdicts(examination)),
        Err(failure) => reply(StatusCode::UNPROCESSABLE_ENTITY, &Message::from(failure)),
    }
}

/// A header that is not ASCII reads as empty, which no check accepts.
fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

fn bearer(headers: &HeaderMap) -> &str {
    text(headers, &header::AUTHORIZATION).and_then(|value| value.strip_prefix("Bearer ")).unwrap_or_default()
}

/// 128 random bits, in hexadecimal.
fn secret() -> Result<String, Failure> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| Failure::new(FailureKind::Internal, error.to_string()).during("could not make a token"))?;
    Ok(hex::encode(bytes))
}

fn reply(status: StatusCode, body: &impl Serialize) -> Response {
    (status, [(header::CONTENT_TYPE, "application/json")], stream::json(body)).into_response()
}

fn refuse(status: StatusCode, text: &str, hint: &str) -> Response {
    reply(status, &Message { text: text.to_owned(), hint: hint.to_owned() })
}

fn unauthorised(why: &str) -> Response {
    refuse(StatusCode::UNAUTHORIZED, why, "open the newest address that `rconctl dashboard` printed")
}
