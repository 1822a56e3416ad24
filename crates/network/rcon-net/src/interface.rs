//! One-time changes to an interface of a container: moving in one that a network plugin made, moving it back, adding addresses.
//!
//! The reconcile loop neither repeats nor undoes any of this.

use std::{fs::File, io, net::IpAddr, os::fd::AsRawFd, path::PathBuf};

use ipnet::IpNet;
use rcon_netplan::kernel::Route;
use rcon_types::MacAddr;

use crate::{NetError, host_net::blocking, message, namespace, reading, socket::Netlink, sysctl};

/// An interface in a container's network namespace.
#[derive(Debug, Clone)]
pub struct ContainerInterface {
    /// The namespace's file.
    pub namespace: PathBuf,
    /// The name inside, such as `eth0`.
    pub name: String,
}

/// How an interface is set up inside the container.
#[derive(Debug, Clone, Default)]
pub struct InterfaceSettings {
    /// With the lengths of their prefixes.
    pub addresses: Vec<IpNet>,
    /// Destinations with their next hops; without one the destination is on the link.
    pub routes: Vec<(IpNet, Option<IpAddr>)>,
    /// Each becomes a default route.
    pub gateways: Vec<IpAddr>,
    /// The metric of these default routes.
    pub metric: u32,
}

impl ContainerInterface {
    /// Moves the host's interface `source` into the container under this name. Returns its MAC address, if it has one.
    ///
    /// # Errors
    /// When the host has no such interface, or the kernel refuses.
    pub async fn move_in(&self, source: String, mac: Option<MacAddr>) -> Result<Option<MacAddr>, NetError> {
        self.run(format!("move the host's interface `{source}` to"), move |this, target| {
            let mut host = Netlink::route()?;
            let index = reading::index_of(&mut host, &source)?;
            if let Some(mac) = mac {
                host.execute(message::set_up(index, false))?;
                host.execute(message::set_mac(index, mac))?;
            }
            host.execute(message::move_link(index, target.as_raw_fd(), &this.name))?;
            namespace::enter(target, || Ok(this.find(&mut Netlink::route()?)?.and_then(|link| link.mac)))
        })
        .await
    }

    /// Sets the interface up, and adds addresses and routes.
    ///
    /// # Errors
    /// When the kernel refuses one of them.
    pub async fn configure(&self, settings: InterfaceSettings) -> Result<(), NetError> {
        self.run("add addresses and routes to".to_owned(), move |this, target| {
            namespace::enter(target, || configure(&this.name, &settings))
        })
        .await
    }

    /// Moves the interface back to the host as `source`. Does nothing if it is gone, or if the one of this name has another `mac`.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub async fn move_out(&self, source: String, mac: Option<MacAddr>) -> Result<(), NetError> {
        if !namespace::exists(&self.namespace) {
            return Ok(());
        }
        self.run(format!("return `{source}` to the host from"), move |this, target| {
            let host = File::open("/proc/thread-self/ns/net")?;
            namespace::enter(target, || {
                let mut socket = Netlink::route()?;
                match this.find(&mut socket)?.filter(|link| link.mac == mac) {
                    Some(link) => socket.execute(message::move_link(link.index, host.as_raw_fd(), &source)),
                    None => Ok(()),
                }
            })
        })
        .await
    }

    fn find(&self, socket: &mut Netlink) -> io::Result<Option<reading::RawLink>> {
        Ok(reading::links(socket)?.into_iter().find(|link| link.name == self.name))
    }

    async fn run<T: Send + 'static>(
        &self,
        action: String,
        work: impl FnOnce(&Self, &File) -> io::Result<T> + Send + 'static,
    ) -> Result<T, NetError> {
        let this = self.clone();
        blocking(move || {
            let done = File::open(&this.namespace).and_then(|target| work(&this, &target));
            done.map_err(|source| NetError::Interface { action, name: this.name, source })
        })
        .await
    }
}

fn configure(name: &str, settings: &InterfaceSettings) -> io::Result<()> {
    let mut socket = Netlink::route()?;
    let index = reading::index_of(&mut socket, name)?;
    if settings.addresses.iter().any(|address| address.addr().is_ipv6()) {
        sysctl::write_if_present(&format!("net/ipv6/conf/{name}/disable_ipv6"), "0")?;
    }
    socket.execute(message::set_up(index, true))?;
    for address in &settings.addresses {
        socket.execute(message::add_address(index, *address))?;
    }
    let route = |destination, gateway| Route { destination, gateway, link: name.to_owned() };
    for (destination, gateway) in &settings.routes {
        socket.execute(message::add_route(index, &route(*destination, *gateway)))?;
    }
    for gateway in &settings.gateways {
        let everything = IpNet::new_assert(*gateway, 0).trunc();
        socket.execute(message::add_route_with_metric(index, &route(everything, Some(*gateway)), settings.metric))?;
    }
    Ok(())
}
