//! Against a mock on the loopback, for what Pebble cannot do on demand: rate limits, lost responses, and the habits of other CAs.

use std::{
    convert::Infallible,
    sync::{Arc, Mutex},
};

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use http_body_util::{BodyExt, Full};
use hyper::{
    Request, Response,
    body::{Bytes, Incoming},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use rustls::pki_types::PrivatePkcs8KeyDer;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::new_account_key;

/// The payloads of the requests for new orders.
type Orders = Arc<Mutex<Vec<Value>>>;

async fn start() -> (v1::IngressSettings, Orders) {
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let key = PrivatePkcs8KeyDer::from(identity.signing_key.serialize_der());
    let tls = rustls::ServerConfig::builder_with_provider(Arc::new(rcon_identity::crypto_provider()));
    let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let acceptor = TlsAcceptor::from(Arc::new(tls.with_single_cert(vec![identity.cert.der().clone()], key.into()).unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (base, orders) = (format!("https://{}", listener.local_addr().unwrap()), Orders::default());
    let settings =
        v1::IngressSettings { acme_directory: format!("{base}/dir"), acme_ca_pem: identity.cert.pem().into(), ..Default::default() };
    let seen = Arc::clone(&orders);
    tokio::spawn(async move {
        loop {
            let Ok(stream) = acceptor.accept(listener.accept().await.unwrap().0).await else { continue };
            let (base, seen) = (base.clone(), Arc::clone(&seen));
            let service = service_fn(move |request| answer(request, base.clone(), Arc::clone(&seen)));
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        }
    });
    (settings, orders)
}

async fn answer(request: Request<Incoming>, base: String, seen: Orders) -> Result<Response<Full<Bytes>>, Infallible> {
    let path = request.uri().path().to_owned();
    let jws: Value = serde_json::from_slice(&request.into_body().collect().await.unwrap().to_bytes()).unwrap_or_default();
    let payload = BASE64_URL_SAFE_NO_PAD.decode(jws["payload"].as_str().unwrap_or_default()).unwrap();
    let payload: Value = serde_json::from_slice(&payload).unwrap_or_default();
    let url = |path: &str| format!("{base}/{path}");
    let problem = |kind: &str| json!({"type": format!("urn:ietf:params:acme:error:{kind}"), "detail": "as the mock says"});
    let order = |host: &str, status: &str| {
        let identifiers = json!([{"type": "dns", "value": host}]);
        json!({"status": status, "identifiers": identifiers, "authorizations": [], "finalize": "", "replaces": payload["replaces"]})
    };
    let mut response = Response::builder().header("replay-nonce", "n").header("location", url("new")).header("retry-after", "7200");
    if path == "/order" {
        seen.lock().unwrap().push(payload.clone());
    }
    if ["/stuck", "/slow"].contains(&path.as_str()) {
        response.headers_mut().unwrap().insert("retry-after", if path == "/slow" { "1" } else { "0" }.parse().unwrap());
        seen.lock().unwrap().push(Value::Null);
    }
    if payload["identifiers"][0]["value"] == "slow.test" {
        tokio::time::sleep(Duration::from_millis(50)).await;
        seen.lock().unwrap().push(json!("answered"));
    }
    if path == "/list" {
        seen.lock().unwrap().push(json!("listed"));
    }
    let count = seen.lock().unwrap().len();
    let (status, body) = match path.as_str() {
        "/slow" => (200, order("shop.test", if count == 1 { "processing" } else { "invalid" })),
        "/stuck" => (200, json!({"status": "pending", "authorizations": [url("unreachable")], "finalize": ""})),
        "/unreachable" => {
            let challenge = json!({"type": "http-01", "url": "", "token": "t", "status": "pending", "error": problem("connection")});
            (200, json!({"status": "pending", "identifier": {"type": "dns", "value": "shop.test"}, "challenges": [challenge]}))
        }
        "/new" if payload["contact"] != json!(["mailto:ops@example.org"]) => (400, problem("invalidContact")),
        "/order" if payload["replaces"] == "nonce.id" && count < 8 => (400, problem("badNonce")),
        "/dir" => (200, json!({"newNonce": url("nonce"), "newAccount": url("new"), "newOrder": url("order"), "renewalInfo": url("ari")})),
        "/nonce" | "/new" => (200, json!({"status": "valid", "orders": url("list")})),
        "/order" if payload["identifiers"][0]["value"] == "limited.test" => (429, problem("rateLimited")),
        "/order" if payload["replaces"] == "old.id" => (409, problem("alreadyReplaced")),
        "/order" if payload["replaces"] == "lost.id" => (500, problem("serverInternal")),
        "/order" => (201, order("shop.test", "pending")),
        "/ari/a.b" => (200, json!({"suggestedWindow": {"start": "2030-01-01T00:00:00Z", "end": "2030-01-01T00:00:01Z"}})),
        "/list" => {
            response = response.header("link", format!("<{}>;rel=\"index\", <{}>;rel=\"next\"", url("dir"), url("list/2")));
            (200, json!({"orders": [url("open")]}))
        }
        "/list/2" => (200, json!({"orders": [url("finished"), url("gone")]})),
        "/open" => (200, order("shop.test", "pending")),
        "/finished" => (200, order("shop.test", "valid")),
        _ => (404, problem("malformed")),
    };
    Ok(response.status(status).body(body.to_string().into()).unwrap())
}

async fn account(settings: &v1::IngressSettings) -> Account {
    let (ca, (key, thumbprint)) = (Ca::new(settings).unwrap(), new_account_key().unwrap());
    let (url, orders_url) = ca.register(&key, "ops@example.org").await.unwrap();
    let account = ca.account(&v1::AcmeAccount { key_pkcs8: key.into(), url, orders_url, ..Default::default() }).await.unwrap();
    assert_eq!(account.inner.key_thumbprint(), thumbprint);
    account
}

#[tokio::test]
async fn a_rate_limit_has_the_time_that_the_ca_asks_for_and_is_not_retried() {
    let (settings, orders) = start().await;
    let error = account(&settings).await.new_order("limited.test", Some("a.b")).await.err().unwrap();
    assert_eq!(error.consequence, Consequence::Wait(Some(Duration::from_secs(7_200))));
    assert_eq!(error.problem.message, "a rate limit of the CA is reached: as the mock says");
    assert_eq!(orders.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn renewal_information_is_read_and_a_renewal_names_its_predecessor_if_the_ca_accepts_it() {
    let (settings, orders) = start().await;
    let account = account(&settings).await;
    let window = account.renewal_window("a.b").await.unwrap().unwrap();
    assert_eq!((window.start_ms, window.end_ms), (1_893_456_000_000, 1_893_456_001_000));
    assert!(account.renewal_window("other.id").await.is_err());
    for predecessor in ["a.b", "old.id", "lost.id"] {
        account.new_order("shop.test", Some(predecessor)).await.unwrap();
    }
    let replaced: Vec<Value> = orders.lock().unwrap().iter().map(|order| order["replaces"].clone()).collect();
    assert_eq!(replaced, [json!("a.b"), json!("old.id"), Value::Null, json!("lost.id"), Value::Null]);
}

#[tokio::test]
async fn a_lost_order_is_found_in_the_accounts_list() {
    let account = account(&start().await.0).await;
    let found = account.find_order("shop.test", &BTreeSet::new()).await.unwrap().unwrap();
    assert!(found.url().ends_with("/open"));
    assert!(account.find_order("other.test", &BTreeSet::new()).await.unwrap().is_none());
    assert!(account.find_order("shop.test", &BTreeSet::from([found.url().to_owned()])).await.unwrap().is_none());
}

#[tokio::test]
async fn no_order_is_created_or_listed_while_another_is_being_created() {
    let (settings, seen) = start().await;
    let (account, known) = (account(&settings).await, BTreeSet::new());
    let create = || Box::pin(account.new_order("slow.test", None));
    tokio::try_join!(create(), create(), create(), Box::pin(account.find_order("other.test", &known))).unwrap();
    let seen = seen.lock().unwrap();
    assert_eq!(seen.windows(2).filter(|pair| pair[0].is_object() && pair[1] == "answered").count(), 3, "{seen:?}");
}

#[tokio::test]
async fn a_ca_with_another_root_is_not_trusted() {
    let settings = v1::IngressSettings { acme_ca_pem: start().await.0.acme_ca_pem, ..start().await.0 };
    let error = Ca::new(&settings).unwrap().register(&new_account_key().unwrap().0, "ops@example.org").await.unwrap_err();
    assert!(error.problem.message.contains("certificate") && error.problem.hint.contains("--acme-ca"), "{error}");
}

#[tokio::test]
async fn a_renewal_keeps_its_predecessor_through_rejected_nonces() {
    let (settings, orders) = start().await;
    account(&settings).await.new_order("shop.test", Some("nonce.id")).await.unwrap();
    let replaced: Vec<Value> = orders.lock().unwrap().iter().map(|order| order["replaces"].clone()).collect();
    assert_eq!(replaced, vec![json!("nonce.id"); 8]);
}

#[tokio::test]
async fn an_order_is_polled_when_the_ca_says_and_a_pending_one_fails_with_its_challenge() {
    let settings = start().await.0;
    let account = account(&settings).await;
    let mut slow = account.order(&settings.acme_directory.replace("/dir", "/slow")).await.unwrap();
    let began = std::time::Instant::now();
    assert_eq!(slow.finish("shop.test", &[]).await.unwrap_err().problem.message, "the CA has ended the order");
    assert!(began.elapsed() >= Duration::from_secs(1));
    let mut stuck = account.order(&settings.acme_directory.replace("/dir", "/stuck")).await.unwrap();
    let error = stuck.finish("shop.test", &[]).await.unwrap_err();
    assert_eq!((error.problem.kind(), error.consequence), (v1::CertificateProblemKind::PortClosed, Consequence::Failed));
}
