//! Renewals, the handover to a successor, and the end.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use super::*;

const URL: &str = "https://shop.example/";
const GET: &[u8] = b"GET / HTTP/1.1\r\nHost: shop.example\r\n\r\n";

#[tokio::test]
async fn a_host_keeps_its_certificate_until_the_next_is_usable_and_without_any_the_port_is_closed() {
    let web = Task::start("web").await;
    let mut site = Site::start(vec![route(SHOP, "/", &[web.address])]).await;
    let mut open = site.http2().await;
    let (renewed, root) = certificate("second");
    assert_eq!(site.change(|tables| tables.certificates[0].id = renewed.id.clone()).await.missing, ["second"]);
    let applied = site.change(|tables| tables.certificates[0].keys = Some(Keys("garbage".to_owned()))).await;
    assert_eq!(applied.unusable["second"], "it has no private key");
    site.http2().await.get(URL).await;

    assert_eq!(site.change(|tables| tables.certificates = vec![renewed]).await, Applied::default());
    assert!(site.tls(SHOP, "h2").await.is_err());
    site.root = root;
    site.http2().await.get(URL).await;
    open.get(URL).await;

    assert_eq!(site.change(|tables| tables.certificates.clear()).await, Applied::default());
    assert_eq!(site.status().await.listening, [Port::Http]);
}

#[tokio::test]
async fn a_successor_takes_ports_and_keys_while_the_old_connections_follow_its_tables() {
    let (old, new) = (Task::start("old").await, Task::start("new").await);
    let mut site = Site::start(vec![route(SHOP, "/", &[old.address]), route(BLOG, "/", &[new.address])]).await;
    let mut multiplexed = site.http2().await;
    let mut kept_alive = TcpStream::connect(site.http).await.unwrap();
    kept_alive.write_all(GET).await.unwrap();
    read_until(&mut kept_alive, "END").await;

    let is_done = AtomicBool::new(false);
    let load = async {
        while !is_done.load(SeqCst) {
            site.http2().await.get("https://blog.example/").await;
        }
    };
    let mut successor = None;
    let upgrade = async {
        successor = Some(spawn(&site.directory, LONG_TICK, 4096).await);
        let before = new.requests();
        eventually(async || new.requests() > before + 10).await;
        is_done.store(true, SeqCst);
    };
    tokio::join!(load, upgrade);
    let predecessor = std::mem::replace(&mut site.process, successor.unwrap());

    let mut other = multiplexed.clone();
    let held = tokio::spawn(async move { other.get("https://shop.example/hold").await });
    eventually(async || old.requests() == 2).await;
    let applied = site.change(|tables| tables.routes[0].backends = vec![backend(new.address)]).await;
    assert_eq!(applied, Applied { is_draining: true, ..Applied::default() });
    old.release();
    site.control().await.drain().await.unwrap();
    assert_has(&held.await.unwrap(), &["old "]);
    assert_has(&multiplexed.get(URL).await, &["new "]);

    // An idle HTTP/1.1 connection is not closed under its client: its next response says so.
    let mut response = String::new();
    while !response.contains("connection: close\r\n") {
        kept_alive.write_all(GET).await.unwrap();
        response = read_until(&mut kept_alive, "END").await;
        assert_has(&response, &["HTTP/1.1 200", "new "]);
    }
    assert!(!predecessor.is_finished());
    drop((kept_alive, multiplexed));
    within(predecessor).await.unwrap().unwrap();
    assert_has(&site.http2().await.get(URL).await, &["new "]);
}

#[tokio::test]
async fn a_stopped_proxy_closes_its_sockets_at_once_and_ends_after_its_last_response() {
    let web = Task::start("web").await;
    let site = Site::start(vec![route(SHOP, "/", &[web.address])]).await;
    let stop = async {
        eventually(async || web.requests() == 1).await;
        site.control().await.stop().await.unwrap();
        assert!(UnixStream::connect(socket(&site.directory)).await.is_err());
        assert!(!site.process.is_finished());
        web.release();
    };
    let (response, ()) = tokio::join!(site.raw("GET /hold HTTP/1.1\r\nHost: shop.example\r\n\r\n"), stop);
    assert_has(&response, &["HTTP/1.1 200", "connection: close\r\n"]);
    within(site.process).await.unwrap().unwrap();
}
