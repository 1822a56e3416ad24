//! The allow lists of a service, and the connections to and from it that a list has denied.

use std::cmp::Reverse;

use rcon_compat::denial::{list_name, merge};
use rcon_health::Message;
use rcon_proto::{policy, v1};
use rcon_types::Failure;
use serde::Serialize;

use crate::limits;

/// The network policy of one service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ServicePolicy {
    /// `None` without the list.
    pub allow_from: Option<Vec<String>>,
    pub allow_to: Option<Vec<String>>,
    pub audit: bool,
    /// Its networks with the option `policy=deny`.
    pub denying_networks: Vec<String>,
    /// The latest first.
    pub denials: Vec<Denial>,
    /// Why denials may be missing.
    pub gaps: Vec<String>,
}

/// A row of `network denied`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Denial {
    pub source: String,
    pub destination: String,
    pub port: String,
    pub packets: u64,
    pub list: &'static str,
    pub mode: String,
    pub last_ms: u64,
}

impl ServicePolicy {
    /// `networks` are those of the whole cluster.
    pub fn new(view: &v1::ServiceView, networks: &[v1::Network], listed: Result<v1::ClusterDenials, Failure>) -> Self {
        let spec = view.service.as_ref().and_then(|service| service.spec.clone()).unwrap_or_default();
        let attachments = spec.task.and_then(|task| task.container).unwrap_or_default().networks;
        let is_attached = |name: &String| attachments.iter().any(|attachment| view.network_names.get(&attachment.network) == Some(name));
        let denying = networks.iter().filter_map(|network| network.spec.as_ref()).filter(|spec| policy::denies_by_default(spec));
        let (flows, mut gaps): (_, Vec<String>) = match listed {
            Ok(listed) => (merge(&listed.denials), listed.gaps.into_iter().map(|gap| gap.message).collect()),
            Err(failure) => (Default::default(), vec![format!("the denials could not be read: {}", Message::from(failure).text)]),
        };
        let rows = flows.iter().map(|(flow, count)| Denial {
            source: flow.source.to_string(),
            destination: flow.destination.to_string(),
            port: flow.port_text(),
            packets: count.packets,
            list: list_name(flow.list),
            mode: flow.mode.to_string(),
            last_ms: count.last_ms,
        });
        let mut denials: Vec<Denial> = rows.collect();
        // By the minute, so that rows with traffic do not change places all the time.
        denials.sort_by_key(|denial| Reverse(denial.last_ms / 60_000));
        if denials.len() > limits::DENIALS {
            gaps.push(format!("only the latest {} of {} denials are shown", limits::DENIALS, denials.len()));
            denials.truncate(limits::DENIALS);
        }
        let lists = spec.policy.unwrap_or_default();
        Self {
            audit: lists.mode() == v1::PolicyMode::Audit,
            allow_from: lists.allow_from.map(|list| list.entries),
            allow_to: lists.allow_to.map(|list| list.entries),
            denying_networks: denying.map(|spec| spec.name.clone()).filter(is_attached).collect(),
            denials,
            gaps,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_list_differs_from_none_and_a_port_scan_is_cut_to_the_latest_denials() {
        let lists = v1::NetworkPolicy { allow_from: Some(v1::AllowList::default()), ..Default::default() };
        let spec = v1::ServiceSpec { policy: Some(lists), ..Default::default() };
        let view = v1::ServiceView { service: Some(v1::Service { spec: Some(spec), ..Default::default() }), ..Default::default() };
        let party = Some(v1::PolicyParty { service: "db".to_owned(), ..Default::default() });
        let denial = |port: u32| v1::Denial {
            source: party.clone(),
            destination: party.clone(),
            protocol: 6,
            port,
            last_ms: u64::from(port) * 60_000,
            ..Default::default()
        };
        let listed = v1::ClusterDenials { denials: (1..=1000).map(denial).collect(), ..Default::default() };
        let shown = ServicePolicy::new(&view, &[], Ok(listed));
        assert_eq!((shown.allow_from, shown.allow_to), (Some(Vec::new()), None));
        assert_eq!((shown.denials.len(), shown.denials[0].port.as_str(), shown.gaps.len()), (limits::DENIALS, "1000/tcp", 1));
    }
}
