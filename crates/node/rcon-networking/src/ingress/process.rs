//! Starts, replaces, configures and stops the proxy's process, and binds its ports.

use std::{io, os::fd::OwnedFd};

use rcon_helper::shared_port::{Recipient, SharedPort};
use rcon_ingress::control::{Applied, Client, Keys, Port};
use rcon_types::{Failure, FailureKind, Protocol, htpasswd::Htpasswd};

use super::{Ingress, Wanted, key_id};
use crate::ports::holder_of_port;

/// What became of tables that the proxy has taken.
pub(super) struct Configured {
    /// The connection on which to wait, if requests still run on retired connections.
    pub(super) draining: Option<Client>,
    /// A port or a key that it cannot use.
    pub(super) problem: Option<Failure>,
}

impl Ingress {
    pub(super) async fn stop(&self) -> Result<Configured, Failure> {
        self.missing.send_if_modified(|missing| !std::mem::take(missing).is_empty());
        if let Some(stream) = self.helper.running().await {
            Client::new(stream).stop().await?;
        }
        Ok(Configured { draining: None, problem: None })
    }

    pub(super) async fn configure(&self, wanted: &Wanted) -> Result<Configured, Failure> {
        let mut client = Client::new(self.helper.connect().await?);
        let applied = self.send_tables(&mut client, wanted).await?;
        let missing: Vec<_> = wanted
            .certificates
            .iter()
            .filter(|wire| {
                let id = key_id(&wire.id, wire.version);
                applied.missing.contains(&id) && !self.keys.borrow().contains_key(&id)
            })
            .cloned()
            .collect();
        self.missing.send_if_modified(|known| std::mem::replace(known, missing) != *known);
        let mut problem = wanted.tables.certificates.iter().find_map(|own| Some(unusable(&own.hosts, applied.unusable.get(&own.id)?)));
        // Port 80 last, so that its problem is the one that is shown: without it there are no certificates.
        for port in applied.unbound.into_iter().rev() {
            match self.bind(port) {
                Ok(socket) => Client::new(self.helper.connect().await?).listen(port, socket).await?,
                Err(error) => problem = Some(cannot_bind(port, &error).await),
            }
        }
        Ok(Configured { draining: applied.is_draining.then_some(client), problem })
    }

    fn bind(&self, port: Port) -> io::Result<OwnedFd> {
        if port == Port::SharedHttps {
            return Ok(SharedPort::open(&self.helper.socket().with_file_name("."))?.listen(Recipient::Routes)?.into());
        }
        rcon_ingress::bind(port.number())
    }

    /// Sends the tables, and again with the keys that the proxy lacks and this process has.
    async fn send_tables(&self, client: &mut Client, wanted: &Wanted) -> Result<Applied, Failure> {
        let applied = client.set_tables(wanted.tables.clone()).await?;
        if !applied.missing.iter().any(|id| self.keys.borrow().contains_key(id)) {
            return Ok(applied);
        }
        let mut tables = wanted.tables.clone();
        for certificate in tables.certificates.iter_mut().filter(|certificate| applied.missing.contains(&certificate.id)) {
            certificate.keys = self.keys.borrow().get(&certificate.id).map(|key| Keys(String::from_utf8_lossy(&key.pem).into_owned()));
        }
        for (id, users) in tables.users.iter_mut().filter(|(id, _)| applied.missing.contains(id)) {
            // The routes of an invalid file stay closed, and the managers show why.
            *users = self.keys.borrow().get(id).and_then(|file| Htpasswd::parse(&file.pem).ok());
        }
        client.set_tables(tables).await
    }
}

fn unusable(hosts: &[String], why: &str) -> Failure {
    let host = hosts.first().map_or("", String::as_str);
    Failure::new(FailureKind::InvalidArgument, format!("the proxy cannot use the certificate for {host}: {why}"))
        .hint("replace it; `rconctl certificate ls` shows its name")
}

async fn cannot_bind(port: Port, error: &io::Error) -> Failure {
    let number = port.number();
    let why = if error.kind() == io::ErrorKind::AddrInUse {
        let holder = rcon_spawn::blocking(move || holder_of_port(Protocol::Tcp, number)).await.ok().flatten();
        format!("it is in use by {}", holder.as_deref().unwrap_or("another program"))
    } else {
        error.to_string()
    };
    let hint = "stop the program or container that has the port (`rconctl ps` shows published ports), or leave the node out with \
                `rconctl swarm update --ingress-constraint`";
    Failure::new(FailureKind::FailedPrecondition, format!("the proxy cannot listen on port {number}: {why}")).hint(hint)
}
