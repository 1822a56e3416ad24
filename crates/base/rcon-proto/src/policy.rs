//! Network policy between its stored form and [`rcon_types::policy`].

pub mod labels;

use std::{collections::BTreeSet, fmt::Display, str::FromStr};

use rcon_types::{
    Failure, FailureKind, network_options,
    policy::{Mode, Policy, parse_list},
};

use crate::v1;

/// Reads a stored policy. An entry that cannot be parsed allows nothing, and an unknown mode enforces.
#[must_use]
pub fn read(policy: &v1::NetworkPolicy) -> Policy {
    Policy {
        allow_from: policy.allow_from.as_ref().map(read_list),
        allow_to: policy.allow_to.as_ref().map(read_list),
        mode: if policy.mode() == v1::PolicyMode::Audit { Mode::Audit } else { Mode::Enforce },
    }
}

/// The stored form; `None` for the default policy.
#[must_use]
pub fn write(policy: &Policy) -> Option<v1::NetworkPolicy> {
    let mode = match policy.mode {
        Mode::Enforce => v1::PolicyMode::Enforce,
        Mode::Audit => v1::PolicyMode::Audit,
    };
    (*policy != Policy::default()).then(|| v1::NetworkPolicy {
        allow_from: policy.allow_from.as_ref().map(write_list),
        allow_to: policy.allow_to.as_ref().map(write_list),
        mode: mode.into(),
    })
}

/// Checks a client's policy and returns its canonical form.
///
/// # Errors
/// For a malformed entry, too many entries, or an unknown mode.
pub fn normalise(policy: Option<v1::NetworkPolicy>) -> Result<Option<v1::NetworkPolicy>, Failure> {
    let Some(policy) = policy else { return Ok(None) };
    let mode = match v1::PolicyMode::try_from(policy.mode) {
        Ok(v1::PolicyMode::Enforce) => Mode::Enforce,
        Ok(v1::PolicyMode::Audit) => Mode::Audit,
        Err(_) => {
            let failure = Failure::new(FailureKind::InvalidArgument, format!("--policy-mode: unknown mode {}", policy.mode));
            return Err(failure.field("--policy-mode").hint("use enforce or audit"));
        }
    };
    let allow_from = check_list("--allow-from", policy.allow_from)?;
    Ok(write(&Policy { allow_from, allow_to: check_list("--allow-to", policy.allow_to)?, mode }))
}

impl v1::ServiceSpec {
    /// The networks of its tasks.
    #[must_use]
    pub fn networks(&self) -> &[v1::NetworkAttachment] {
        self.task.as_ref().and_then(|task| task.container.as_ref()).map_or(&[], |container| &container.networks)
    }
}

/// Whether members of this network that have no `allow_from` accept nothing.
#[must_use]
pub fn denies_by_default(spec: &v1::NetworkSpec) -> bool {
    spec.options.get(network_options::POLICY).and_then(|value| network_options::policy_denies(value)) == Some(true)
}

/// Parses the list of a flag or label.
///
/// # Errors
/// As [`parse_list`], with `setting` before the message.
pub fn parse_setting<R: FromStr<Err = Failure> + Ord>(setting: &str, texts: &[String]) -> Result<BTreeSet<R>, Failure> {
    parse_list(texts).map_err(|failure| failure.in_field(setting))
}

fn read_list<R: FromStr + Ord>(list: &v1::AllowList) -> BTreeSet<R> {
    list.entries.iter().filter_map(|entry| entry.parse().ok()).collect()
}

fn write_list<R: Display>(rules: &BTreeSet<R>) -> v1::AllowList {
    v1::AllowList { entries: rules.iter().map(ToString::to_string).collect() }
}

fn check_list<R: FromStr<Err = Failure> + Ord>(flag: &str, list: Option<v1::AllowList>) -> Result<Option<BTreeSet<R>>, Failure> {
    list.map(|list| parse_setting(flag, &list.entries)).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allowing_from(entries: &[&str]) -> v1::NetworkPolicy {
        let entries = entries.iter().map(|entry| (*entry).to_owned()).collect();
        v1::NetworkPolicy { allow_from: Some(v1::AllowList { entries }), ..Default::default() }
    }

    #[test]
    fn the_canonical_form_keeps_an_empty_list_and_drops_an_empty_policy() {
        assert_eq!(normalise(Some(allowing_from(&["web:80/tcp", "api", "web:80"]))), Ok(Some(allowing_from(&["api", "web:80"]))));
        assert_eq!(normalise(Some(allowing_from(&[]))), Ok(Some(allowing_from(&[]))));
        assert_eq!(normalise(Some(v1::NetworkPolicy::default())), Ok(None));
    }

    #[test]
    fn what_is_unknown_is_refused_from_a_client_and_allows_nothing_on_a_node() {
        let (entry, mode) = (allowing_from(&["label:a=b"]), v1::NetworkPolicy { mode: 7, ..allowing_from(&[]) });
        for policy in [entry, mode] {
            assert_eq!(read(&policy), Policy { allow_from: Some(BTreeSet::new()), ..Policy::default() });
            assert!(normalise(Some(policy)).is_err());
        }
    }
}
