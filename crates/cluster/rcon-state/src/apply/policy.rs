//! Network policy in the state: the lists of a service's templates, and the MAC addresses of networks that have lists.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use rcon_proto::v1;
use rcon_types::{MacAddr, NetworkId, ServiceId, TemplateId};

use super::Transition;
use crate::ObjectKey;

/// A prime below the 4,096 that a MAC address has room for, so that it shares no period with the allocation of IP addresses.
const MAC_SERIALS: u32 = 4093;

impl Transition {
    /// From now on, the next owner of an IP address on this network gets another MAC address than the last.
    ///
    /// A node that lags, or whose `rcond` is down, still has the last owner among the clients of its lists. It drops frames from a MAC
    /// address that it does not know, so the next owner inherits no rights.
    pub(super) fn use_mac_serials(&mut self, network: NetworkId) {
        if self.state.network(network).is_some() {
            let cursor = self.state.cursors.entry(network).or_default();
            cursor.mac_serial = cursor.mac_serial.max(1);
        }
    }

    /// The same for the networks of a service, if it has `allow_from`.
    pub(super) fn use_mac_serials_for<'a>(&mut self, spec: &v1::ServiceSpec, addresses: impl Iterator<Item = &'a v1::ServiceAddress>) {
        if spec.policy.as_ref().is_some_and(|policy| policy.allow_from.is_some()) {
            addresses.filter_map(|address| NetworkId::from_slice(&address.network_id).ok()).for_each(|id| self.use_mac_serials(id));
        }
    }

    /// The MAC address of a new endpoint that requests none.
    pub(super) fn next_mac(&mut self, network: NetworkId, address: IpAddr) -> MacAddr {
        let Some(cursor) = self.state.cursors.get_mut(&network).filter(|cursor| cursor.mac_serial != 0) else {
            return MacAddr::for_ip(address);
        };
        let serial = cursor.mac_serial;
        cursor.mac_serial = serial % MAC_SERIALS + 1;
        MacAddr::with_serial(address, serial)
    }

    /// Copies the policy of a specification that is about to be stored to the templates of the service's tasks.
    pub(super) fn update_template_policies(&mut self, id: ServiceId, spec: &v1::ServiceSpec) {
        if self.state.service(id).and_then(|old| old.spec.as_ref()).is_none_or(|old| old.policy == spec.policy) {
            return;
        }
        let of_tasks = self.state.tasks_of_service(id).filter_map(|(_, task)| TemplateId::from_slice(&task.template_id).ok());
        let templates: BTreeSet<TemplateId> = of_tasks.collect();
        for template_id in templates {
            let Some(old) = self.state.template(template_id).filter(|old| old.policy != spec.policy) else { continue };
            let template = v1::Template { version: self.index, policy: spec.policy.clone(), ..old.clone() };
            self.state.workloads.templates.insert(template_id, Arc::new(template));
            self.dirty.keys.insert(ObjectKey::Template(template_id));
        }
    }
}
