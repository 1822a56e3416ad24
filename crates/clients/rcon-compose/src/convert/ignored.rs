//! Names every key that the conversion did not read, and says why where that is known.

use super::{
    field::{Record, Visit},
    standby,
};
use crate::node::Node;

/// Keys, separated by spaces; why they are ignored; and what to do instead.
const REASONS: &[(&str, &str, &str)] = &[
    ("cache_from cache_to", "the build cache is that of the node that builds", "to share one, use `docker buildx bake`"),
    ("provenance sbom", "rcon attaches no attestations", "use `docker buildx build --provenance=true --sbom=true`"),
    ("no_cache_filter", "the cache is used for all stages or for none", "set `no_cache`"),
    ("container_name", "containers are named after their tasks", "for a name in DNS, add `aliases` under the service's `networks`"),
    ("expose", "all ports are open to the services on the same network", ""),
    ("links external_links", "services on the same network find each other by name", "use `networks`, their `aliases`, and `depends_on`"),
    ("ipv4_address ipv6_address mac_address link_local_ips", "tasks cannot have fixed addresses", "use the service's name"),
    ("volumes_from", "tasks cannot share the mounts of another container", "mount the same named volumes in both services"),
    ("pid ipc uts cgroup cgroupns_mode userns_mode", "tasks have namespaces of their own", ""),
    ("pull_policy pull_refresh_after", "the image is pinned when the stack is deployed", "see --resolve-image"),
    ("credential_spec isolation", "it is for Windows containers", ""),
    ("develop attach", "it is for development with Compose", ""),
    ("volume_driver", "each volume has a driver of its own", "set `driver` under the top-level `volumes`"),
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
            None => {
                let known = REASONS.iter().find(|(keys, ..)| keys.split(' ').any(|known| known == key));
                let (reason, hint) = known.map_or(("it has no effect on a stack", ""), |(_, reason, hint)| (*reason, *hint));
                record.diagnostics.borrow_mut().warnings.insert(value.position.problem(format!("ignored: {reason}"), hint));
            }
        }
    }
    node.items().iter().filter(|item| record.visit(item) != Some(Visit::Reported)).for_each(|item| warn(item, record));
}
