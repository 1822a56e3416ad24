//! Requests and clients that reach no task.

use super::*;

#[tokio::test]
async fn an_ambiguous_or_oversized_request_is_refused_and_ends_its_connection() {
    let web = Task::start("web").await;
    let site = Site::start(vec![route(SHOP, "/", &[web.address])]).await;
    let smuggled = "0\r\n\r\nGET / HTTP/1.1\r\nHost: shop.example\r\n\r\n";
    let large = |kib: usize| format!("Cookie: {}\r\n", "a".repeat(kib << 10));
    for (start, headers, status) in [
        ("POST /", "Content-Length: 5\r\nTransfer-Encoding: chunked\r\n".to_owned(), 400),
        ("POST /", "Transfer-Encoding: chunked\r\nContent-Length: 5\r\n".to_owned(), 400),
        ("POST /", "Content-Length: 5\r\nContent-Length: 6\r\n".to_owned(), 400),
        ("POST /", "Content-Length: +5\r\n".to_owned(), 400),
        ("POST /", "Transfer-Encoding : chunked\r\n".to_owned(), 400),
        ("POST /", "Transfer-Encoding: identity\r\nTransfer-Encoding: chunked\r\n".to_owned(), 400),
        ("POST /", "Transfer-Encoding: gzip, chunked\r\n".to_owned(), 501),
        ("GET /", "Host: blog.example\r\n".to_owned(), 400),
        ("GET /a/..%2f..%2fb", String::new(), 400),
        ("CONNECT shop.example:80", String::new(), 501),
        ("GET /", large(64), 431),
        ("GET /", large(1024), 431),
        ("GET /", "A: b\r\n".repeat(crate::limits::HEADERS), 431),
    ] {
        let response = site.raw(&format!("{start} HTTP/1.1\r\nHost: shop.example\r\n{headers}\r\n{smuggled}")).await;
        let is_only_response = response.starts_with(&format!("HTTP/1.1 {status}")) && response.matches("HTTP/1.1 ").count() == 1;
        assert!(is_only_response, "{start} {headers:.80}: {response}");
    }
    assert_eq!(web.accepted(), 0);
    assert_eq!(site.status().await.refusals["ambiguous_length"], 3);
    assert_has(&site.plain("GET /", &large(60)).await, &["HTTP/1.1 200"]);
}

#[tokio::test]
async fn a_client_that_stops_in_its_handshake_head_or_body_is_dropped() {
    let web = Task::start("web").await;
    let site = Site::start_with(vec![route(SHOP, "/", &[web.address])], Duration::from_millis(20), 4096).await;
    assert_eq!(rest_of(&mut TcpStream::connect(site.https).await.unwrap()).await, "");
    assert_eq!(site.raw("").await, "");
    assert_eq!(site.raw("GET / HTTP/1.1\r\nHost: shop.example\r\n").await, "");
    assert_has(&site.plain("POST /", "Content-Length: 5\r\n").await, &["HTTP/1.1 408"]);
    // The route is not one for gRPC.
    assert_has(&site.plain("POST /", "Content-Type: application/grpc\r\nContent-Length: 5\r\n").await, &["HTTP/1.1 408"]);
    eventually(async || site.status().await.connections == 0).await;
    assert_eq!(site.status().await.refusals, [("slow_client".to_owned(), 5)].into());
}

#[tokio::test]
async fn one_client_gets_only_its_share_of_connections_and_requests() {
    let web = Task::start("web").await;
    let site = Site::start_with(vec![route(SHOP, "/", &[web.address])], LONG_TICK, crate::limits::CLIENT_SHARE).await;
    let mut client = site.http2().await;
    assert_eq!(site.raw("").await, "");
    let mut other = client.clone();
    let held = tokio::spawn(async move { other.get("https://shop.example/hold").await });
    eventually(async || web.requests() == 1).await;
    assert_eq!(client.send(Request::get("https://shop.example/").body(Frames(None)).unwrap()).await.status(), 503);
    web.release();
    held.await.unwrap();
    eventually(async || site.status().await.requests == 0).await;
    client.get("https://shop.example/").await;
    assert_eq!(site.status().await.refusals.into_keys().collect::<Vec<_>>(), ["too_many_connections", "too_many_requests"]);
}
