//! The context of a build: received into its workspace, and read there without following a link out of it.

use std::{
    fs::{self, File},
    io::{self, Write},
    os::{
        fd::OwnedFd,
        unix::{ffi::OsStrExt, fs::MetadataExt},
    },
    path::{Component, Path, PathBuf},
};

use futures::StreamExt;
use rcon_build::limits::DOCKERFILE_BYTES;
use rcon_image::{DigestWriter, Purpose, UnpackLimits, Unpacker, unpack::UnpackError};
use rcon_types::{ByteSize, Failure, FailureKind, text};
use rustix::fs::{AtFlags, Mode, OFlags, ResolveFlags, openat2, unlinkat};
use tokio::{io::AsyncWriteExt, net::unix::pipe};

use super::{blocking, internal, workspace::Workspace};
use crate::operations::Upload;

const IGNORE_FILE: &str = ".dockerignore";

/// Unpacks the context as it arrives.
pub async fn receive(upload: &mut Upload, workspace: &Workspace, unpacker: Unpacker, limit_bytes: u64) -> Result<(), Failure> {
    let (mut writer, reader) = pipe::pipe().map_err(internal("could not create a pipe"))?;
    let reader = File::from(reader.into_blocking_fd().map_err(internal("could not create a pipe"))?);
    // With a handle of its own, so that the directory goes only after the last file is written.
    let workspace = workspace.clone();
    let unpacking = blocking(move || {
        let limits = UnpackLimits { unpacked_bytes: limit_bytes, ..UnpackLimits::default() };
        unpacker.unpack_for(Purpose::Volume, reader, &workspace.context(), &limits).map_err(|error| refused(&error, limit_bytes))
    });
    let copying = async move {
        while let Some(piece) = upload.next().await {
            // If the unpacking has stopped, its result says why.
            if writer.write_all(&piece?).await.is_err() {
                break;
            }
        }
        Ok::<(), io::Error>(())
    };
    let (copied, unpacked) = tokio::join!(copying, unpacking);
    copied.map_err(|error| Failure::from_error(FailureKind::Unavailable, &error).during("the upload of the context was interrupted"))?;
    unpacked.map(drop)
}

fn refused(error: &UnpackError, limit_bytes: u64) -> Failure {
    match error {
        UnpackError::Limit { limit, .. } if *limit == limit_bytes => {
            Failure::new(FailureKind::InvalidArgument, format!("the context is larger than the limit of {}", ByteSize(limit_bytes)))
                .hint("exclude files with `.dockerignore`, or raise the setting `build_context_limit` of rcond")
        }
        _ => Failure::from_error(error.kind(), error).during("could not unpack the context"),
    }
}

/// Reads the Dockerfile. As in Docker, it and `.dockerignore` then leave the context if the latter excludes them.
pub fn take_dockerfile(context: &Path, name: &str) -> Result<String, Failure> {
    let dockerfile = read(context, name).map_err(|error| {
        let failure = match error.kind() {
            io::ErrorKind::NotFound => Failure::new(FailureKind::InvalidArgument, "the context has no such file"),
            _ => Failure::from_error(FailureKind::InvalidArgument, &error),
        };
        // Docker's wording, which clients match.
        failure.during(format!("Cannot locate specified Dockerfile: {name}"))
    })?;
    let rules = read(context, IGNORE_FILE).unwrap_or_default();
    for path in [relative(name), IGNORE_FILE.into()].iter().filter(|path| rcon_build::is_ignored(&rules, &super::text(path))) {
        let directory = open(context, &Path::new(".").join(path.parent().unwrap_or(path)), OFlags::PATH);
        let removed = directory.and_then(|directory| Ok(unlinkat(directory, path.file_name().unwrap_or_default(), AtFlags::empty())?));
        removed.map_err(super::file_error("remove", path))?;
    }
    Ok(dockerfile)
}

