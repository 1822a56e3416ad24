//! Where each mount and the working directory end up, given the symbolic links in the image and in earlier mounts.
//!
//! libcontainer fails on a link whose target is missing, and does not create a working directory inside a mount. So the paths are resolved
//! here first, against a model of the mounts so far. This only reads: libcontainer opens the results without leaving the root.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use oci_spec::runtime::{Mount, Spec};
use rcon_oci::resolve_links;

/// Replaces the destinations of binds and tmpfs mounts by paths without links. If the working directory has to be created, returns it
/// and leaves `/` in its place.
pub fn resolve(spec: &mut Spec) -> Result<Option<PathBuf>, String> {
    let root = spec.root().as_ref().map(|root| root.path().clone()).unwrap_or_default();
    let mut tree = Tree(vec![("/".into(), Content::Host { path: root, read_only: false })]);
    for mount in spec.mounts_mut().iter_mut().flatten() {
        let content = Content::of(mount);
        if content != Content::Kernel {
            let destination = tree.mount_point(mount.destination(), &content)?;
            mount.set_destination(destination);
        }
        tree.0.push((mount.destination().clone(), content));
    }
    let Some(process) = spec.process_mut() else { return Ok(None) };
    let directory = tree.resolve(process.cwd())?;
    let is_missing = match tree.content(&directory) {
        Content::Host { path, .. } => !path.exists(),
        Content::Empty => true,
        Content::Kernel => false,
    };
    if is_missing {
        process.set_cwd("/".into());
    }
    Ok(is_missing.then_some(directory))
}

/// Whether a mount has this option.
pub fn has_option(mount: &Mount, option: &str) -> bool {
    mount.options().iter().flatten().any(|given| given == option)
}

/// The host path that a mount binds, if it is a bind.
pub fn bind_source(mount: &Mount) -> Option<&Path> {
    mount.source().as_deref().filter(|_| has_option(mount, "bind") || has_option(mount, "rbind"))
}

/// What a path inside the container shows.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Content {
    Host {
        path: PathBuf,
        read_only: bool,
    },
    /// A new tmpfs.
    Empty,
    /// proc, sysfs and the like.
    Kernel,
}

impl Content {
    fn of(mount: &Mount) -> Self {
        match bind_source(mount) {
            Some(source) => Self::Host { path: source.to_owned(), read_only: has_option(mount, "rro") },
            None if mount.typ().as_deref() == Some("tmpfs") => Self::Empty,
            None => Self::Kernel,
        }
    }
}

/// Mounts by destination, in the order of mounting.
struct Tree(Vec<(PathBuf, Content)>);

impl Tree {
    /// The last mount that covers a path, and the rest of the path.
    fn covering<'path>(&self, path: &'path Path) -> Option<(&Content, &'path Path)> {
        self.0.iter().rev().find_map(|(destination, content)| Some((content, path.strip_prefix(destination).ok()?)))
    }

    fn content(&self, path: &Path) -> Content {
        match self.covering(path) {
            Some((Content::Host { path, read_only }, rest)) if !rest.as_os_str().is_empty() => {
                Content::Host { path: path.join(rest), read_only: *read_only }
            }
            Some((content, _)) => content.clone(),
            None => Content::Empty,
        }
    }

    fn resolve(&self, path: &Path) -> Result<PathBuf, String> {
        let read_link = |path: &Path| match self.covering(path)? {
            // A source that is itself a link was followed on the host.
            (Content::Host { path, .. }, rest) if !rest.as_os_str().is_empty() => fs::read_link(path.join(rest)).ok(),
            _ => None,
        };
        resolve_links(path, read_link).ok_or_else(|| format!("`{}` is a loop of symbolic links", path.display()))
    }

    fn mount_point(&self, destination: &Path, content: &Content) -> Result<PathBuf, String> {
        let refuse = |reason: &str| Err(format!("cannot mount on `{}`: {reason}", destination.display()));
        let resolved = self.resolve(destination)?;
        if resolved != destination && (resolved.starts_with("/proc") || resolved.parent().is_none()) {
            return refuse(&format!("it is a symbolic link to `{}`", resolved.display()));
        }
        let Content::Host { path: target, read_only } = self.content(&resolved) else { return Ok(resolved) };
        let is_directory = match content {
            Content::Host { path, .. } => fs::metadata(path).map(|source| source.is_dir()).ok(),
            _ => Some(true),
        };
        match (fs::metadata(target), is_directory) {
            (Ok(target), Some(true)) if !target.is_dir() => {
                refuse("it is a file, and the source is a directory (`-v` creates a missing source as a directory)")
            }
            (Ok(target), Some(false)) if target.is_dir() => refuse("it is a directory, and the source is a file"),
            (Err(error), _) if read_only && error.kind() == io::ErrorKind::NotFound => {
                refuse("it lies in a read-only mount and does not exist there; create it in the source of that mount")
            }
            _ => Ok(resolved),
        }
    }
}
