//! The flags that mount something into a new container.

use clap::Args;
use rcon_proto::{mounts, v1};
use rcon_types::{Failure, FailureKind, Mount, MountError, MountSource};

use crate::report::{Report, local};

/// Volumes, binds and memory.
#[derive(Debug, Args)]
pub struct MountFlags {
    /// Mount a volume, or a host directory that is created if missing: [VOLUME|/HOST/PATH:]/PATH[:ro,nocopy,…] (repeatable)
    #[arg(short, long, value_name = "SOURCE:PATH")]
    volume: Vec<String>,
    /// Volume driver for volumes that -v creates
    #[arg(long, value_name = "DRIVER", default_value = "")]
    volume_driver: String,
    /// Attach a mount: type=volume|bind|tmpfs,source=…,target=/PATH[,readonly…] (repeatable)
    #[arg(long, value_name = "FIELDS")]
    mount: Vec<String>,
    /// Mount a tmpfs: /PATH[:size=64m,mode=1777,…] (repeatable)
    #[arg(long, value_name = "PATH")]
    tmpfs: Vec<String>,
    /// Mount all volumes of another container: CONTAINER[:ro] (repeatable)
    #[arg(long, value_name = "CONTAINER")]
    pub volumes_from: Vec<String>,
    /// Mount the Docker Engine API socket at /var/run/docker.sock
    #[arg(long)]
    use_api_socket: bool,
}

type Parse = fn(&str) -> Result<Mount, MountError>;

impl MountFlags {
    /// The flags as they were given, for `inspect`.
    pub fn declared(&self) -> Vec<String> {
        let lists = [("volume", &self.volume), ("mount", &self.mount), ("tmpfs", &self.tmpfs), ("volumes-from", &self.volumes_from)];
        let listed = lists.into_iter().flat_map(|(flag, values)| values.iter().map(move |value| format!("{flag}={value}")));
        listed.chain((!self.volume_driver.is_empty()).then(|| format!("volume-driver={}", self.volume_driver))).collect()
    }

    /// The mounts that these flags ask for; paths of the host become absolute.
    pub fn into_mounts(mut self) -> Result<Vec<v1::Mount>, Report> {
        if self.use_api_socket {
            self.mount.push("type=bind,source=/var/run/docker.sock,target=/var/run/docker.sock".to_owned());
        }
        let kinds: [(&str, Vec<String>, Parse); 3] = [
            ("--volume", self.volume, Mount::from_volume_flag),
            ("--mount", self.mount, Mount::from_mount_flag),
            ("--tmpfs", self.tmpfs, Mount::from_tmpfs_flag),
        ];
        let driver = self.volume_driver;
        let mut wanted = Vec::new();
        for (flag, texts, parse) in kinds {
            for text in texts {
                let refused = |error: MountError| {
                    Report::from(
                        Failure::from_error(FailureKind::InvalidArgument, &error).during(format!("{flag}: `{text}` cannot be mounted")),
                    )
                };
                let mut mount = absolute(parse(&text).map_err(refused)?)?;
                if let ("--volume", MountSource::Volume(volume)) = (flag, &mut mount.source) {
                    volume.driver.clone_from(&driver);
                }
                wanted.push(mounts::to_wire(mount));
            }
        }
        Ok(wanted)
    }
}

/// The agent has another working directory.
fn absolute(mut mount: Mount) -> Result<Mount, Report> {
    if let MountSource::Bind(bind) = &mut mount.source {
        let path = std::path::absolute(&bind.source).map_err(|error| local("could not find the working directory", &error))?;
        bind.source = path.display().to_string();
    }
    Ok(mount)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_driver_for_volumes_is_that_of_the_short_flag_alone() {
        let flags = MountFlags {
            use_api_socket: false,
            volume: vec!["data:/d".into(), "/host:/h".into()],
            volume_driver: "rclone".into(),
            mount: vec!["source=other,target=/o".into()],
            tmpfs: Vec::new(),
            volumes_from: Vec::new(),
        };
        let drivers = flags.into_mounts().unwrap().into_iter().filter_map(|mount| match mount.source {
            Some(v1::mount::Source::Volume(volume)) => Some(volume.driver),
            _ => None,
        });
        assert_eq!(drivers.collect::<Vec<_>>(), ["rclone", ""]);
    }
}
