//! The labels that stand for a policy in Docker's formats. They are never stored as labels, except for [`UNPROTECT`].

use std::collections::{BTreeMap, BTreeSet};

use rcon_types::{
    Failure, FailureKind,
    policy::{Mode, format_list},
};

use super::{parse_setting, read, write};
use crate::v1;

/// The entries of `allow_from`, separated by commas, or `none`.
pub const ALLOW_FROM: &str = "rcon.allow-from";
/// The entries of `allow_to`, in the same form.
pub const ALLOW_TO: &str = "rcon.allow-to";
/// `enforce` or `audit`.
pub const MODE: &str = "rcon.policy-mode";
/// The values of `--unprotect` for files and Docker's clients, separated by white space, `,` or `;`.
pub const UNPROTECT: &str = "rcon.unprotect";

type Labels = BTreeMap<String, String>;

/// The labels that express a policy.
#[must_use]
pub fn of(policy: Option<&v1::NetworkPolicy>) -> Labels {
    let Some(policy) = policy else { return Labels::new() };
    let list = |list: &Option<v1::AllowList>| list.as_ref().map(|list| format_list(&list.entries));
    let mode = (policy.mode() == v1::PolicyMode::Audit).then(|| Mode::Audit.to_string());
    let values = [(ALLOW_FROM, list(&policy.allow_from)), (ALLOW_TO, list(&policy.allow_to)), (MODE, mode)];
    values.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect()
}

/// Moves the labels into `policy`. Each replaces its list or the mode.
///
/// # Errors
/// For a malformed value, and for a key that looks like a misspelling: storing it would leave the workload open.
pub fn take(labels: &mut Labels, policy: &mut Option<v1::NetworkPolicy>) -> Result<(), Failure> {
    if !labels.keys().any(|key| is_reserved(key)) {
        return Ok(());
    }
    let mut parsed = policy.as_ref().map(read).unwrap_or_default();
    for (key, value) in labels.extract_if(.., |key, _| is_reserved(key)) {
        let setting = format!("label {}", key.escape_debug());
        match key.as_str() {
            ALLOW_FROM => parsed.allow_from = Some(parse_setting(&setting, &[value])?),
            ALLOW_TO => parsed.allow_to = Some(parse_setting(&setting, &[value])?),
            MODE => parsed.mode = value.parse().map_err(|failure: Failure| failure.in_field(&setting))?,
            _ => {
                let failure = Failure::new(FailureKind::InvalidArgument, format!("{setting}: network policy has no such label"));
                return Err(failure.hint(format!("use {ALLOW_FROM}, {ALLOW_TO} or {MODE}")));
            }
        }
    }
    *policy = write(&parsed);
    Ok(())
}

/// As [`take`], for the labels of a service.
///
/// # Errors
/// Also when its containers have such a label, where it would have no effect.
pub fn take_of_service(spec: &mut v1::ServiceSpec) -> Result<(), Failure> {
    let containers = spec.task.iter().flat_map(|task| &task.container);
    if let Some(key) = containers.flat_map(|container| container.labels.keys()).find(|key| is_reserved(key)) {
        let message = format!("the label {} has no effect on the containers of a service", key.escape_debug());
        let hint = "make it a label of the service: --label, or `deploy.labels` in a Compose file";
        return Err(Failure::new(FailureKind::InvalidArgument, message).hint(hint));
    }
    take(&mut spec.labels, &mut spec.policy)
}

/// The names that a change adds to the label [`UNPROTECT`]. Only they count, so a label that stays in a file ends no later protection.
#[must_use]
pub fn newly_unprotected<'a>(before: Option<&Labels>, after: &'a Labels) -> Vec<&'a str> {
    fn names(labels: &Labels) -> impl Iterator<Item = &str> {
        let label = labels.get(UNPROTECT).map_or("", String::as_str);
        label.split(|c: char| c == ',' || c == ';' || c.is_whitespace()).filter(|name| !name.is_empty())
    }
    let old: BTreeSet<&str> = before.into_iter().flat_map(names).collect();
    names(after).filter(|name| !old.contains(name)).collect()
}

/// Whether a key is one of the three labels, or a likely misspelling. Other keys, such as `rcon.policy-owner`, are the user's.
#[must_use]
pub fn is_reserved(key: &str) -> bool {
    let key = key.trim().to_ascii_lowercase();
    let name = key.strip_prefix("rcon.").map(|name| name.replace(['-', '_', '.'], ""));
    matches!(name.as_deref(), Some("allowfrom" | "allowform" | "allowedfrom" | "allowto" | "allowedto" | "policy" | "policymode"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(pairs: &[(&str, &str)]) -> Labels {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn labels_become_a_policy_and_come_back_in_canonical_form() {
        let (mut sent, mut policy) =
            (labels(&[(ALLOW_FROM, "web:80/tcp, api"), (ALLOW_TO, "none"), (MODE, "audit"), ("rcon.policy-owner", "b")]), None);
        take(&mut sent, &mut policy).unwrap();
        assert_eq!(sent, labels(&[("rcon.policy-owner", "b")]));
        assert_eq!(of(policy.as_ref()), labels(&[(ALLOW_FROM, "api,web:80"), (ALLOW_TO, "none"), (MODE, "audit")]));
        take(&mut labels(&[(ALLOW_FROM, "db"), (MODE, "enforce")]), &mut policy).unwrap();
        assert_eq!(of(policy.as_ref()), labels(&[(ALLOW_FROM, "db"), (ALLOW_TO, "none")]));
    }

    #[test]
    fn an_empty_misspelt_or_misplaced_label_is_refused() {
        for pair in [(ALLOW_FROM, ""), (MODE, "off"), ("rcon.allow_from", "web"), ("RCON.Allow-To", "none"), ("rcon.policy", "audit")] {
            let failure = take(&mut labels(&[pair]), &mut None).unwrap_err();
            assert!(failure.message.starts_with(&format!("label {}: ", pair.0)), "{failure}");
        }
        let container = Some(v1::CreateContainerRequest { labels: labels(&[(ALLOW_TO, "none")]), ..Default::default() });
        let mut spec = v1::ServiceSpec { task: Some(v1::TaskSpec { container, ..Default::default() }), ..Default::default() };
        assert!(take_of_service(&mut spec).unwrap_err().message.contains("no effect on the containers"));
    }
}
