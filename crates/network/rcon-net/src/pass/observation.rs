//! Reads from the kernel what a pass does not know.

use std::collections::{BTreeMap, HashMap, HashSet};

use rcon_netplan::{
    Changes, KernelState, Namespace, Wanted,
    kernel::{Link, LinkKind, NamespaceState, Route},
};
use rcon_types::ContainerId;

use super::Network;
use crate::{
    NetError, firewall,
    handle::Handle,
    observe::{self, Seen},
};

/// The namespaces that containers' ports are in.
const HUBS: [Namespace; 2] = [Namespace::Host, Namespace::Overlay];

/// What is known of the kernel without asking it.
pub(super) enum Known<'a> {
    Nothing,
    /// What the last pass left. The host's namespace and that of the overlays may have changed since.
    Doubtful(KernelState),
    /// What the last pass left of the part that these changes concern. The rest is of no interest.
    Part(KernelState, &'a Changes),
}

impl Network {
    /// What is there: looked at, or believed where that is allowed and known.
    pub(super) fn observe(&mut self, wanted: &Wanted, known: Known<'_>) -> Result<KernelState, NetError> {
        let mut seen: BTreeMap<Namespace, Seen> = BTreeMap::new();
        let ids: Vec<ContainerId> = match &known {
            Known::Part(_, changes) => changes.containers.iter().copied().filter(|id| self.hands.containers.contains_key(id)).collect(),
            Known::Nothing | Known::Doubtful(_) => self.hands.containers.keys().copied().collect(),
        };
        let (mut believed, before) = match known {
            Known::Doubtful(state) => self.look_at_hubs(state, &mut seen)?,
            Known::Part(state, _) => (state, KernelState::default()),
            Known::Nothing => Default::default(),
        };
        believed.namespaces.retain(|namespace, state| !moves_default_route(*namespace, state, wanted));
        let mut unknown: HashSet<Namespace> = seen.keys().copied().collect();
        if believed.namespaces.is_empty() {
            unknown.extend(HUBS);
        }
        unknown.extend(ids.into_iter().map(Namespace::Container).filter(|id| !believed.namespaces.contains_key(id)));
        if unknown.is_empty() {
            return Ok(believed);
        }
        let unseen: Vec<Namespace> = unknown.iter().copied().filter(|namespace| !seen.contains_key(namespace)).collect();
        for namespace in unseen {
            if let Some(handle) = self.hands.handle(namespace) {
                seen.insert(namespace, observe::look(handle, namespace)?);
            }
        }
        // The other end of each pair is in one of these. A new container has none, and its start does not wait for all ports of the host.
        if seen.values().any(Seen::has_pairs) {
            for namespace in HUBS {
                if let (false, Some(handle)) = (seen.contains_key(&namespace), self.hands.handle(namespace)) {
                    seen.insert(namespace, observe::look(handle, namespace)?);
                }
            }
        }
        self.hands.renamed.retain(|(namespace, _), _| !seen.contains_key(namespace));
        self.hands.renamed.extend(observe::undo_renames(&mut seen, &self.applied));
        let handles = self.handles(&seen);
        let mut looked = observe::state(&seen, wanted, &handles, &before)?;
        looked.namespaces.retain(|namespace, _| unknown.contains(namespace));
        for (namespace, state) in &mut looked.namespaces {
            self.observe_rules(*namespace, state, wanted)?;
            if let Namespace::Container(container) = namespace {
                self.applied.mask(*container, state);
            }
        }
        believed.namespaces.extend(looked.namespaces);
        Ok(believed)
    }

    /// Looks at the namespaces that containers' ports are in. Returns what is still believed of the containers, and what was believed of these.
    fn look_at_hubs(
        &mut self,
        mut believed: KernelState,
        seen: &mut BTreeMap<Namespace, Seen>,
    ) -> Result<(KernelState, KernelState), NetError> {
        let mut before = KernelState::default();
        for namespace in HUBS {
            before.namespaces.extend(believed.namespaces.remove_entry(&namespace));
            if let Some(handle) = self.hands.handle(namespace) {
                seen.insert(namespace, observe::look(handle, namespace)?);
            }
        }
        let ports: HashMap<Namespace, HashSet<&str>> = seen.iter().map(|(namespace, seen)| (*namespace, seen.ports())).collect();
        // What rests on an interface of the host went with that one, and came back as another.
        let is_tied = |link: &Link| match &link.kind {
            LinkKind::Veth { peer_namespace, peer } => ports.get(peer_namespace).is_some_and(|ports| ports.contains(peer.as_str())),
            LinkKind::Macvlan { .. } => false,
            _ => true,
        };
        believed.namespaces.retain(|_, state| state.links.values().all(is_tied));
        Ok((believed, before))
    }

    fn handles(&self, seen: &BTreeMap<Namespace, Seen>) -> HashMap<Namespace, &Handle> {
        let handle = |namespace: &Namespace| match namespace {
            Namespace::Host => Some(&self.hands.host),
            Namespace::Overlay => self.hands.overlay.as_ref(),
            Namespace::Container(id) => self.hands.containers.get(id),
        };
        seen.keys().filter_map(|namespace| Some((*namespace, handle(namespace)?))).collect()
    }

    fn observe_rules(&mut self, namespace: Namespace, state: &mut NamespaceState, wanted: &Wanted) -> Result<(), NetError> {
        let none = NamespaceState::default();
        let target = wanted.state.namespaces.get(&namespace).unwrap_or(&none);
        let hands = &mut self.hands;
        if namespace != Namespace::Host {
            state.balancer = hands.observe_balancer(namespace).map_err(|source| NetError::Observe { what: "the load balancer", source })?;
        }
        match namespace {
            Namespace::Host => state.tables = hands.firewall.observe(namespace, &mut hands.host, target)?,
            Namespace::Overlay => {
                state.policy = hands.observe_policy().map_err(|source| NetError::Observe { what: "the network policy", source })?;
                if let Some(handle) = &mut hands.overlay {
                    state.tables = hands.firewall.observe(namespace, handle, target)?;
                }
            }
            Namespace::Container(id) => {
                let now = hands.containers.get_mut(&id).and_then(|handle| firewall::generation(&mut handle.netfilter).ok());
                state.redirects_dns = now.is_some() && hands.redirected.get(&id).copied() == now;
            }
        }
        Ok(())
    }
}

/// Whether a container's default route is about to be replaced. It is observed first, as it may have its own by now, into a VPN for example.
fn moves_default_route(namespace: Namespace, believed: &NamespaceState, wanted: &Wanted) -> bool {
    let is_default = |route: &Route| route.destination.prefix_len() == 0;
    let target = wanted.state.namespaces.get(&namespace).filter(|_| matches!(namespace, Namespace::Container(_)));
    target.is_some_and(|target| believed.routes.iter().any(is_default) && target.routes.difference(&believed.routes).any(is_default))
}
