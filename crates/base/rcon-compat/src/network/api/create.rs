//! The body of `POST /networks/create`.

use std::{collections::BTreeMap, net::IpAddr};

use rcon_proto::{convert, v1};
use rcon_types::{
    Failure,
    network_options::{ENABLE_IPV4, ENABLE_IPV6, boolean},
};
use serde::Deserialize;

use crate::{invalid, network::spans_hosts};

/// A network as a client describes it.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct CreateRequest {
    name: String,
    driver: String,
    scope: String,
    #[serde(rename = "EnableIPv4")]
    enable_ipv4: Option<bool>,
    #[serde(rename = "EnableIPv6")]
    enable_ipv6: Option<bool>,
    #[serde(rename = "IPAM")]
    ipam: Ipam,
    internal: bool,
    attachable: bool,
    ingress: bool,
    config_only: bool,
    config_from: ConfigFrom,
    options: BTreeMap<String, String>,
    labels: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Ipam {
    driver: String,
    options: BTreeMap<String, String>,
    config: Vec<Pool>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Pool {
    subnet: String,
    #[serde(rename = "IPRange")]
    ip_range: String,
    gateway: String,
    auxiliary_addresses: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct ConfigFrom {
    network: String,
}

impl CreateRequest {
    /// The specification, and warnings about what it leaves out.
    ///
    /// # Errors
    /// When an address is malformed, or rcon has no such networks.
    pub fn spec(mut self, minor: u32) -> Result<(v1::NetworkSpec, Vec<String>), Failure> {
        if self.driver.is_empty() {
            "bridge".clone_into(&mut self.driver);
        }
        self.refuse_unsupported(minor)?;
        let mut warnings = Vec::new();
        let enable_ipv4 = self.enable_ipv4.filter(|_| minor >= 48);
        for (option, field, enabled) in [(ENABLE_IPV4, "EnableIPv4", enable_ipv4), (ENABLE_IPV6, "EnableIPv6", self.enable_ipv6)] {
            if enabled.is_some() && self.options.get(option).is_some_and(|value| boolean(value) != enabled) {
                self.options.remove(option);
                warnings.push(format!("the option {option} is ignored: {field} overrides it"));
            }
        }
        let pools = self.ipam.config.iter().filter(|pool| **pool != Pool::default());
        let spec = v1::NetworkSpec {
            subnets: pools.map(Pool::subnet).collect::<Result<_, _>>()?,
            name: self.name,
            driver: self.driver,
            labels: self.labels,
            options: self.options,
            attachable: self.attachable,
            internal: self.internal,
            ipv6: self.enable_ipv6 == Some(true),
            ipam_driver: self.ipam.driver,
            ipam_options: self.ipam.options,
            ..Default::default()
        };
        Ok((spec, warnings))
    }

    fn refuse_unsupported(&self, minor: u32) -> Result<(), Failure> {
        let scope = if spans_hosts(&self.driver) { "swarm" } else { "local" };
        let reason = if minor >= 48 && self.enable_ipv4 == Some(false) {
            "EnableIPv4 cannot be false: every network has an IPv4 subnet".to_owned()
        } else if self.ingress {
            "Ingress is not supported: the routing mesh has a built-in network, which is created on demand".to_owned()
        } else if self.config_only || !self.config_from.network.is_empty() {
            "ConfigOnly and ConfigFrom are not supported: create a local network with these settings on each host".to_owned()
        } else if !self.scope.is_empty() && self.scope != scope {
            format!("Scope cannot be {:?}: networks of the driver {} have the scope {scope}", self.scope, self.driver)
        } else {
            return Ok(());
        };
        Err(invalid(reason))
    }
}

impl Pool {
    fn subnet(&self) -> Result<v1::Subnet, Failure> {
        let prefix = |what: &str, text: &str| {
            text.parse().map(convert::prefix_to_wire).map_err(|_| invalid(format!("invalid {what} {text}: invalid CIDR block notation")))
        };
        let address = |what: &str, text: &str| {
            text.parse::<IpAddr>().map(convert::ip_bytes).map_err(|_| invalid(format!("invalid {what} {text}: invalid address")))
        };
        let reserved = self.auxiliary_addresses.iter().map(|(name, text)| Ok((name.clone(), address("auxiliary address", text)?)));
        Ok(v1::Subnet {
            prefix: Some(prefix("subnet", &self.subnet)?),
            gateway: (!self.gateway.is_empty()).then(|| address("gateway", &self.gateway)).transpose()?.unwrap_or_default(),
            range: (!self.ip_range.is_empty()).then(|| prefix("ip-range", &self.ip_range)).transpose()?,
            reserved: reserved.collect::<Result<_, Failure>>()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use rcon_types::go_json;
    use serde_json::{Value, json};

    use super::*;
    use crate::network::api::{Described, document};

    fn spec(body: Value, minor: u32) -> Result<(v1::NetworkSpec, Vec<String>), Failure> {
        go_json::from_value::<CreateRequest>(body).unwrap().spec(minor)
    }

    #[test]
    fn what_is_sent_comes_back_and_can_be_sent_again() {
        let pool =
            json!({"Subnet": "10.1.0.0/16", "IPRange": "10.1.2.0/24", "Gateway": "10.1.0.9", "AuxiliaryAddresses": {"a": "10.1.0.5"}});
        let options = json!({"encrypted": "true", "com.docker.network.driver.overlay.vxlanid_list": "4097"});
        let sent = json!({"Name": "n", "Driver": "overlay", "Attachable": true, "Internal": true, "Labels": {"a": "b"}, "Options": options,
            "IPAM": {"Driver": "default", "Options": null, "Config": [pool, {"Subnet": "10.0.0.0/24", "Gateway": "10.0.0.1"}]}});
        let (first, _) = spec(sent.clone(), 50).unwrap();
        let network = v1::Network {
            subnets: first.subnets.iter().rev().cloned().collect(),
            spec: Some(v1::NetworkSpec { encrypted: true, ..first.clone() }),
            vni: 4097,
            ..Default::default()
        };
        let shown = document(&Described::of_cluster(network), 50);
        for (field, value) in sent.as_object().unwrap() {
            assert_eq!(&shown[field], value, "{field}");
        }
        let (second, warnings) = spec(shown, 50).unwrap();
        assert_eq!((second, warnings.len()), (first, 0));
    }

    #[test]
    fn zero_values_mean_a_bridge_and_unsupported_fields_are_refused() {
        let zero =
            json!({"Name": "n", "Driver": "", "EnableIPv4": false, "EnableIPv6": null, "IPAM": {"Config": [{}]}, "ConfigFrom": null});
        assert_eq!(spec(zero, 47).unwrap().0, v1::NetworkSpec { name: "n".into(), driver: "bridge".into(), ..Default::default() });
        for (body, word) in [
            (json!({"EnableIPv4": false}), "EnableIPv4"),
            (json!({"Ingress": true}), "Ingress"),
            (json!({"ConfigFrom": {"Network": "c"}}), "ConfigFrom"),
            (json!({"Scope": "swarm"}), "Scope"),
            (json!({"IPAM": {"Config": [{"Gateway": "10.0.0.1"}]}}), "invalid subnet"),
            (json!({"IPAM": {"Config": [{"Subnet": "10.0.0.0/24", "Gateway": "x"}]}}), "invalid gateway x"),
        ] {
            assert!(spec(body, 48).unwrap_err().message.contains(word), "{word}");
        }
    }

    #[test]
    fn the_field_for_ipv6_overrides_the_option() {
        for (field, kept) in [(Value::Null, true), (json!(true), true), (json!(false), false)] {
            let (spec, warnings) = spec(json!({"EnableIPv6": field, "Options": {ENABLE_IPV6: "true"}}), 50).unwrap();
            assert_eq!((spec.options.contains_key(ENABLE_IPV6), warnings.is_empty()), (kept, kept), "{field}");
        }
    }
}
