//! The calls to an IPAM plugin.

use std::net::IpAddr;

use ipnet::IpNet;
use rcon_engine::plugin::{Plugin, PluginError};
use rcon_proto::{convert, v1};
use rcon_types::{Failure, FailureKind};
use serde_json::{Value, json};

use super::{
    Journal, Owner, failure,
    wire::{AddressSpaces, Allocation, Capabilities, required},
};
use crate::{
    attachments::Requested,
    local::{MOST_SUBNETS, Remote},
};

const GATEWAY: &str = "com.docker.network.gateway";
const MAC_ADDRESS: &str = "com.docker.network.endpoint.macaddress";

/// An IPAM plugin at work for one network or endpoint.
pub struct IpamDriver<'journal> {
    plugin: Plugin,
    journal: &'journal Journal,
    owner: Owner,
}

impl<'journal> IpamDriver<'journal> {
    /// Finds and activates the plugin.
    ///
    /// # Errors
    /// When there is none of this name, or it does no IPAM.
    pub async fn activate(name: &str, journal: &'journal Journal, owner: Owner) -> Result<Self, Failure> {
        Ok(Self { plugin: Plugin::activate(name, "IpamDriver").await.map_err(failure)?, journal, owner })
    }

    /// Requests a new network's pools, gateways and auxiliary addresses, and writes them into `spec` and `remote`.
    ///
    /// # Errors
    /// When the plugin refuses or cannot be used.
    pub async fn request_pools(&self, spec: &mut v1::NetworkSpec, remote: &mut Remote) -> Result<(), Failure> {
        if spec.subnets.len() > MOST_SUBNETS {
            return Err(Failure::new(FailureKind::InvalidArgument, format!("a network has at most {MOST_SUBNETS} subnets")));
        }
        remote.requires_mac = self.capabilities().await?.requires_mac;
        let spaces: AddressSpaces = self.plugin.call("IpamDriver.GetDefaultAddressSpaces", &json!({})).await.map_err(failure)?;
        remote.address_space = Some(spaces.local_default_address_space);
        let is_ipv6 = |subnet: &v1::Subnet| prefix(subnet.prefix.as_ref()).is_some_and(|prefix| prefix.addr().is_ipv6());
        let mut wanted: Vec<(bool, v1::Subnet)> = spec.subnets.drain(..).map(|subnet| (is_ipv6(&subnet), subnet)).collect();
        for ipv6 in [false, true] {
            if (!ipv6 || spec.ipv6) && wanted.iter().all(|(family, _)| *family != ipv6) {
                wanted.push((ipv6, v1::Subnet::default()));
            }
        }
        for (ipv6, subnet) in wanted {
            spec.subnets.push(self.request_pool(subnet, ipv6, remote).await?);
        }
        Ok(())
    }

    /// Requests an endpoint's addresses: one of each family, from the first pool that has one.
    ///
    /// # Errors
    /// When the plugin refuses, or a fixed address is in none of the pools.
    pub async fn request_addresses(&self, remote: &Remote, requested: &Requested) -> Result<Vec<IpNet>, Failure> {
        let options = requested.mac.filter(|_| remote.requires_mac).map_or(Value::Null, |mac| json!({MAC_ADDRESS: mac.to_string()}));
        let mut addresses = Vec::new();
        for (ipv6, fixed) in [(false, requested.ipv4.map(IpAddr::from)), (true, requested.ipv6.map(IpAddr::from))] {
            let outside = |address| Failure::new(FailureKind::InvalidArgument, format!("{address} is in none of the network's subnets"));
            let mut outcome: Option<Result<IpNet, Failure>> = fixed.map(|address| Err(outside(address)));
            for (pool, id) in &remote.pool_ids {
                if pool.addr().is_ipv6() == ipv6 && fixed.is_none_or(|address| pool.contains(&address)) && !matches!(outcome, Some(Ok(_))) {
                    outcome = Some(self.request_address(id, fixed, options.clone()).await);
                }
            }
            addresses.extend(outcome.transpose()?);
        }
        Ok(addresses)
    }

    async fn capabilities(&self) -> Result<Capabilities, Failure> {
        match self.plugin.call::<Capabilities>("IpamDriver.GetCapabilities", &json!({})).await {
            Ok(capabilities) if capabilities.requires_request_replay => {
                let message = format!("the IPAM plugin `{}` sets RequiresRequestReplay, which is not supported", self.plugin.name());
                Err(Failure::new(FailureKind::Unimplemented, message).hint("use a plugin that stores its own allocations"))
            }
            Ok(capabilities) => Ok(capabilities),
            // The method is optional.
            Err(PluginError::NotImplemented { .. } | PluginError::Refused { .. }) => Ok(Capabilities::default()),
            Err(error) => Err(failure(error)),
        }
    }

    async fn request_pool(&self, subnet: v1::Subnet, ipv6: bool, remote: &mut Remote) -> Result<v1::Subnet, Failure> {
        let text = |wire: Option<&v1::Prefix>| prefix(wire).map(|prefix| prefix.to_string()).unwrap_or_default();
        let (pool, range) = (text(subnet.prefix.as_ref()), text(subnet.range.as_ref()));
        let request =
            json!({"AddressSpace": remote.address_space, "Pool": pool, "SubPool": range, "Options": remote.ipam_options, "V6": ipv6});
        let answer: Allocation = self.plugin.call("IpamDriver.RequestPool", &request).await.map_err(failure)?;
        self.journal.push(self.owner, &self.plugin, ("IpamDriver.ReleasePool", json!({"PoolID": answer.pool_id})))?;
        let pool = required::<IpNet>("Pool", &answer.pool)?.trunc();
        let gateway = match (address(&subnet.gateway), answer.data.get(GATEWAY)) {
            (None, Some(given)) => required::<IpNet>(GATEWAY, given)?,
            (fixed, _) => self.request_address(&answer.pool_id, fixed, json!({"RequestAddressType": GATEWAY})).await?,
        };
        let auxiliary: Vec<IpAddr> = subnet.reserved.values().filter_map(|bytes| address(bytes)).collect();
        for reserved in auxiliary {
            self.request_address(&answer.pool_id, Some(reserved), Value::Null).await?;
        }
        remote.pool_ids.push((pool, answer.pool_id));
        Ok(v1::Subnet { prefix: Some(convert::prefix_to_wire(pool)), gateway: convert::ip_bytes(gateway.addr()), ..subnet })
    }

    async fn request_address(&self, pool_id: &str, fixed: Option<IpAddr>, options: Value) -> Result<IpNet, Failure> {
        let request =
            json!({"PoolID": pool_id, "Address": fixed.map(|address| address.to_string()).unwrap_or_default(), "Options": options});
        let answer: Allocation = self.plugin.call("IpamDriver.RequestAddress", &request).await.map_err(failure)?;
        let given: IpNet = required("Address", &answer.address)?;
        self.journal.push(self.owner, &self.plugin, ("IpamDriver.ReleaseAddress", json!({"PoolID": pool_id, "Address": given.addr()})))?;
        match fixed.filter(|fixed| *fixed != given.addr()) {
            Some(fixed) => Err(Failure::new(FailureKind::FailedPrecondition, format!("the IPAM plugin gave {given} in place of {fixed}"))),
            None => Ok(given),
        }
    }
}

fn prefix(wire: Option<&v1::Prefix>) -> Option<IpNet> {
    convert::prefix("subnet", wire?).ok()
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    convert::ip("address", bytes).ok().flatten()
}
