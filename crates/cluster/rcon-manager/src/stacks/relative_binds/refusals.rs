//! The relative binds that a deploy cannot have, because they would hide data or cannot travel.

use std::path::Path;

use rcon_planner::volumes::node_name;
use rcon_proto::{
    binds::tracked_path,
    services::PRE_START_LABEL,
    v1::{self, mount::Source},
};
use rcon_rules::text::printable;
use rcon_types::{Failure, FailureKind};

use super::{Bind, Place, RelativeBinds, join, mount_at};

impl<'a> RelativeBinds<'a> {
    /// Refuses to replace the volume `name` of a written directory if it may have data.
    pub(super) fn check_unchanged(&self, bind: Bind<'a>, name: &str) -> Result<(), Failure> {
        let Some(node) = self.changed_on(name) else { return Ok(()) };
        let (path, host) = (shown(bind.files), node_name(self.state, name, node));
        let is_changed = self.state.reported_volume(name, node).is_some_and(|volume| volume.has_files() && !volume.equals_seed);
        let why = if is_changed { "tasks have changed that" } else { "its node does not confirm that no task has changed that" };
        let mounts_it = |task: &v1::TaskSpec| task.named_volumes().any(|(_, volume)| volume.name == name);
        let services = self.state.services_of_stack(&self.desired.options.stack).into_iter();
        let users = services.filter(|(_, (_, service))| service.spec.iter().flat_map(|spec| &spec.task).any(mounts_it));
        let users: Vec<&str> = users.map(|(user, _)| user).collect();
        let stop = if users.is_empty() { String::new() } else { format!("`rconctl service rm {}` and ", users.join(" ")) };
        let give_up = match self.state.volume_copy(name, node) {
            Some(_) => format!("forget --from {host}"),
            None => format!("rm --force --node {host}"),
        };
        Err(refusal(
            format!("`{path}` differs from the files that filled volume `{name}` on {host}, and {why}"),
            format!(
                "to keep the volume's data, undo the change or empty `{path}` here; if the services need not write there, mount it with \
                 `:ro`; to give the data up, run {stop}`rconctl volume {give_up} {name}`"
            ),
        ))
    }

    /// Refuses a place that would take over from other data that the service has at the bind's target.
    pub(super) fn check_swap(&self, bind: Bind<'a>, place: &Place<'_>, inside: &Path) -> Result<(), Failure> {
        let new = match place {
            Place::Here if bind.files.has_files => return Ok(()),
            Place::Here => join(&bind.asked.source, Path::new("")),
            Place::Earlier(source) => join(source, inside),
            Place::Kept(volume, _) | Place::Filled(volume, _) => volume.name.clone(),
        };
        let current = self.current(bind).and_then(|spec| mount_at(spec, &bind.mount.target));
        let old = match current.and_then(|mount| mount.source.as_ref()) {
            Some(Source::Bind(old)) => tracked_path(&old.source).unwrap_or_default(),
            Some(Source::Volume(old)) if !old.name.is_empty() => old.name.clone(),
            Some(Source::Tmpfs(_)) => return Ok(()),
            _ => return self.check_unclaimed(bind, place),
        };
        if old == new || bind.mount.read_only || current.is_some_and(|mount| mount.read_only) {
            return Ok(());
        }
        let (service, path, target) = (&bind.spec.name, shown(bind.files), printable(&bind.mount.target));
        if bind.files.is_file && self.current_bind(bind).is_some() {
            let old = printable(&old);
            return Err(refusal(
                format!("service `{service}` may have written to its node's file `{old}`, which `{path}` would replace"),
                format!("to send your file, mount it with `:ro`; to keep the node's, write `{old}` as the source, or deploy on that node"),
            ));
        }
        let Some(node) = self.changed_on(&old) else { return Ok(()) };
        let host = node_name(self.state, &old, node);
        Err(refusal(
            format!("service `{service}` has its data for `{target}` in `{}` on {host}, not in `{path}`", printable(&old)),
            format!("change the mount back; to start without that data, which is kept, first run `rconctl service rm {service}`"),
        ))
    }

