//! The keys of a service that confine its containers, or give them more.

use rcon_proto::v1;

use super::field::Field;
use crate::{Host, path};

pub fn settings(service: Field<'_>, host: &dyn Host) -> v1::Security {
    let score = |text: &str| text.parse::<i32>().ok().filter(|score| (-1_000..=1_000).contains(score));
    let mut security = v1::Security {
        privileged: service.get("privileged").is_true(),
        read_only: service.get("read_only").is_true(),
        cap_add: capabilities(service.get("cap_add")),
        cap_drop: capabilities(service.get("cap_drop")),
        group_add: service.get("group_add").strings(),
        oom_score_adj: service.get("oom_score_adj").parse("a number from -1000 to 1000", score).filter(|score| *score != 0),
        ulimits: service.get("ulimits").entries().filter_map(|(name, limit)| ulimit(name, limit)).collect(),
        shm_size_bytes: service.get("shm_size").bytes().filter(|bytes| *bytes > 0),
        sysctls: service.get("sysctls").pairs(),
        devices: service.get("devices").items().filter_map(device).collect(),
        device_cgroup_rules: service.get("device_cgroup_rules").strings(),
        ..Default::default()
    };
    service.get("security_opt").items().for_each(|item| option(item, host, &mut security));
    security
}

/// As Docker stores them: sorted, in upper case, and with `CAP_`.
fn capabilities(list: Field<'_>) -> Vec<String> {
    let canonical = |name: String| match name.trim().to_ascii_uppercase() {
        name if name == "ALL" || name.starts_with("CAP_") => name,
        name => format!("CAP_{name}"),
    };
    let mut names: Vec<String> = list.strings().into_iter().map(canonical).collect();
    names.sort();
    names.dedup();
    names
}

fn ulimit(name: &str, limit: Field<'_>) -> Option<v1::Ulimit> {
    let value = |key: &str| limit.text().or_else(|| limit.require(key))?.parse::<i64>().ok();
    Some(v1::Ulimit { name: name.to_owned(), soft: value("soft")?, hard: value("hard")? })
}

fn device(item: Field<'_>) -> Option<v1::DeviceMapping> {
    let text = |key: &str| item.get(key).text().unwrap_or_default();
    let parts: Vec<&str> =
        item.text().map_or_else(|| vec![text("source"), text("target"), text("permissions")], |short| short.split(':').collect());
    let is_access = |text: &str| text.chars().all(|letter| "rwm".contains(letter));
    let (host, inside, access) = match parts[..] {
        [host] => (host, "", ""),
        [host, access] if is_access(access) => (host, "", access),
        [host, inside] => (host, inside, ""),
        [host, inside, access] => (host, inside, access),
        _ => ("", "", ""),
    };
    if !host.starts_with('/') || !(inside.is_empty() || inside.starts_with('/')) || !is_access(access) {
        item.error("this is not the path of a device", "write HOST[:CONTAINER][:rwm], such as /dev/fuse");
        return None;
    }
    Some(v1::DeviceMapping { host: host.to_owned(), inside: inside.to_owned(), access: access.to_owned() })
}

fn option(item: Field<'_>, host: &dyn Host, security: &mut v1::Security) {
    let text = item.text().unwrap_or_default();
    match text.split_once(['=', ':']).unwrap_or((text, "")) {
        ("no-new-privileges", value @ ("" | "true" | "false")) => security.no_new_privileges = value != "false",
        ("seccomp", "builtin") => security.seccomp.clear(),
        ("seccomp", "unconfined") => "unconfined".clone_into(&mut security.seccomp),
        ("seccomp", file) => match path::resolve(host, item.position, file).and_then(|file| path::read_text(host, item.position, &file)) {
            Ok(profile) => security.seccomp = profile,
            Err(problem) => item.error(problem.message, problem.hint),
        },
        ("apparmor", profile) if !profile.is_empty() => profile.clone_into(&mut security.apparmor),
        ("systempaths", "unconfined") => security.system_paths_unconfined = true,
        ("label", _) => item.ignore("containers have no SELinux labels"),
        _ => item.error(
            format!("unknown option `{text}`"),
            "use no-new-privileges, seccomp=unconfined|FILE, apparmor=PROFILE or systempaths=unconfined",
        ),
    }
}
