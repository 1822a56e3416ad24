//! The proxy's side of the control socket, and the end of the process.
//!
//! A process that has handed its ports over still serves the connections that it has. Its successor passes every change of the tables on to
//! it, so that it too retires its pools before a task stops.

use std::{
    io,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use rcon_helper::{control, handover};
use rcon_types::Backoff;
use tokio::{
    io::BufReader,
    net::{UnixListener, UnixStream},
    sync::{Mutex, Semaphore, watch},
    task::spawn_blocking,
    time::{sleep, timeout},
};
use tracing::{debug, warn};

use super::{Started, listeners::Listeners};
use crate::{
    access_log::AccessLog,
    backend::{check_backends, probe_backends},
    control::{Applied, Client, Port, Reply, Request, Status, Tables},
    limits,
    proxy::Proxy,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Serving,
    HandedOver,
    /// Handed over, and the successor no longer sends tables.
    Orphaned,
    Stopped,
}

pub(crate) struct Server {
    proxy: Arc<Proxy>,
    listeners: Mutex<Listeners>,
    predecessor: Mutex<Option<Client>>,
    phase: watch::Sender<Phase>,
    /// Held while the control socket is open.
    control: Semaphore,
    /// One permit for each connection to it.
    connections: Arc<Semaphore>,
}

impl Server {
    pub(crate) async fn run(proxy: Proxy, started: Started) -> io::Result<()> {
        let server = Arc::new(Self {
            proxy: Arc::new(proxy),
            listeners: Mutex::default(),
            predecessor: Mutex::default(),
            phase: watch::Sender::new(Phase::Serving),
            control: Semaphore::new(0),
            connections: Arc::new(Semaphore::new(limits::CONTROL_CONNECTIONS)),
        });
        let Started { control, listeners, predecessor, mut starting } = started;
        let control = UnixListener::from_std(control)?;
        if let Some(link) = predecessor {
            server.listeners.lock().await.adopt(&server.proxy, listeners).await?;
            *server.predecessor.lock().await = Some(Client::new(UnixStream::from_std(link)?).with_deadline(limits::CONTROL_PREDECESSOR));
        }
        starting.confirm();
        let serve = async {
            tokio::select! {
                () = server.accept(control) => {}
                () = server.reached(Phase::HandedOver) => {}
            }
            server.control.close();
            server.drain_clients().await;
        };
        tokio::select! {
            () = serve => {}
            () = server.sweep_pools() => {}
            () = probe_backends(&server.proxy.table, server.proxy.scaled(limits::PROBE)) => {}
            () = check_backends(&server.proxy) => {}
            () = server.write_access_log() => {}
        }
        if let Some(log) = &server.proxy.access_log {
            log.flush();
        }
        Ok(())
    }

    async fn reached(&self, wanted: Phase) {
        // The sender is in `self`.
        let _ = self.phase.subscribe().wait_for(|phase| *phase >= wanted).await;
    }

    async fn accept(self: &Arc<Self>, control: UnixListener) {
        while let Ok(permit) = Arc::clone(&self.connections).acquire_owned().await {
            let Ok((stream, _)) = control.accept().await else {
                sleep(limits::ACCEPT_PAUSE).await;
                continue;
            };
            let server = Arc::clone(self);
            tokio::spawn(async move {
                let mut is_successor = false;
                if let Err(error) = server.converse(BufReader::new(stream), &mut is_successor).await {
                    debug!(%error, "a connection to the control socket failed");
                }
                if is_successor && *server.phase.borrow() == Phase::HandedOver {
                    server.phase.send_replace(Phase::Orphaned);
                }
                drop(permit);
            });
        }
    }

    async fn converse(&self, mut stream: BufReader<UnixStream>, is_successor: &mut bool) -> io::Result<()> {
        while let Some(request) = control::read::<Request>(&mut stream).await? {
            let reply = match request {
                Request::SetTables(tables) => Reply::Applied(self.set_tables(tables).await),
                Request::Drain => {
                    tokio::join!(self.proxy.drain(), self.drain_predecessor());
                    Reply::Done
                }
                Request::Status => {
                    let listening = self.listeners.lock().await.ports();
                    Reply::Status(Status { listening, ..self.proxy.status() })
                }
                Request::Export => {
                    *is_successor = true;
                    Reply::Exported(self.proxy.export())
                }
                Request::Listen => return self.take_listeners(stream).await,
                Request::HandOver => return self.hand_over(stream).await,
                Request::Stop => return self.stop(stream).await,
            };
            control::write(stream.get_mut(), &reply).await?;
        }
        Ok(())
    }

    async fn set_tables(&self, tables: Tables) -> Applied {
        let mut predecessor = self.predecessor.lock().await;
        let copy = predecessor.is_some().then(|| tables.clone());
        let https = if tables.shares_https { Port::SharedHttps } else { Port::Https };
        let has_certificates = !tables.certificates.is_empty();
        let mut applied = self.proxy.set_tables(tables);
        // A first order does not open the port while other hosts wait for their keys: their clients are to try the next node.
        let has_keys = if has_certificates { !self.proxy.keys.is_empty() } else { self.proxy.keys.awaits_first_order() };
        let serves_tls = has_keys || self.proxy.table.load().has_passthrough;
        if let (Some(client), Some(tables)) = (predecessor.as_mut(), copy) {
            match client.set_tables(tables).await {
                Ok(theirs) => applied.is_draining |= theirs.is_draining,
                // It has ended; or it hangs, and closes its connections when it finds the link closed.
                Err(_) => *predecessor = None,
            }
        }
        let mut listeners = self.listeners.lock().await;
        let wanted: &[Port] = if serves_tls { &[Port::Http, https] } else { &[Port::Http] };
        for port in listeners.ports() {
            if !wanted.contains(&port) {
                listeners.close(port).await;
            }
        }
        applied.unbound = wanted.iter().copied().filter(|port| !listeners.ports().contains(port)).collect();
        applied
    }

    async fn drain_predecessor(&self) {
        let mut predecessor = self.predecessor.lock().await;
        if let Some(client) = predecessor.as_mut()
            && client.drain().await.is_err()
        {
            *predecessor = None;
        }
    }

    async fn take_listeners(&self, mut stream: BufReader<UnixStream>) -> io::Result<()> {
        control::write(stream.get_mut(), &Reply::Done).await?;
        let stream = stream.into_inner().into_std()?;
        let (taking, sockets) = spawn_blocking(move || handover::receive::<Port, 1>(stream)).await??;
        self.listeners.lock().await.adopt(&self.proxy, sockets).await?;
        taking.confirm()
    }

    async fn hand_over(&self, stream: BufReader<UnixStream>) -> io::Result<()> {
        let sockets = self.listeners.lock().await.duplicate();
        if handover::answer(stream, sockets).await {
            self.leave(Phase::HandedOver).await;
        }
        Ok(())
    }

    async fn stop(&self, mut stream: BufReader<UnixStream>) -> io::Result<()> {
        let predecessor = self.predecessor.lock().await.take();
        if let Some(mut client) = predecessor
            && let Err(failure) = client.stop().await
        {
            debug!(%failure, "the previous proxy has ended already");
        }
        // The process does not end before the reply is written.
        let _listeners = {
            let mut listeners = self.listeners.lock().await;
            self.close_ports(&mut listeners, Phase::Stopped).await;
            listeners
        };
        // Whoever gets the reply finds the control socket closed: that is when this fails.
        let _ = self.control.acquire().await;
        control::write(stream.get_mut(), &Reply::Done).await
    }

    async fn leave(&self, phase: Phase) {
        let mut listeners = self.listeners.lock().await;
        self.close_ports(&mut listeners, phase).await;
    }

    async fn close_ports(&self, listeners: &mut Listeners, phase: Phase) {
        for port in listeners.ports() {
            listeners.close(port).await;
        }
        self.proxy.is_leaving.store(true, Relaxed);
        self.phase.send_modify(|current| *current = phase.max(*current));
    }

    /// Returns when the last client has gone, or the time for that is over.
    async fn drain_clients(&self) {
        let closed = async {
            let mut pause = Backoff::new(limits::DRAIN_POLL, limits::TICK);
            while self.proxy.admission.connections() > 0 {
                sleep(pause.advance()).await;
            }
        };
        let deadline = async {
            // Either ends the grace period.
            let _ = timeout(self.proxy.scaled(limits::HANDOVER_GRACE), self.reached(Phase::Orphaned)).await;
            self.proxy.is_ending.store(true, Relaxed);
            if timeout(limits::HANDOVER_DRAIN, self.reached(Phase::Stopped)).await.is_ok() {
                sleep(self.proxy.scaled(limits::STOP_DRAIN)).await;
            }
        };
        tokio::select! {
            () = closed => {}
            () = deadline => warn!(connections = self.proxy.admission.connections(), "closing the connections that are still open"),
        }
        drop(self.listeners.lock().await);
    }

    async fn sweep_pools(&self) {
        loop {
            sleep(limits::POOL_SWEEP).await;
            let now = Instant::now();
            self.proxy.table.load().pools().for_each(|pool| pool.sweep(now));
        }
    }

    async fn write_access_log(&self) {
        let interval = if self.proxy.access_log.is_some() { limits::ACCESS_LOG_FLUSH } else { Duration::MAX };
        loop {
            sleep(interval).await;
            if self.proxy.access_log.as_ref().is_some_and(AccessLog::has_pending) {
                let proxy = Arc::clone(&self.proxy);
                if let Err(error) = spawn_blocking(move || proxy.access_log.as_ref().map(AccessLog::flush)).await {
                    warn!(%error, "could not write the access log");
                }
            }
        }
    }
}
