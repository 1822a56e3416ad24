//! Refuses `-rm` flags that remove nothing. After a typo, a port would stay open, or a secret with the tasks.

use std::collections::BTreeMap;

use rcon_proto::v1;
use rcon_rules::text::printable;

use super::{ListEdits, key_of, removes_port};
use crate::report::{Report, invalid};

impl ListEdits {
    /// Fails unless each `-rm` flag removes something from `spec`.
    pub(super) fn require_matches(&self, spec: &v1::ServiceSpec) -> Result<(), Report> {
        let ports = || spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
        let matches = |range: &[v1::ServicePort]| range.iter().any(|flag| ports().any(|port| removes_port(flag, port)));
        if let Some(flag) = self.publish_rm.iter().find(|range| !matches(range)).and_then(|range| range.first()) {
            let meant = ports().find(|port| port.published == flag.target).or_else(|| ports().find(|port| port.target == flag.target));
            let hint = meant.map_or_else(inspect_hint, |port| format!("did you mean `--publish-rm {}`?", port_text(port)));
            let message =
                format!("--publish-rm: no port of the specification matches `{}`; a single number is the target", port_text(flag));
            return Err(invalid(message).with_hint(hint));
        }
        let unmatched = self.unmatched_names(spec);
        if unmatched.is_empty() { Ok(()) } else { Err(invalid(unmatched.join("; ")).with_hint(inspect_hint())) }
    }

    fn unmatched_names(&self, spec: &v1::ServiceSpec) -> Vec<String> {
        // Without the value, which may be a password.
        let key = |flag: &String| key_of(flag).to_owned();
        [
            unmatched(spec, "route", &self.route_rm, |edits| &mut edits.route_rm, |(host, path)| format!("{host}{path}")),
            unmatched(spec, "label", &self.label_rm, |edits| &mut edits.label_rm, key),
            unmatched(spec, "container-label", &self.container_label_rm, |edits| &mut edits.container_label_rm, key),
            unmatched(spec, "env", &self.env_rm, |edits| &mut edits.env_rm, key),
            unmatched(spec, "mount", &self.mount_rm, |edits| &mut edits.mount_rm, |path| path.display().to_string()),
            unmatched(spec, "secret", &self.secret_rm, |edits| &mut edits.secret_rm, ToString::to_string),
            unmatched(spec, "config", &self.config_rm, |edits| &mut edits.config_rm, ToString::to_string),
            unmatched(spec, "constraint", &self.constraint_rm, |edits| &mut edits.constraint_rm, ToString::to_string),
            unmatched(spec, "placement-pref", &self.placement_pref_rm, |edits| &mut edits.placement_pref_rm, ToString::to_string),
            unmatched(spec, "generic-resource", &self.generic_resource_rm, |edits| &mut edits.generic_resource_rm, key),
            unmatched(spec, "host", &self.host_rm, |edits| &mut edits.host_rm, ToString::to_string),
            unmatched(spec, "dns", &self.dns_rm, |edits| &mut edits.dns_rm, ToString::to_string),
            unmatched(spec, "dns-search", &self.dns_search_rm, |edits| &mut edits.dns_search_rm, ToString::to_string),
            unmatched(spec, "dns-option", &self.dns_option_rm, |edits| &mut edits.dns_option_rm, ToString::to_string),
            unmatched(spec, "group", &self.group_rm, |edits| &mut edits.group_rm, ToString::to_string),
            unmatched(spec, "sysctl", &self.sysctl_rm, |edits| &mut edits.sysctl_rm, key),
            unmatched(spec, "ulimit", &self.ulimit_rm, |edits| &mut edits.ulimit_rm, key),
            unmatched(spec, "device", &self.device_rm, |edits| &mut edits.device_rm, ToString::to_string),
            unmatched(spec, "security-opt", &self.security_opt_rm, |edits| &mut edits.security_opt_rm, key),
        ]
        .concat()
    }
}

fn inspect_hint() -> String {
    "`rconctl service inspect SERVICE` shows what the service has; nothing was changed".to_owned()
}

fn port_text(port: &v1::ServicePort) -> String {
    let published = if port.published == 0 { String::new() } else { format!("{}:", port.published) };
    format!("{published}{}/{}", port.target, port.protocol)
}

/// A message for each value of a flag that, applied alone, leaves `spec` as it is.
fn unmatched<T: Clone>(
    spec: &v1::ServiceSpec,
    list: &str,
    values: &[T],
    flag: fn(&mut ListEdits) -> &mut Vec<T>,
    shown: impl Fn(&T) -> String,
) -> Vec<String> {
    let without = |value: Option<&T>| {
        let (mut edits, mut spec) = (ListEdits::default(), spec.clone());
        flag(&mut edits).extend(value.cloned());
        edits.remove(&mut spec, &BTreeMap::new()).ok().map(|()| spec)
    };
    let message = |value: &T| format!("--{list}-rm: the service has no `{}`", printable(&shown(value)));
    values.iter().filter(|value| without(Some(value)) == without(None)).map(message).collect()
}
