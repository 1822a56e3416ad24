//! The allow lists of a standalone container, as they are stored with it.

use rcon_netplan::Lists;
use rcon_proto::{policy, v1};
use rcon_types::Failure;
use serde::{Deserialize, Serialize};

/// A policy other than the default. It is parsed once; copies share the rules, and compare in constant time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct StoredPolicy(Lists);

impl StoredPolicy {
    /// The policy of a request; `None` for the default one.
    ///
    /// # Errors
    /// For a malformed entry, too many entries, or an unknown mode.
    pub fn requested(wire: Option<v1::NetworkPolicy>) -> Result<Option<Self>, Failure> {
        Ok(policy::normalise(wire)?.map(|wire| Self(Lists::new(policy::read(&wire)))))
    }

    /// Its lists and mode.
    #[must_use]
    pub(crate) const fn lists(&self) -> &Lists {
        &self.0
    }

    /// As the API shows it.
    #[must_use]
    pub fn to_wire(&self) -> v1::NetworkPolicy {
        policy::write(self.0.policy()).unwrap_or_default()
    }
}

/// The JSON form. Entries are text, so one that a later release has written allows nothing, and the others still hold.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Stored {
    allow_from: Option<Vec<String>>,
    allow_to: Option<Vec<String>>,
    audit: bool,
}

impl From<Stored> for StoredPolicy {
    fn from(stored: Stored) -> Self {
        let list = |entries| v1::AllowList { entries };
        let mode = if stored.audit { v1::PolicyMode::Audit } else { v1::PolicyMode::Enforce };
        let wire = v1::NetworkPolicy { allow_from: stored.allow_from.map(list), allow_to: stored.allow_to.map(list), mode: mode.into() };
        Self(Lists::new(policy::read(&wire)))
    }
}

impl From<StoredPolicy> for Stored {
    fn from(policy: StoredPolicy) -> Self {
        let wire = policy.to_wire();
        let audit = wire.mode() == v1::PolicyMode::Audit;
        Self { allow_from: wire.allow_from.map(|list| list.entries), allow_to: wire.allow_to.map(|list| list.entries), audit }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_list_and_an_absent_one_stay_apart_on_disk() {
        let list = |entries: &[&str]| Some(v1::AllowList { entries: entries.iter().map(|entry| (*entry).to_owned()).collect() });
        let audited = v1::NetworkPolicy { allow_from: list(&["web:80"]), allow_to: list(&[]), mode: v1::PolicyMode::Audit.into() };
        for wire in [audited, v1::NetworkPolicy { allow_from: list(&[]), ..Default::default() }] {
            let text = serde_json::to_string(&StoredPolicy::requested(Some(wire.clone())).unwrap().unwrap()).unwrap();
            assert_eq!(serde_json::from_str::<StoredPolicy>(&text).unwrap().to_wire(), wire);
        }
        let later: StoredPolicy = serde_json::from_str(r#"{"allow_to": ["host:example.com"]}"#).unwrap();
        assert_eq!(later.to_wire(), v1::NetworkPolicy { allow_to: list(&[]), ..Default::default() });
    }
}
