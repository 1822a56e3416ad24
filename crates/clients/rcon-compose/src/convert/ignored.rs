//! Refuses or names the keys that the conversion did not read, and says why where that is known.

use super::{
    field::{Record, Visit},
    standby,
};
use crate::node::Node;

/// Keys that change nothing in a stack, and are too common to be named.
const HARMLESS: &str = "version name expose develop attach pull_refresh_after app_protocol consistency selinux gw_priority compress";

/// Keys whose effect a stack cannot have, separated by spaces; why; and what to do instead.
const REFUSED: &[(&str, &str, &str)] = &[
    ("models provider", "it needs a plugin of Compose", "run the model or resource as a service, and remove the key"),
    ("cpu_rt_period cpu_rt_runtime", "tasks have no real-time CPU budget", "remove the key"),
    ("interface_name link_local_ips", "the nodes set up the interfaces of an overlay", "remove the key"),
    ("extends pre_start", "a step of `pre_start` cannot have this key", "remove it, or make the step a job"),
];

/// The same for keys that cannot affect the result.
const REASONS: &[(&str, &str, &str)] = &[
    ("cache_from cache_to", "the build cache is that of the node that builds", "to share one, use `docker buildx bake`"),
    ("provenance sbom", "rcon attaches no attestations", "use `docker buildx build --provenance=true --sbom=true`"),
    ("credential_spec isolation cpu_count cpu_percent", "it is for Windows containers", ""),
    ("x-rcon", "it has no effect here", "move it to the service's `deploy.x-rcon`"),
];

pub fn warn(node: &Node, record: &Record) {
    // Other extensions at the top level hold anchors.
    let is_ours = |key: &str, value: &Node| key == "x-rcon" || (!node.position.key.is_empty() && standby::is_requested(key, value));
    for (key, value) in node.entries().filter(|(key, value)| !key.starts_with("x-") || is_ours(key, value)) {
        match record.visit(value) {
            Some(Visit::Read) => warn(value, record),
            Some(Visit::Reported) => {}
            None if standby::is_requested(key, value) => {
                record
                    .diagnostics
                    .borrow_mut()
                    .warnings
                    .insert(value.position.problem("ignored: this gives no volume a standby", standby::HINT));
            }
            None if node.text_of("external") == "true" => {
                let problem = value.position.problem("ignored: it is `external`, so the stack does not create it", "");
                record.diagnostics.borrow_mut().warnings.insert(problem);
            }
            None if HARMLESS.split(' ').any(|known| known == key) => {}
            None => {
                let mut found = record.diagnostics.borrow_mut();
                if let Some((reason, hint)) = find(REFUSED, key) {
                    found.errors.insert(value.position.problem(reason, hint));
                } else {
                    let (reason, hint) = find(REASONS, key).unwrap_or(("it has no effect on a stack", ""));
                    found.warnings.insert(value.position.problem(format!("ignored: {reason}"), hint));
                }
            }
        }
    }
    node.items().iter().filter(|item| record.visit(item) != Some(Visit::Reported)).for_each(|item| warn(item, record));
}

fn find(table: &[(&str, &'static str, &'static str)], key: &str) -> Option<(&'static str, &'static str)> {
    table.iter().find(|(keys, ..)| keys.split(' ').any(|known| known == key)).map(|(_, reason, hint)| (*reason, *hint))
}
