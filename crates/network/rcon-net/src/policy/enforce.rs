//! Carries out the steps of network policy. Only a list that the host does not have yet needs an `nft` process.

use std::{collections::BTreeSet, io, net::IpAddr};

use rcon_netplan::{
    Namespace,
    policy::{Element, Installed, PolicyTables, Ruleset},
};

use super::{open_flows, support, tables};
use crate::{
    balancer::half_closed,
    capability, conntrack,
    execute::{Hands, not_there},
    handle::Handle,
    message, nf_tables,
    socket::Message,
    sysctl,
};

/// Conntrack does not see a connection while its bridge is unfiltered, and must not take its later segments for out of window.
const IGNORE_TCP_WINDOWS: &str = "net/netfilter/nf_conntrack_tcp_be_liberal";

/// The tables as this process has left them.
#[derive(Debug)]
pub(crate) struct Enforced {
    tables: PolicyTables,
    installed: Installed,
}

impl Hands {
    /// The tables in `rcon-overlay`. Call it before the namespace's other rules are observed, which accepts their generation.
    pub(crate) fn observe_policy(&mut self) -> io::Result<PolicyTables> {
        self.forget_policy_if_changed();
        if let Some(enforced) = &self.policy {
            return Ok(enforced.tables.clone());
        }
        let Some(overlay) = &mut self.overlay else { return Ok(PolicyTables::Absent) };
        Ok(if tables::existing(&mut overlay.netfilter)?.is_empty() { PolicyTables::Absent } else { PolicyTables::Unknown })
    }

    /// Sets whether a bridge's frames pass conntrack and the `inet` tables.
    pub(crate) fn filter_bridge(&mut self, name: &str, on: bool) -> io::Result<()> {
        let overlay = self.overlay.as_mut().ok_or_else(not_there)?;
        if on {
            support::load_br_netfilter([overlay, &self.host])?;
            overlay.run(|| sysctl::write(IGNORE_TCP_WINDOWS, "1").and_then(|()| half_closed::keep()))?;
        }
        overlay.route.execute(message::filter_bridge(name, on))
    }

    pub(crate) fn revoke_clients(&mut self, addresses: &BTreeSet<IpAddr>) -> io::Result<()> {
        let mut installed = self.take_installed()?;
        let is_revoked = |element: &Element| element.client().is_some_and(|client| addresses.contains(&client));
        let revoked: Vec<Element> = installed.elements.extract_if(.., is_revoked).collect();
        self.commit_policy(&tables::change_elements(&revoked, &[]))?;
        self.policy = Some(Enforced { tables: PolicyTables::Unknown, installed });
        Ok(())
    }

    /// Brings the tables to `wanted`. The addresses in `running` may have connections from before their first list.
    pub(crate) fn enforce_policy(&mut self, wanted: &PolicyTables, running: &[IpAddr]) -> io::Result<()> {
        let PolicyTables::Present(ruleset) = wanted else {
            (self.policy, self.final_denials) = (None, self.denials_in_kernel().ok());
            return self.commit_policy(&tables::delete_tables());
        };
        let mut installed = self.take_installed()?;
        if let Err(error) = self.track_open_flows(&installed, ruleset, running) {
            tracing::warn!(%error, "could not track the open connections of a container that gets an allow list; they may be reset");
        }
        let update = installed.update(ruleset);
        if !update.script.is_empty() {
            self.change_policy(|overlay| overlay.run(|| capability::load(&update.script)))?;
        }
        self.commit_policy(&tables::change_elements(&update.removed, &update.added))?;
        self.commit_policy(&tables::delete_objects(&update.unused))?;
        self.policy = Some(Enforced { tables: wanted.clone(), installed });
        Ok(())
    }

    /// Adds an element of [`Element::for_probes`], if the host has lists.
    pub(crate) fn admit_probes(&mut self, element: Element) -> io::Result<()> {
        if self.observe_policy()? == PolicyTables::Absent { Ok(()) } else { self.commit_policy(&tables::change_elements(&[], &[element])) }
    }

    fn track_open_flows(&mut self, installed: &Installed, ruleset: &Ruleset, running: &[IpAddr]) -> io::Result<()> {
        if running.is_empty() {
            return Ok(());
        }
        let judged: BTreeSet<IpAddr> = installed.servers().filter_map(conntrack::address).collect();
        let new: BTreeSet<IpAddr> = running.iter().copied().filter(|address| !judged.contains(address)).collect();
        let containers: BTreeSet<_> = new.iter().filter_map(|address| Some(ruleset.servers.get(address)?.container)).collect();
        let mut flows = Vec::new();
        for container in containers {
            let Some(handle) = self.containers.get_mut(&container) else { continue };
            let is_own = |address: IpAddr, peer: IpAddr| {
                let server = ruleset.servers.get(&address).filter(|_| new.contains(&address));
                server.is_some_and(|server| server.container == container && server.is_bridged_to(peer))
            };
            // With NET_ADMIN a container can invent entries, so it has no say about what another one with a list has opened.
            flows.extend(open_flows::read(&mut handle.netfilter)?.into_iter().filter(|flow| {
                let (client, server) = flow.ends();
                is_own(client, server) || (is_own(server, client) && !ruleset.servers.contains_key(&client))
            }));
        }
        open_flows::track(&mut self.overlay.as_mut().ok_or_else(not_there)?.netfilter, flows)
    }

    /// Until it is put back, the tables count as unknown.
    fn take_installed(&mut self) -> io::Result<Installed> {
        self.forget_policy_if_changed();
        match self.policy.take() {
            Some(enforced) => Ok(enforced.installed),
            None => tables::read(&mut self.overlay.as_mut().ok_or_else(not_there)?.netfilter),
        }
    }

    fn forget_policy_if_changed(&mut self) {
        self.policy.take_if(|_| !self.overlay.as_mut().is_some_and(|overlay| self.firewall.is_as_left(Namespace::Overlay, overlay)));
    }

    pub(super) fn commit_policy(&mut self, messages: &[Message]) -> io::Result<()> {
        if messages.is_empty() { Ok(()) } else { self.change_policy(|overlay| nf_tables::commit(&mut overlay.netfilter, messages)) }
    }

    fn change_policy(&mut self, transaction: impl FnOnce(&mut Handle) -> io::Result<()>) -> io::Result<()> {
        self.firewall.change_other_table(Namespace::Overlay, self.overlay.as_mut().ok_or_else(not_there)?, transaction)
    }
}