/// A digest of the names, modes, owners and contents at and below some paths of the context. Blocks.
pub fn digest(context: &Path, paths: &[String]) -> io::Result<String> {
    let mut digest = DigestWriter::new(io::sink());
    // What is reached through a link or `..` may be anywhere in the context.
    let is_plain = |path: &&String| !path.contains("..") && relative(path).ancestors().all(|part| !context.join(part).is_symlink());
    let start = |path: &String| if is_plain(&path) { relative(path) } else { PathBuf::new() };
    let mut waiting: Vec<PathBuf> = paths.iter().map(start).collect();
    while let Some(name) = waiting.pop() {
        let path = context.join(&name);
        // Buildah reports a source that is missing.
        let Ok(file) = path.symlink_metadata() else { continue };
        digest.write_all(name.as_os_str().as_bytes())?;
        write!(digest, "\0{} {} {} {}\0", file.mode(), file.uid(), file.gid(), if file.is_dir() { 0 } else { file.len() })?;
        if file.is_dir() {
            let mut entries = fs::read_dir(&path)?.map(|entry| Ok(name.join(entry?.file_name()))).collect::<io::Result<Vec<_>>>()?;
            entries.sort();
            waiting.extend(entries);
        } else if file.is_symlink() {
            digest.write_all(fs::read_link(&path)?.as_os_str().as_bytes())?;
        } else if file.is_file() {
            io::copy(&mut File::open(&path)?, &mut digest)?;
        }
    }
    Ok(digest.finish().1.hex())
}

/// A path without `/` at its start, `.` and `..`.
fn relative(path: &str) -> PathBuf {
    Path::new(path).components().fold(PathBuf::new(), |mut path, part| {
        match part {
            Component::Normal(name) => path.push(name),
            Component::ParentDir => _ = path.pop(),
            _ => {}
        }
        path
    })
}

fn read(context: &Path, name: &str) -> io::Result<String> {
    // Opening a device or a pipe could do something, or never end.
    if !File::from(open(context, Path::new(name), OFlags::PATH)?).metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let file = File::from(open(context, Path::new(name), OFlags::RDONLY)?);
    Ok(text::decode_lossy(&text::read_bytes(file, DOCKERFILE_BYTES)?))
}

fn open(context: &Path, path: &Path, flags: OFlags) -> io::Result<OwnedFd> {
    let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;
    let root = File::open(context)?;
    // The kernel gives up on a path with `..` if anything on the host is renamed or mounted meanwhile.
    let mut attempts = std::iter::repeat_with(|| openat2(&root, path, flags | OFlags::CLOEXEC, Mode::empty(), resolve)).take(32);
    Ok(attempts.find(|opened| !matches!(opened, Err(rustix::io::Errno::AGAIN))).unwrap_or(Err(rustix::io::Errno::AGAIN))?)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn the_dockerfile_is_read_inside_the_context_and_leaves_it_if_ignored() {
        let directory = tempfile::tempdir().unwrap();
        let context = directory.path().join("context");
        fs::create_dir_all(context.join("docker")).unwrap();
        fs::write(directory.path().join("outside"), "FROM outside").unwrap();
        symlink(directory.path().join("outside"), context.join("link")).unwrap();
        for name in ["link", "../outside", "docker"] {
            assert!(take_dockerfile(&context, name).unwrap_err().message.starts_with("Cannot locate"), "{name}");
        }
        for (name, text) in [("Dockerfile", "FROM a"), ("docker/file", "FROM b"), (IGNORE_FILE, "docker")] {
            fs::write(context.join(name), text).unwrap();
        }
        assert_eq!(take_dockerfile(&context, "Dockerfile").unwrap(), "FROM a");
        assert_eq!(take_dockerfile(&context, "./docker/file").unwrap(), "FROM b");
        assert_eq!(["Dockerfile", "docker/file", IGNORE_FILE].map(|name| context.join(name).exists()), [true, false, true]);
    }

    #[test]
    fn a_digest_changes_with_the_mounted_files_only() {
        let context = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(context.path().join(name), text).unwrap();
        let digests = || ["./a", "link", "."].map(|path| digest(context.path(), &[path.to_owned()]).unwrap());
        symlink("b", context.path().join("link")).unwrap();
        write("a", "1");
        write("b", "1");
        let before = digests();
        write("a", "1");
        assert_eq!(digests(), before);
        write("b", "2");
        let after = digests();
        assert!(after[0] == before[0] && after[1] != before[1] && after[2] != before[2]);
    }
}
