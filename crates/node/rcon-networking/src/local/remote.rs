//! The network and IPAM plugins of a network, as they are stored with it.

use std::collections::BTreeMap;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// The IPAM driver that assigns nothing.
const NULL_IPAM: &str = "null";

/// The plugins of one network, and what they answered when it was created.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Remote {
    /// The network plugin; `None` for a built-in driver.
    pub driver: Option<String>,
    /// An IPAM plugin or `null`; `None` for the built-in allocator.
    pub ipam_driver: Option<String>,
    /// As the user gave them.
    pub ipam_options: BTreeMap<String, String>,
    /// The IPAM plugin's name for this host's addresses.
    pub(crate) address_space: Option<String>,
    /// Whether the IPAM plugin wants an endpoint's MAC address with each request.
    pub(crate) requires_mac: bool,
    /// The IPAM plugin's id of each subnet.
    pub(crate) pool_ids: Vec<(IpNet, String)>,
}

impl Remote {
    /// The IPAM plugin, if addresses come from one.
    #[must_use]
    pub(crate) fn ipam_plugin(&self) -> Option<&str> {
        self.ipam_driver.as_deref().filter(|name| *name != NULL_IPAM)
    }

    /// Whether addresses are left to the network plugin.
    #[must_use]
    pub fn has_null_ipam(&self) -> bool {
        self.ipam_driver.as_deref() == Some(NULL_IPAM)
    }

    /// Whether any plugin takes part.
    #[must_use]
    pub(crate) fn has_plugin(&self) -> bool {
        self.driver.is_some() || self.ipam_plugin().is_some()
    }
}
