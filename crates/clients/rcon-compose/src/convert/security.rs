//! The keys of a service that confine its containers, or give them more.

use rcon_proto::v1;
use rcon_rules::container::options;
use rcon_types::{
    Failure, FailureKind,
    device::{DeviceRequest, split_name},
};

use super::field::Field;
use crate::{Host, path};

pub fn settings(service: Field<'_>, host: &dyn Host) -> v1::Security {
    let score = |text: &str| text.parse::<i32>().ok().filter(|score| (-1_000..=1_000).contains(score));
    let mask = |text: &str| u32::from_str_radix(text.strip_prefix("0o").unwrap_or(text), 8).ok().filter(|mask| *mask <= 0o777);
    let mut cdi_names: Vec<String> = service.get("devices").items().filter_map(cdi_name).collect();
    let mut runtime = service.get("runtime").string();
    if runtime == "nvidia" {
        runtime.clear();
        if cdi_names.is_empty() {
            cdi_names = visible_gpus(service);
        }
    }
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
        devices: service.get("devices").items().filter(|item| cdi_name(*item).is_none()).filter_map(device).collect(),
        device_requests: (!cdi_names.is_empty()).then(|| DeviceRequest::of_names(cdi_names).into()).into_iter().collect(),
        device_cgroup_rules: service.get("device_cgroup_rules").strings(),
        uts: service.get("uts").string(),
        userns: service.get("userns_mode").string(),
        cgroupns: service.get("cgroup").or(service.get("cgroupns_mode")).string(),
        cgroup_parent: service.get("cgroup_parent").string(),
        annotations: service.get("annotations").pairs(),
        umask: service.get("umask").parse("a mask in octal, such as 027", mask),
        runtime,
        ..Default::default()
    };
    service.get("security_opt").items().for_each(|item| option(item, host, &mut security));
    security
}

/// The CDI names of the GPUs that NVIDIA's runtime would add, unless the service reserves some.
fn visible_gpus(service: Field<'_>) -> Vec<String> {
    let reserved = [service.get("gpus"), service.get("deploy").get("resources").get("reservations").get("devices")];
    let ids = service.get("environment").get("NVIDIA_VISIBLE_DEVICES").text().unwrap_or("all").split(',').map(str::trim);
    let ids = ids.filter(|id| !matches!(*id, "" | "none" | "void") && !reserved.iter().any(|field| field.is_present()));
    ids.map(|id| if split_name(id).is_some() { id.to_owned() } else { format!("nvidia.com/gpu={id}") }).collect()
}

/// As Docker stores them: sorted, in upper case, and with `CAP_`.
fn capabilities(list: Field<'_>) -> Vec<String> {
    let mut names: Vec<String> = list.strings().iter().map(|name| options::capability(name)).collect();
    names.sort();
    names.dedup();
    names
}

pub fn ulimit(name: &str, limit: Field<'_>) -> Option<v1::Ulimit> {
    let value = |key: &str| limit.text().or_else(|| limit.require(key))?.parse::<i64>().ok();
    Some(v1::Ulimit { name: name.to_owned(), soft: value("soft")?, hard: value("hard")? })
}

/// `docker compose config` writes a CDI name as both the source and the target, with all permissions.
fn cdi_name(item: Field<'_>) -> Option<String> {
    let name = item.text().or_else(|| item.get("source").text()).filter(|name| split_name(name).is_some())?;
    for (key, default) in [("target", name), ("permissions", "rwm")] {
        if item.get(key).text() != Some(default) {
            item.get(key).ignore("the CDI specification of the device sets it");
        }
    }
    Some(name.to_owned())
}

fn device(item: Field<'_>) -> Option<v1::DeviceMapping> {
    let long = || ["source", "target", "permissions"].map(|key| item.get(key).string()).join(":");
    let parsed = options::device(&item.text().map_or_else(long, str::to_owned));
    parsed.map_err(|failure| item.refuse(failure, "write HOST[:CONTAINER][:rwm], such as /dev/fuse")).ok()
}

fn option(item: Field<'_>, host: &dyn Host, security: &mut v1::Security) {
    let text = item.text().unwrap_or_default();
    if text.split(['=', ':']).next() == Some("label") {
        // As in Docker without SELinux.
        return;
    }
    let read = |file: &str| {
        let profile = path::resolve(host, item.position, file).and_then(|file| path::read_text(host, item.position, &file));
        profile.map_err(|problem| Failure::new(FailureKind::InvalidArgument, problem.message).hint(problem.hint))
    };
    if let Err(failure) = options::security_option(text, security, read) {
        item.refuse(failure, "correct or remove the option");
    }
}
