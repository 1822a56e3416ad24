//! `--mount type=…,source=…,target=…`.

use super::{
    BindMount, Mount, MountError, MountSource, Propagation, Recursion, TmpfsMount, VolumeMount, clean_target, tmpfs::tmpfs_options,
};
use crate::{ByteSize, csv};

/// What the fields say, before it is known what they are of.
#[derive(Default)]
struct Fields {
    kind: Option<String>,
    source: String,
    target: Option<String>,
    read_only: bool,
    bind: BindMount,
    volume: VolumeMount,
    tmpfs: Vec<String>,
    has_bind: bool,
    has_volume: bool,
}

impl Mount {
    /// The mount that `--mount` asks for; without a type it is a volume.
    ///
    /// # Errors
    /// When a field is unknown or malformed, the target is missing, or options of several kinds are mixed.
    pub fn from_mount_flag(text: &str) -> Result<Self, MountError> {
        let mut fields = Fields::default();
        for field in csv::fields(text).ok_or_else(|| MountError::Specification(text.to_owned()))? {
            fields.take(&field)?;
        }
        let target = clean_target(fields.target.as_deref().ok_or(MountError::Missing("target"))?)?;
        let read_only = fields.read_only;
        Ok(Self { target, read_only, source: fields.into_source()? })
    }
}

impl Fields {
    fn take(&mut self, field: &str) -> Result<(), MountError> {
        let (key, value) = field.split_once('=').map_or((field, None), |(key, value)| (key, Some(value)));
        let key = key.to_ascii_lowercase();
        match (key.as_str(), value) {
            ("readonly" | "ro", value) => self.read_only = truth("readonly", value)?,
            ("volume-nocopy", value) => (self.has_volume, self.volume.no_copy) = (true, truth("volume-nocopy", value)?),
            ("bind-nonrecursive", value) => {
                let recursion = if truth("bind-nonrecursive", value)? { Recursion::Disabled } else { Recursion::Enabled };
                (self.has_bind, self.bind.recursion) = (true, recursion);
            }
            (_, None) => return Err(MountError::Field(field.to_owned())),
            ("type", Some(value)) => self.kind = Some(value.to_ascii_lowercase()),
            ("source" | "src", Some(value)) => value.clone_into(&mut self.source),
            ("target" | "dst" | "destination", Some(value)) => self.target = Some(value.to_owned()),
            // Docker Desktop's; means nothing here.
            ("consistency", Some(_)) => {}
            (key, Some(value)) if key.starts_with("bind-") => self.take_bind(key, value, field)?,
            (key, Some(value)) if key.starts_with("volume-") => self.take_volume(key, value, field)?,
            ("tmpfs-size", Some(value)) => {
                let size: ByteSize = value.parse().map_err(|_| wrong("tmpfs-size", value))?;
                self.tmpfs.push(format!("size={}", size.0));
            }
            ("tmpfs-mode", Some(value)) => {
                let mode = u32::from_str_radix(value, 8).ok().filter(|mode| *mode <= 0o7777);
                self.tmpfs.push(format!("mode={:o}", mode.ok_or_else(|| wrong("tmpfs-mode", value))?));
            }
            _ => return Err(MountError::Key { key, field: field.to_owned() }),
        }
        Ok(())
    }

    fn take_bind(&mut self, key: &str, value: &str, field: &str) -> Result<(), MountError> {
        self.has_bind = true;
        match key {
            "bind-propagation" => {
                self.bind.propagation = Propagation::parse(&value.to_ascii_lowercase()).ok_or_else(|| wrong("bind-propagation", value))?;
            }
            "bind-recursive" => self.bind.recursion = Recursion::parse(value).ok_or_else(|| wrong("bind-recursive", value))?,
            _ => return Err(MountError::Key { key: key.to_owned(), field: field.to_owned() }),
        }
        Ok(())
    }

    fn take_volume(&mut self, key: &str, value: &str, field: &str) -> Result<(), MountError> {
        self.has_volume = true;
        let (name, rest) = value.split_once('=').unwrap_or((value, ""));
        match key {
            "volume-driver" => value.clone_into(&mut self.volume.driver),
            "volume-subpath" => {
                let leaves = value.starts_with('/') || value.split('/').any(|part| part == "..");
                if leaves {
                    return Err(wrong("volume-subpath", value));
                }
                value.clone_into(&mut self.volume.subpath);
            }
            "volume-opt" => drop(self.volume.options.insert(name.to_owned(), rest.to_owned())),
            "volume-label" => drop(self.volume.labels.insert(name.to_owned(), rest.to_owned())),
            _ => return Err(MountError::Key { key: key.to_owned(), field: field.to_owned() }),
        }
        Ok(())
    }

    fn into_source(self) -> Result<MountSource, MountError> {
        let kind = match self.kind.as_deref() {
            None | Some("volume") => "volume",
            Some("bind") => "bind",
            Some("tmpfs") => "tmpfs",
            Some(other) => return Err(wrong("type", other)),
        };
        let foreign =
            [("volume-*", "volume", self.has_volume), ("bind-*", "bind", self.has_bind), ("tmpfs-*", "tmpfs", !self.tmpfs.is_empty())];
        if let Some((options, ..)) = foreign.into_iter().find(|(_, owner, given)| *given && *owner != kind) {
            return Err(MountError::Mixed { options, kind });
        }
        Ok(match kind {
            "bind" => MountSource::Bind(BindMount { source: self.source, ..self.bind }.checked(self.read_only)?),
            "tmpfs" if !self.source.is_empty() => return Err(MountError::Conflict("a tmpfs has no source")),
            "tmpfs" => {
                let read_only = self.read_only.then(|| "ro".to_owned());
                MountSource::Tmpfs(TmpfsMount { options: tmpfs_options(self.tmpfs.into_iter().chain(read_only))? })
            }
            _ => {
                let name = Some(self.source).filter(|name| !name.is_empty());
                let name = name.map(|name| name.parse().map_err(|_| MountError::Name { name })).transpose()?;
                MountSource::Volume(VolumeMount { name, ..self.volume })
            }
        })
    }
}

impl BindMount {
    fn checked(self, read_only: bool) -> Result<Self, MountError> {
        if self.source.is_empty() {
            return Err(MountError::Missing("source"));
        }
        match self.recursion {
            Recursion::Writable | Recursion::ReadOnly if !read_only => {
                Err(MountError::Conflict("option 'bind-recursive=writable' and 'readonly' require the option 'readonly'"))
            }
            // The kernel would let a later mount of the host in, writable.
            Recursion::ReadOnly if self.propagation != Propagation::RPrivate => {
                Err(MountError::Conflict("option 'bind-recursive=readonly' requires 'bind-propagation=rprivate'"))
            }
            _ => Ok(self),
        }
    }
}

fn wrong(key: &'static str, value: &str) -> MountError {
    MountError::Value { key, value: value.to_owned() }
}

/// Go's words for true and false; a bare key is true.
fn truth(key: &'static str, value: Option<&str>) -> Result<bool, MountError> {
    value.map_or(Ok(true), |text| crate::boolean::parse(text).ok_or_else(|| wrong(key, text)))
}
