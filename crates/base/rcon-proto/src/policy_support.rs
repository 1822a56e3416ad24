//! Whether a node can enforce a network policy. The scheduler, the managers and the node itself decide by this one rule.

use crate::v1;

/// Whether a policy has a list. A mode alone restricts nothing.
#[must_use]
pub const fn has_lists(policy: &v1::NetworkPolicy) -> bool {
    policy.allow_from.is_some() || policy.allow_to.is_some()
}

/// The lists that a container needs its node to enforce. A network with `policy=deny` counts as `allow_from`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PolicyNeeds {
    /// Connections to it are filtered.
    pub allow_from: bool,
    /// Connections that leave its overlays are filtered.
    pub allow_to: bool,
}

impl PolicyNeeds {
    /// The needs of a container with this policy; `denies_by_default` if one of its networks has `policy=deny`.
    #[must_use]
    pub fn of(policy: Option<&v1::NetworkPolicy>, denies_by_default: bool) -> Self {
        Self {
            allow_from: denies_by_default || policy.is_some_and(|policy| policy.allow_from.is_some()),
            allow_to: policy.is_some_and(|policy| policy.allow_to.is_some()),
        }
    }

    /// Whether a node meets them.
    #[must_use]
    pub fn are_met_by(self, support: Option<&v1::PolicySupport>) -> bool {
        let (allow_from, allow_to) = support.map_or((false, false), |support| (support.allow_from, support.allow_to));
        (allow_from || !self.allow_from) && (allow_to || !self.allow_to)
    }
}

/// What makes the node `host` enforce all lists.
#[must_use]
pub fn remedy(host: &str, support: Option<&v1::PolicySupport>) -> String {
    support.map_or_else(
        || format!("upgrade rcond on node {host} (`rconctl node ls` shows its version)"),
        |support| format!("give the kernel of node {host} what network policy needs ({}) and restart rcond there", support.reason),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_list_needs_its_own_support_and_a_node_without_a_report_has_none() {
        let list = Some(v1::AllowList::default());
        let from = v1::NetworkPolicy { allow_from: list.clone(), ..Default::default() };
        let to = v1::NetworkPolicy { allow_to: list, ..Default::default() };
        let needs =
            [(None, false), (None, true), (Some(&from), false), (Some(&to), false)].map(|(policy, deny)| PolicyNeeds::of(policy, deny));
        let met = |support: Option<v1::PolicySupport>| needs.map(|needs| needs.are_met_by(support.as_ref()));
        assert_eq!(met(None), [true, false, false, false]);
        assert_eq!(met(Some(v1::PolicySupport { allow_to: true, ..Default::default() })), [true, false, false, true]);
        assert_eq!(met(Some(v1::PolicySupport { allow_from: true, ..Default::default() })), [true, true, true, false]);
    }
}
