//! `-v [SOURCE:]TARGET[:MODE]`.

use super::{BindMount, Mount, MountError, MountSource, Propagation, VolumeMount, clean_target};

/// What the last part of `-v` says.
#[derive(Default)]
struct Mode {
    read_only: bool,
    no_copy: bool,
    propagation: Option<Propagation>,
}

impl Mount {
    /// The mount that `-v` asks for. A source that begins with `/` or `.` is a path of the host, any other a volume.
    ///
    /// # Errors
    /// When it has not the form, or mixes what does not go together.
    pub fn from_volume_flag(text: &str) -> Result<Self, MountError> {
        let unfit = || MountError::Specification(text.to_owned());
        let parts: Vec<&str> = text.split(':').collect();
        let (source, target, mode) = match parts[..] {
            [target] if !target.is_empty() => (None, target, ""),
            // Docker refuses a mode without a source, too.
            [_, target] if Mode::parse(target).is_ok() => return Err(unfit()),
            [source, target] => (Some(source), target, ""),
            [source, target, mode] => (Some(source), target, mode),
            _ => return Err(unfit()),
        };
        if source == Some("") || target.is_empty() {
            return Err(unfit());
        }
        let mode = Mode::parse(mode)?;
        let wrong_mode = || MountError::Mode(parts[2].to_owned());
        let source = match source {
            Some(path) if path.starts_with(['/', '.']) => {
                if mode.no_copy {
                    return Err(wrong_mode());
                }
                let propagation = mode.propagation.unwrap_or_default();
                MountSource::Bind(BindMount { source: path.to_owned(), make_missing: true, propagation, ..BindMount::default() })
            }
            name => {
                if mode.propagation.is_some() {
                    return Err(wrong_mode());
                }
                let name = name.map(|name| name.parse().map_err(|_| MountError::Name { name: name.to_owned() })).transpose()?;
                MountSource::Volume(VolumeMount { name, no_copy: mode.no_copy, ..VolumeMount::default() })
            }
        };
        Ok(Self { target: clean_target(target)?, read_only: mode.read_only, source })
    }
}

impl Mode {
    /// Each kind of word once; those for SELinux and for Docker Desktop mean nothing on these hosts and are taken.
    fn parse(text: &str) -> Result<Self, MountError> {
        let mut mode = Self::default();
        let mut seen = [false; 5];
        for word in text.split(',').filter(|_| !text.is_empty()) {
            let kind = match word {
                "ro" | "rw" => {
                    mode.read_only = word == "ro";
                    0
                }
                "nocopy" => {
                    mode.no_copy = true;
                    1
                }
                "z" | "Z" => 2,
                "consistent" | "cached" | "delegated" | "default" => 3,
                _ => {
                    mode.propagation = Some(Propagation::parse(word).ok_or_else(|| MountError::Mode(text.to_owned()))?);
                    4
                }
            };
            if std::mem::replace(&mut seen[kind], true) {
                return Err(MountError::Mode(text.to_owned()));
            }
        }
        Ok(mode)
    }
}
