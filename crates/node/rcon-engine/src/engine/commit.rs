//! Making an image of a container.

use std::{collections::BTreeSet, os::fd::AsFd, path::Path};

use rcon_image::{Defaults, Imported, PackStyle, Packer};
use rcon_types::ContainerId;
use rustix::fs::fstat;

use crate::{
    diff::SCAFFOLD,
    engine::{
        Engine,
        files::packing,
        view::{Sight, View},
    },
    error::EngineError,
    health::HealthCheck,
    mounts::MountPoint,
    record::ContainerRecord,
    rootfs::RootFs,
    signal::signal_name,
};

/// What image to make.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CommitRequest {
    /// Its name; none: the image has only an id.
    pub reference: Option<String>,
    /// Dockerfile instructions to apply.
    pub changes: Vec<String>,
    /// Who made it.
    pub author: String,
    /// A remark for its history.
    pub message: String,
    /// Freeze a running container meanwhile, so that its files fit together.
    pub pause: bool,
    /// All ports that the container exposes or publishes, as `PORT/PROTOCOL`; the engine knows only its image's.
    pub exposed_ports: Vec<String>,
}

impl Engine {
    /// Makes an image of a container: its own image, and a layer with all that it has changed, without its volumes.
    ///
    /// # Errors
    /// When the container is gone, the request is bad, or the disk is full.
    pub async fn commit(&self, id: ContainerId, request: CommitRequest) -> Result<Imported, EngineError> {
        let inner = self.inner.clone();
        self.inner
            .unhurried(async move {
                let record = inner.container(id)?.record();
                let images = inner.images.clone();
                let root = inner.root(&record);
                let is_anonymous = |point: &&MountPoint| {
                    point.volume().and_then(|name| inner.volumes.table.get(name)).is_some_and(|volume| volume.record.anonymous)
                };
                let volumes: Vec<String> = record.mounts.iter().filter(is_anonymous).map(|point| point.target.clone()).collect();
                let calmed = inner.calm(request.pause.then_some(id)).await?;
                let make = move |_: &View| {
                    let parent = images.resolve(&record.image_id.to_string())?;
                    let mut defaults = defaults(&record, &parent.defaults);
                    for (list, more) in [(&mut defaults.exposed_ports, request.exposed_ports), (&mut defaults.volumes, volumes)] {
                        *list = list.drain(..).chain(more).collect::<BTreeSet<_>>().into_iter().collect();
                    }
                    let wanted = rcon_image::CommitRequest {
                        parent: record.image_id,
                        defaults,
                        changes: request.changes,
                        reference: request.reference,
                        author: request.author,
                        message: request.message,
                        created_by: record.args.join(" "),
                    };
                    root.with_changes(|upper| images.commit_layer(wanted, |output| pack(upper, output)))
                };
                let made = inner.with_view(id, Sight::Changes, make).await;
                inner.wake(calmed).await;
                made
            })
            .await
    }
}

fn pack(upper: &Path, output: &mut dyn std::io::Write) -> Result<(), EngineError> {
    let failed = || EngineError::io("open", upper);
    let root = RootFs::open(upper).map_err(failed())?;
    let directory = root.directory("/").map_err(failed())?.ok_or_else(|| EngineError::NoFile("/".into()))?;
    let is_place = |path: &&&str| {
        let found = root.find(Path::new(path), false).ok().flatten().and_then(|found| fstat(found).ok());
        found.is_some_and(|stat| stat.st_size == 0)
    };
    let places = SCAFFOLD.iter().filter(is_place).map(|path| path.trim_start_matches('/').to_owned());
    let mut packer = Packer::new(output, PackStyle::Layer).without(places);
    packer.add_all(directory.as_fd()).map_err(packing)?;
    packer.finish().map(drop).map_err(packing)
}

/// What the container was told, and for what it was not told, its image.
fn defaults(record: &ContainerRecord, image: &Defaults) -> Defaults {
    let of_image = || if record.args.starts_with(&image.entrypoint) { image.entrypoint.len() } else { 0 };
    let (entrypoint, command) = record.args.split_at(record.entrypoint_length.unwrap_or_else(of_image).min(record.args.len()));
    // Docker writes it down where somebody has chosen it.
    let has_usual_signal = image.stop_signal.is_empty() && record.stop_signal == nix::sys::signal::Signal::SIGTERM as i32;
    Defaults {
        command: command.to_vec(),
        entrypoint: entrypoint.to_vec(),
        env: record.env.clone(),
        workdir: record.workdir.clone(),
        user: record.user.clone(),
        labels: record.labels.clone(),
        stop_signal: if has_usual_signal { String::new() } else { signal_name(record.stop_signal) },
        health: record.health_check.as_ref().map(HealthCheck::to_image),
        ..image.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::tests::record;

    #[test]
    fn an_image_of_a_container_keeps_its_entrypoint_apart_from_its_command() {
        let words = |words: &[&str]| words.iter().map(|&word| word.to_owned()).collect::<Vec<_>>();
        let image = Defaults { entrypoint: words(&["sh", "-c"]), ..Defaults::default() };
        for (args, length, entrypoint, command) in [
            (&["python", "app.py"][..], Some(1), &["python"][..], &["app.py"][..]),
            (&["python", "app.py"], Some(0), &[], &["python", "app.py"]),
            (&["sh", "-c", "true"], None, &["sh", "-c"], &["true"]),
            (&["other"], None, &[], &["other"]),
        ] {
            let record = ContainerRecord { args: words(args), entrypoint_length: length, stop_signal: 2, ..record(1, "c") };
            let made = defaults(&record, &image);
            assert_eq!((made.entrypoint, made.command), (words(entrypoint), words(command)), "{args:?} {length:?}");
            assert_eq!(made.stop_signal, "SIGINT");
        }
    }
}
