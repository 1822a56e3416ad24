//! Server errors are noticed, and end, without clients.

use std::sync::atomic::{AtomicU16, Ordering::SeqCst};

use super::*;
use crate::{control::Fault, limits};

/// A task that answers with `status`, and passes on the heads of its requests.
async fn task(status: Arc<AtomicU16>) -> (SocketAddr, mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, (heads, received)) = (listener.local_addr().unwrap(), mpsc::channel(256));
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            if stream.peek(&mut [0]).await.is_ok_and(|count| count > 0) {
                let _ = heads.try_send(read_until(&mut stream, "\r\n\r\n").await);
                let response = format!("HTTP/1.1 {} X\r\nContent-Length: 0\r\nConnection: close\r\n\r\n", status.load(SeqCst));
                let _ = stream.write_all(response.as_bytes()).await;
            }
        }
    });
    (address, received)
}

async fn until(site: &Site, fault: Option<Fault>) {
    eventually(async || site.status().await.routes.iter().all(|route| (route.fault, route.connected) == (fault, Some(true)))).await;
}

#[tokio::test]
async fn a_new_backend_is_judged_by_its_own_responses_until_they_change() {
    let status = Arc::new(AtomicU16::new(500));
    let (address, mut heads) = task(Arc::clone(&status)).await;
    let mut site = Site::start_with(vec![route("*.example", "/api", &[address])], limits::TICK, 4096).await;
    until(&site, Some(Fault::ServerErrors)).await;
    assert_has(&heads.recv().await.unwrap(), &["HEAD /api HTTP/1.1", "Host: rcon-route-check.example", "User-Agent: rcon-route-check"]);
    status.store(404, SeqCst);
    until(&site, None).await;

    status.store(503, SeqCst);
    site.change(|tables| tables.routes[0].backends[0].generation += 1).await;
    until(&site, Some(Fault::ServerErrors)).await;
    status.store(501, SeqCst);
    site.change(|tables| tables.routes[0].backends[0].generation += 1).await;
    assert_eq!(site.status().await.routes[0].fault, None);
    until(&site, None).await;
}

#[tokio::test]
async fn the_responses_to_clients_count_only_for_their_route() {
    let (address, _heads) = task(Arc::new(AtomicU16::new(502))).await;
    let site = Site::start(vec![route(SHOP, "/", &[address]), route(BLOG, "/", &[address])]).await;
    for _ in 0..limits::FAILING_RESPONSES {
        assert_eq!(site.status().await.routes[0].fault, None);
        assert_has(&site.plain("GET /", "").await, &["HTTP/1.1 502"]);
    }
    assert_eq!(site.status().await.routes.iter().map(|route| route.fault).collect::<Vec<_>>(), [Some(Fault::ServerErrors), None]);
}
