//! Connections to tasks: their reuse, their retirement, and retries.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use tokio::net::TcpSocket;

use super::*;

const URL: &str = "https://shop.example/";

#[tokio::test]
async fn a_connection_is_reused_until_its_backend_changes_and_never_while_that_drains() {
    for h2c in [false, true] {
        let web = Task::start("web").await;
        let mut site = Site::start(vec![Route { h2c, ..route(SHOP, "/", &[web.address]) }]).await;
        let mut client = site.http2().await;
        assert_has(&client.get(URL).await, &["connection 0\n"]);
        site.change(|tables| tables.routes.push(route(BLOG, "/", &[]))).await;
        assert_has(&client.get(URL).await, &["connection 0\n"]);

        let mut other = client.clone();
        let held = tokio::spawn(async move { other.get("https://shop.example/hold").await });
        eventually(async || web.requests() == 3).await;
        assert!(site.change(|tables| tables.routes[0].backends[0].generation += 1).await.is_draining);
        assert_has(&client.get(URL).await, &["connection 1\n"]);
        // A request that does not end holds nothing back for long, and is not cut off.
        site.control().await.drain().await.unwrap();
        web.release();
        assert_has(&held.await.unwrap(), &["connection 0\n"]);
        eventually(async || web.closed() == 1).await;

        site.change(|tables| tables.routes[0].backends[0].draining = true).await;
        assert_has(&client.get(URL).await, &["connection 2\n"]);
        assert_has(&client.get(URL).await, &["connection 3\n"]);
        eventually(async || web.closed() == 4).await;
    }
}

#[tokio::test]
async fn a_node_with_several_tasks_gets_several_connections_from_a_single_client() {
    for h2c in [false, true] {
        let node = Task::start("node").await;
        let backends = vec![Backend { weight: 2, ..backend(node.address) }];
        let site = Site::start(vec![Route { h2c, backends, ..route(SHOP, "/", &[]) }]).await;
        let mut client = site.http2().await;
        for number in 0..16 {
            assert_has(&client.get(URL).await, &[&format!("connection {}\n", number % 8)]);
        }
    }
}

#[tokio::test]
async fn a_request_with_a_body_goes_on_to_the_next_backend_if_one_refuses() {
    let (web, closed) = (Task::start("web").await, TcpSocket::new_v4().unwrap());
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = closed.local_addr().unwrap();
    let mut site = Site::start(vec![route(SHOP, "/", &[address, web.address])]).await;
    let post = "POST / HTTP/1.1\r\nHost: shop.example\r\nConnection: close\r\nContent-Length: 5\r\n\r\norder";
    assert_has(&site.raw(post).await, &["HTTP/1.1 200", "body: order\n"]);
    assert_eq!(site.status().await.routes[0].backend_errors, 1);
    site.change(|tables| tables.routes[0].backends.truncate(1)).await;
    assert_has(&site.raw(post).await, &["HTTP/1.1 502", "does not accept connections"]);
}

#[tokio::test]
async fn only_an_idempotent_request_is_sent_again_when_its_connection_breaks() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let site = Site::start(vec![route(SHOP, "/", &[listener.local_addr().unwrap()])]).await;
    let seen = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&seen);
    // It answers one GET on each connection, and closes that when any other request has come.
    tokio::spawn(async move {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            let count = Arc::clone(&count);
            tokio::spawn(async move {
                let is_get = read_until(&mut stream, "\r\n\r\n").await.starts_with("GET");
                count.fetch_add(1, SeqCst);
                if is_get {
                    stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok").await.unwrap();
                    read_until(&mut stream, "\r\n\r\n").await;
                    count.fetch_add(1, SeqCst);
                }
            });
        }
    });
    for requests in [1, 3] {
        assert_has(&site.plain("GET /", "").await, &["HTTP/1.1 200"]);
        assert_eq!(seen.load(SeqCst), requests);
    }
    assert_has(&site.plain("POST /", "").await, &["HTTP/1.1 502"]);
    assert_eq!(seen.load(SeqCst), 4);
}
