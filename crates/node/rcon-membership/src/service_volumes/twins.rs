//! Keeps a container from getting an empty or stale twin of a volume or a bound directory that services have on another node.

use std::{collections::BTreeSet, fs, io::ErrorKind};

use futures::future::try_join_all;
use rcon_engine::VolumeContent;
use rcon_proto::{
    binds::{is_path, tracked_path},
    v1::{self, mount::Source},
};
use rcon_types::{Failure, FailureKind, VolumeName};

use super::{Elsewhere, ServiceVolumes, empty_warning, missing_warning};

/// On a volume that `volume create` has made although services have that name on another node. Containers may fill it.
pub const SEPARATE_COPY_LABEL: &str = "rcon.separate-copy";

/// What this host has at the source of a mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Here {
    /// The container would create it.
    Nothing,
    Empty,
    /// Empty, and made by a user who means to fill it.
    Prepared,
    Files,
}

impl ServiceVolumes {
    /// Checks the mounts of a container that is no task, before it is created. Returns warnings.
    ///
    /// # Errors
    /// When it would get a twin, or would create a source while no manager can say whether that is one.
    pub async fn check_mounts(&self, mounts: &[v1::Mount]) -> Result<BTreeSet<String>, Failure> {
        if matches!(self.view(), Ok(None)) {
            return Ok(BTreeSet::new());
        }
        Ok(try_join_all(mounts.iter().map(|mount| Box::pin(self.check_mount(mount)))).await?.into_iter().flatten().collect())
    }

    async fn check_mount(&self, mount: &v1::Mount) -> Result<Option<String>, Failure> {
        match &mount.source {
            Some(Source::Volume(volume)) if volume.name.parse::<VolumeName>().is_ok() => self.check_volume(volume, mount.read_only).await,
            Some(Source::Bind(bind)) => self.check_bind(bind, mount.read_only).await,
            _ => Ok(None),
        }
    }

    async fn check_volume(&self, volume: &v1::VolumeMount, read_only: bool) -> Result<Option<String>, Failure> {
        let name = volume.name.as_str();
        let content = self.engine.volume_content(name).await?;
        let here = match content {
            None if volume.is_shared() => return Ok(None),
            None => Here::Nothing,
            // No service has used these files, so a worker need not wait for its managers.
            Some(VolumeContent::Data) if !self.is_manager() && self.engine.volume_uses(name).await?.is_empty() => return Ok(None),
            Some(VolumeContent::Data | VolumeContent::Filling | VolumeContent::External) => Here::Files,
            Some(_) if self.engine.volume(name).is_ok_and(|own| own.record.labels.contains_key(SEPARATE_COPY_LABEL)) => Here::Prepared,
            Some(_) => Here::Empty,
        };
        let warning = decide(name, here, read_only, self.elsewhere(name).await)?;
        Ok(warning.or_else(|| (content == Some(VolumeContent::Lost)).then(|| missing_warning(name))))
    }

    async fn check_bind(&self, bind: &v1::BindMount, read_only: bool) -> Result<Option<String>, Failure> {
        let Some(path) = tracked_path(&bind.source) else { return Ok(None) };
        let directory = path.clone();
        let here = match rcon_spawn::blocking(move || fs::read_dir(directory).map(|mut entries| entries.next().is_none())).await {
            Ok(Ok(true)) => Here::Prepared,
            Ok(Err(error)) if error.kind() == ErrorKind::NotFound && bind.make_missing => Here::Nothing,
            _ => return Ok(None),
        };
        decide(&path, here, read_only, self.elsewhere(&path).await)
    }
}

/// Refuses a mount, or returns its warning.
fn decide(name: &str, here: Here, read_only: bool, lookup: Result<Option<Elsewhere>, Failure>) -> Result<Option<String>, Failure> {
    let create = if is_path(name) { format!("`mkdir -p {name}`") } else { format!("`rconctl volume create {name}`") };
    let elsewhere = match (lookup, here) {
        (Ok(Some(elsewhere)), _) => elsewhere,
        (Ok(None), _) | (Err(_), Here::Files) => return Ok(None),
        (Err(failure), Here::Empty | Here::Prepared) => return Ok(Some(empty_warning(name, &failure))),
        (Err(failure), Here::Nothing) => {
            let message = format!("this host has no volume `{name}`, and could not check whether a service has it on another node");
            let hint = format!("try again when a manager answers, or make a new, empty one with {create}");
            return Err(Failure { kind: FailureKind::Unavailable, ..failure.during(message).hint(hint) });
        }
    };
    let remove = match here {
        Here::Files if elsewhere.is_stale_here => return Err(elsewhere.stale(name)),
        Here::Files => return Ok(Some(elsewhere.warning())),
        // A restore writes, and follows either the creation of its volume or the removal of the lost node.
        _ if !read_only && (here == Here::Prepared || elsewhere.is_lost) => return Ok(Some(elsewhere.warning())),
        Here::Empty => format!("`rconctl volume rm --force {name}` and "),
        Here::Nothing | Here::Prepared => String::new(),
    };
    let hint = format!(
        "run the container there, from a manager with `rconctl run --node {}`; to fill a separate copy on this node, first run {remove}{create}, \
         and mount it writable",
        elsewhere.node
    );
    Err(Failure::new(FailureKind::FailedPrecondition, format!("{}; the container would get an empty one", elsewhere.message)).hint(hint))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_files_and_a_restore_are_mounted_beside_the_volume_of_a_service() {
        let at = |is_lost, is_stale_here| Ok(Some(Elsewhere { message: String::new(), node: "h2".into(), is_lost, is_stale_here }));
        let silent = || Err(Failure::new(FailureKind::DeadlineExceeded, "no answer"));
        for (here, read_only, lookup, is_allowed) in [
            (Here::Nothing, true, Ok(None), true),
            (Here::Nothing, false, at(false, false), false),
            (Here::Empty, false, at(false, false), false),
            (Here::Prepared, false, at(false, false), true),
            (Here::Prepared, true, at(false, false), false),
            (Here::Nothing, false, at(true, false), true),
            (Here::Nothing, true, at(true, false), false),
            (Here::Files, true, at(false, false), true),
            (Here::Files, true, at(false, true), false),
            (Here::Nothing, false, silent(), false),
            (Here::Empty, true, silent(), true),
            (Here::Files, true, silent(), true),
        ] {
            let case = format!("{here:?} {read_only} {lookup:?}");
            assert_eq!(decide("data", here, read_only, lookup).is_ok(), is_allowed, "{case}");
        }
    }
}
