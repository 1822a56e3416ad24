//! The steps of network policy. Their place in a plan is what makes it fail closed:
//!
//! 1. Ports and forwarding entries that are not wanted go. A port that the kernel will remove with its container's namespace is set down.
//! 2. Their addresses leave the sets of clients, while the firewall still keeps others from using them.
//! 3. The firewall reserves new addresses, and accepts the packets of bridges that are about to be filtered.
//! 4. Bridges are filtered, and the lists are updated.
//! 5. New ports and forwarding entries come. A failure before this skips them.

use std::net::IpAddr;

use super::Planner;
use crate::{
    kernel::{Link, Namespace, NamespaceState},
    policy::PolicyTables,
    step::{Action, Scope},
};

impl<'a> Planner<'a> {
    /// An address that passes to another endpoint in one step loses its connections, on which the new owner's packets would be replies.
    pub(super) fn remove_from_filtered_bridge(&mut self, name: &str, observed: &Link, wanted: &Link) {
        let scope = self.scope(Namespace::Overlay, name);
        let reused = observed.neighbours.iter().filter(|(address, mac)| wanted.neighbours.get(address).is_some_and(|new| new != *mac));
        let addresses: Vec<IpAddr> = reused.map(|(address, _)| *address).collect();
        if !wanted.filtered {
            self.push(scope, Namespace::Overlay, Action::FilterBridge { name: name.to_owned(), on: false });
        } else if !addresses.is_empty() {
            self.push(scope, Namespace::Overlay, Action::ForgetFlows { addresses });
        }
    }

    pub(super) fn revoke_clients(&mut self) {
        let addresses = self.revoked();
        if !addresses.is_empty() {
            self.push(Scope::Host, Namespace::Overlay, Action::RevokeClients { addresses });
        }
    }

    pub(super) fn enforce_policy(&mut self) {
        let empty = NamespaceState::default();
        let wanted = self.wanted.state.namespaces.get(&Namespace::Overlay).unwrap_or(&empty);
        for (name, bridge) in wanted.links.iter().filter(|(_, link)| link.filtered) {
            if self.kept(Namespace::Overlay, name, bridge).is_some_and(|there| !there.filtered) {
                self.push(Scope::Host, Namespace::Overlay, Action::FilterBridge { name: name.clone(), on: true });
            }
        }
        // A bridge that is created again loses its addresses and gets them back.
        if wanted.policy != *self.observed_policy() || !self.revoked().is_empty() {
            let action = Action::EnforcePolicy { tables: wanted.policy.clone(), running: self.running(&wanted.policy) };
            self.push(Scope::Host, Namespace::Overlay, action);
        }
    }

    fn observed_policy(&self) -> &'a PolicyTables {
        self.observed.namespaces.get(&Namespace::Overlay).map_or(&PolicyTables::Absent, |state| &state.policy)
    }

    fn revoked(&self) -> Vec<IpAddr> {
        let gone = self.forgotten.get(&Namespace::Overlay).filter(|_| *self.observed_policy() != PolicyTables::Absent);
        gone.into_iter().flatten().copied().collect()
    }

    /// The addresses that get their first `allow_from`, or may, and whose interfaces are not about to be created.
    fn running(&self, wanted: &PolicyTables) -> Vec<IpAddr> {
        let PolicyTables::Present(wanted) = wanted else { return Vec::new() };
        let is_judged =
            |address: &IpAddr| matches!(self.observed_policy(), PolicyTables::Present(old) if old.servers.contains_key(address));
        let servers = wanted.servers.iter().filter(|(address, server)| {
            let namespace = Namespace::Container(server.container);
            let mut links = self.wanted.state.namespaces.get(&namespace).into_iter().flat_map(|state| &state.links);
            !is_judged(address)
                && links.all(|(name, link)| {
                    link.addresses.iter().all(|own| own.addr() != **address) || self.kept(namespace, name, link).is_some()
                })
        });
        servers.map(|(address, _)| *address).collect()
    }
}
