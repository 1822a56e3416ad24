//! Keeps the load balancer's table in containers and in `rcon-overlay` up to date, over netlink alone.
//!
//! While the ruleset's generation shows that nobody else has changed a namespace, an update is a few map elements. Otherwise, as after a
//! restart, the table is replaced. Either is one transaction, and conntrack keeps open connections on their backends.

pub(crate) mod half_closed;
mod handshakes;
mod table;
mod udp_flows;

use std::{collections::BTreeSet, io};

use rcon_netplan::{Balancer, Frontend, Namespace, balancer::Change};
use rcon_types::Protocol;

use crate::{
    execute::{Hands, not_there},
    firewall::generation,
    nf_tables,
    socket::Message,
};

impl Hands {
    /// The load balancer that a namespace has. Call it before the namespace's other rules are observed, which accepts their generation.
    pub(crate) fn observe_balancer(&mut self, namespace: Namespace) -> io::Result<Balancer> {
        self.forget_balancer_if_changed(namespace);
        if let Some(installed) = self.balancers.get(&namespace) {
            return Ok(installed.clone());
        }
        let Some(handle) = self.handle(namespace) else { return Ok(Balancer::Absent) };
        Ok(if table::exists(&mut handle.netfilter)? { Balancer::Unknown } else { Balancer::Absent })
    }

    /// Brings the load balancer of a namespace to `wanted`.
    pub(crate) fn balance(&mut self, namespace: Namespace, wanted: &Balancer) -> io::Result<()> {
        self.forget_balancer_if_changed(namespace);
        // Until everything below has succeeded, the table counts as unknown.
        let installed = self.balancers.remove(&namespace);
        let (messages, stale) = match (&installed, wanted) {
            (Some(installed), Balancer::Vips(_) | Balancer::Mesh(_)) => {
                let change = Change::between(installed, wanted);
                (table::update(wanted, &change), Some(change.shrunk))
            }
            _ => (table::replace(wanted), None),
        };
        let is_mesh = namespace == Namespace::Overlay;
        let socket = &mut self.handle(namespace).ok_or_else(not_there)?.netfilter;
        // A new table inherits the record of UDP flows from the one that it replaces.
        let inherited = if is_mesh || stale.is_some() { BTreeSet::new() } else { udp_flows::used_vips(socket)? };
        let messages: Vec<Message> = messages.into_iter().chain(table::restore_udp_used(wanted, &inherited)).collect();
        self.commit_balancer(namespace, &messages)?;

        if stale.is_none() && *wanted != Balancer::Absent {
            self.set_conntrack_timeouts(namespace)?;
        }
        let socket = &mut self.handle(namespace).ok_or_else(not_there)?.netfilter;
        let is_udp = |frontend: &Frontend| matches!(frontend.port, Some((Protocol::Udp, _)));
        let suspects = match stale {
            None if is_mesh => wanted.pools().into_keys().filter(is_udp).collect(),
            None => inherited,
            Some(shrunk) if is_mesh || shrunk.is_empty() => shrunk.into_iter().filter(is_udp).collect(),
            Some(shrunk) => &udp_flows::used_vips(socket)? & &shrunk.into_iter().collect(),
        };
        udp_flows::delete_stale(socket, &suspects, wanted)?;
        if *wanted != Balancer::Absent {
            self.balancers.insert(namespace, wanted.clone());
        }
        Ok(())
    }

    /// Adapts conntrack in a namespace that gets a load balancer. The mesh's connections are translated in the host's namespace too.
    fn set_conntrack_timeouts(&mut self, namespace: Namespace) -> io::Result<()> {
        self.handle(namespace).ok_or_else(not_there)?.run(|| handshakes::expire_unanswered().and_then(|()| half_closed::keep()))?;
        if namespace == Namespace::Overlay {
            self.handle(Namespace::Host).ok_or_else(not_there)?.run(half_closed::keep)?;
        }
        Ok(())
    }

    fn forget_balancer_if_changed(&mut self, namespace: Namespace) {
        if !self.balancers.contains_key(&namespace) {
            return;
        }
        let unchanged = match namespace {
            Namespace::Container(id) => {
                let now = self.containers.get_mut(&id).and_then(|handle| generation(&mut handle.netfilter).ok());
                now.is_some() && self.redirected.get(&id).copied() == now
            }
            _ => self.overlay.as_mut().is_some_and(|handle| self.firewall.is_as_left(namespace, handle)),
        };
        if !unchanged {
            self.balancers.remove(&namespace);
        }
    }

    /// Commits a transaction and records the new generation as ours, so that it is not taken for somebody else's change.
    fn commit_balancer(&mut self, namespace: Namespace, messages: &[Message]) -> io::Result<()> {
        if messages.is_empty() {
            return Ok(());
        }
        let Namespace::Container(id) = namespace else {
            let overlay = self.overlay.as_mut().ok_or_else(not_there)?;
            return self.firewall.change_other_table(namespace, overlay, |overlay| nf_tables::commit(&mut overlay.netfilter, messages));
        };
        let socket = &mut self.containers.get_mut(&id).ok_or_else(not_there)?.netfilter;
        nf_tables::commit(socket, messages)?;
        let now = generation(socket)?;
        if let Some(ours) = self.redirected.get_mut(&id).filter(|ours| ours.wrapping_add(1) == now) {
            *ours = now;
        }
        Ok(())
    }
}
