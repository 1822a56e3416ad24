//! Warnings for `-rm` flags that do not do what they seem to.

use std::collections::BTreeMap;

use rcon_compat::text::printable;
use rcon_proto::v1;

use super::{ListEdits, key_of, removes_port, removes_route};

impl ListEdits {
    /// Warnings for `-rm` flags that remove nothing from `spec`, or another published port than they name.
    pub fn warnings(&self, spec: &v1::ServiceSpec) -> Vec<String> {
        let ports = || spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
        let flags = || self.publish_rm.iter().flatten();
        let unmatched = self.publish_rm.iter().filter(|range| !range.iter().any(|flag| ports().any(|port| removes_port(flag, port))));
        let unmatched = unmatched.filter_map(|range| range.first()).map(|flag| {
            format!("--publish-rm: no published port has the target {}/{}; name the port inside the container", flag.target, flag.protocol)
        });
        let unnamed = ports().filter(|port| {
            let removers = || flags().filter(|flag| removes_port(flag, port));
            port.published != 0 && removers().next().is_some() && removers().all(|flag| ![0, port.published].contains(&flag.published))
        });
        let unnamed = unnamed.map(|v1::ServicePort { published, target, protocol, .. }| {
            format!(
                "--publish-rm selects ports by their target, so it also removes {published}:{target}/{protocol}; --publish-add restores it"
            )
        });
        let routes = self.route_rm.iter().filter(|flag| !spec.routes.iter().any(|route| removes_route(flag, route)));
        let routes =
            routes.map(|(host, path)| format!("--route-rm: the service has no route for {host}{path}; `rconctl route ls` lists them"));
        unmatched.chain(unnamed).chain(routes).chain(self.unmatched_names(spec)).collect()
    }

    /// A typo in one of these leaves a variable, a secret or a mount with the tasks.
    fn unmatched_names(&self, spec: &v1::ServiceSpec) -> Vec<String> {
        // Without the value, which may be a password.
        let key = |flag: &String| key_of(flag).to_owned();
        [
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

/// A warning for each value of a flag that, applied alone, leaves `spec` as it is.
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
    let warning = |value: &T| format!("--{list}-rm: the service has no `{}`, so nothing is removed", printable(&shown(value)));
    values.iter().filter(|value| without(Some(value)) == without(None)).map(warning).collect()
}
