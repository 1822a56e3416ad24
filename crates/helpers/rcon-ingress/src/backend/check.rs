//! Sends HEAD requests to new and to failing backends, so that server errors are noticed, and end, without clients.
//!
//! A check uses no pooled connection and holds no withdrawal back. One without a valid response proves nothing.

use std::{
    sync::{Arc, Mutex},
    time::Instant,
};

use hyper::{
    Request, StatusCode,
    header::{CONNECTION, HOST, USER_AGENT},
};
use rcon_identity::rustls::pki_types::ServerName;
use rcon_types::MutexExt;
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{
    Pool, Responses,
    dial::{self, Stream},
    tls,
};
use crate::{body::RequestBody, limits, proxy::Proxy, rules::headers::Hop, table::Route};

/// The user agent, and the first label of the host for a wildcard route.
const NAME: &str = "rcon-route-check";

/// Never returns.
pub(crate) async fn check_backends(proxy: &Proxy) {
    let mut checks = JoinSet::new();
    loop {
        if timeout(proxy.scaled(limits::PROBE), proxy.new_table.notified()).await.is_ok() {
            sleep(proxy.scaled(limits::CHECK_DELAY)).await;
        }
        while checks.try_join_next().is_some() {}
        let routes: Vec<Arc<Route>> = proxy.table.load().routes().filter(|route| route.is_checked()).cloned().collect();
        for route in routes {
            for pool in route.backends.pools() {
                let due = route.responses.get(&pool.backend).filter(|responses| responses.locked().begin_check(Instant::now()));
                let Some(responses) = due else { continue };
                if checks.len() >= limits::PROBES {
                    checks.join_next().await;
                }
                checks.spawn(check(Arc::clone(&route), Arc::clone(pool), Arc::clone(responses)));
            }
        }
    }
}

/// Asks until a response confirms what the recent ones show. So a backend that works gets one request.
async fn check(route: Arc<Route>, pool: Arc<Pool>, responses: Arc<Mutex<Responses>>) {
    for _ in 0..limits::RECENT_RESPONSES {
        let Ok(Some(status)) = timeout(limits::CHECK, Box::pin(ask(&route, &pool))).await else { break };
        let mut responses = responses.locked();
        let recorded = responses.record(status);
        if recorded.is_none_or(|is_error| if is_error { Responses::are_failing([*responses]) } else { responses.are_good() }) {
            break;
        }
    }
    responses.locked().end_check(Instant::now());
}

async fn ask(route: &Route, pool: &Pool) -> Option<StatusCode> {
    let (spec, host) = (&route.spec, route.spec.host.replacen('*', NAME, 1));
    let request = Request::head(if spec.options.strip { "/" } else { spec.path.as_str() })
        .header(HOST, &host)
        .header(USER_AGENT, NAME)
        .header("x-forwarded-proto", if spec.redirect { "https" } else { "http" })
        .header(CONNECTION, "close")
        .body(RequestBody::default())
        .ok()?;
    let socket = dial::connect(pool.backend.address, Hop::Http1, limits::DEAD_BACKEND).await.ok()?;
    pool.health.locked().connected();
    let stream: Box<dyn Stream> = if spec.options.https {
        let name = ServerName::try_from(host).ok()?;
        Box::new(Box::pin(tls::handshake(socket, name, Hop::Http1)).await.ok()?)
    } else {
        Box::new(socket)
    };
    let mut sender = dial::http1(stream).await.ok()?;
    Some(sender.send_request(request).await.ok()?.status())
}