    /// Refuses the files of a new bind inside a volume that stays as it is. For a bind without files, the node creates the directory.
    pub(super) fn check_added(&self, bind: Bind<'a>, place: &Place<'_>, inside: &Path) -> Result<(), Failure> {
        let Place::Kept(volume, _) = place else { return Ok(()) };
        if !bind.files.has_files || inside.as_os_str().is_empty() {
            return Ok(());
        }
        let services = self.state.services_of_stack(&self.desired.options.stack).into_values();
        let mounts = services.filter_map(|(_, service)| service.spec.as_ref()?.task.as_ref()).flat_map(v1::TaskSpec::named_volumes);
        let subpaths: Vec<&str> = mounts.filter(|(_, old)| old.name == volume.name).map(|(_, old)| old.subpath.as_str()).collect();
        if subpaths.is_empty() || subpaths.iter().any(|subpath| Path::new(subpath) == inside) {
            return Ok(());
        }
        let (path, name) = (shown(bind.files), &volume.name);
        Err(refusal(
            format!("`{path}` is inside volume `{name}` of an earlier deploy, to which its files cannot be added"),
            format!("move `{path}` out of that directory; or remove it here, to mount what the volume has at that path"),
        ))
    }

    /// Refuses a writable file of which a service would get another copy than its `pre_start` step.
    pub(super) fn check_unshared(&self, bind: Bind<'a>) -> Result<(), Failure> {
        let follows = |spec: &v1::ServiceSpec, name: &str| spec.labels.get(PRE_START_LABEL).is_some_and(|owner| owner == name);
        let mut others = self.binds.iter().filter(|other| !bind.mount.read_only && other.source() == bind.source());
        let Some(other) = others.find(|other| follows(other.spec, &bind.spec.name) || follows(bind.spec, &other.spec.name)) else {
            return Ok(());
        };
        Err(refusal(
            format!("service `{}` would not see what `{}` writes to the file `{}`", other.spec.name, bind.spec.name, shown(bind.files)),
            "mount it with `:ro`, or mount its directory".to_owned(),
        ))
    }

    /// The warning for files of the client that the service does not get.
    pub(super) fn unused_files(&self, bind: Bind<'a>, place: &Place<'_>) -> Option<String> {
        let kept = match place {
            Place::Earlier(source) if !self.is_on_node() => format!("the directory `{}` of its node", printable(source)),
            Place::Kept(..) if self.is_on_node() => "the volume of an earlier deploy".to_owned(),
            Place::Filled(..) if self.current(bind).is_none() && bind.files.is_file => format!("volume `{}`", self.claim(bind)?.name),
            _ => return None,
        };
        bind.files.has_files.then(|| format!("service `{}` keeps {kept}, so `{}` is not used", bind.spec.name, shown(bind.files)))
    }

    /// A claimed volume hides a new seed, and is itself hidden by a named volume or a bind.
    fn check_unclaimed(&self, bind: Bind<'a>, place: &Place<'_>) -> Result<(), Failure> {
        let is_used = match place {
            Place::Kept(volume, _) => volume.name.is_empty(),
            // After a removal of the service, nothing says which file the volume began with.
            Place::Filled(volume, _) => volume.name.is_empty() && bind.files.is_file && self.current(bind).is_none(),
            Place::Here | Place::Earlier(_) => false,
        };
        let Some(claim) = self.claim(bind).filter(|_| !is_used) else { return Ok(()) };
        let (service, name, target) = (&claim.service, &claim.name, printable(&bind.mount.target));
        let stop = if self.current(bind).is_some() { format!("`rconctl service rm {service}` and ") } else { String::new() };
        Err(refusal(
            format!("task {} has changed `{target}`, which `{}` would replace", claim.slot_name(), shown(bind.files)),
            format!("to keep the task's version, undo your change; to give it up, run {stop}`rconctl volume forget {name}`"),
        ))
    }
}

/// Refuses a bind that has no meaning away from a node.
pub(super) fn check_can_travel(bind: Bind<'_>) -> Result<(), Failure> {
    let path = shown(bind.files);
    if bind.files.path.contains("{{") {
        let message = format!("`{path}` has a placeholder, so it cannot be sent to the cluster");
        return Err(refusal(message, "use a named volume with that placeholder, or an absolute path".to_owned()));
    }
    if bind.files.digest.is_empty() && !bind.asked.make_missing {
        return Err(refusal(format!("`{path}` does not exist"), "create it, or set `bind.create_host_path: true`".to_owned()));
    }
    Ok(())
}

pub(super) fn not_uploaded(files: &v1::RelativeBind) -> Failure {
    refusal(format!("the cluster does not have the files of `{}`", shown(files)), "deploy again".to_owned())
}

fn shown(files: &v1::RelativeBind) -> String {
    printable(&if files.path.starts_with("..") { files.path.clone() } else { format!("./{}", files.path) })
}

fn refusal(message: String, hint: String) -> Failure {
    Failure::new(FailureKind::FailedPrecondition, message).hint(hint).field("--mount")
}
