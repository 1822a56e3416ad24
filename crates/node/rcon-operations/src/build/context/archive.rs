//! A context that arrives as an archive: unpacked into the workspace, and read there without following a link out of it.

use std::{
    fs::File,
    io,
    os::fd::OwnedFd,
    path::{Component, Path, PathBuf},
    pin::pin,
};

use futures::{
    StreamExt,
    future::{Either, select},
    stream::BoxStream,
};
use rcon_build::{limits::DOCKERFILE_BYTES, transfer::too_large};
use rcon_image::{Purpose, UnpackLimits, unpack::UnpackError};
use rcon_proto::Bytes;
use rcon_types::{Failure, FailureKind, text};
use rustix::fs::{AtFlags, Mode, OFlags, ResolveFlags, openat2, unlinkat};
use tokio::{io::AsyncWriteExt, net::unix::pipe};

use super::{interrupted, unless_stalled};
use crate::build::{blocking, file_error, internal, workspace::Workspace};

const IGNORE_FILE: &str = ".dockerignore";

/// Unpacks the context as it arrives.
pub async fn receive(
    upload: &mut BoxStream<'_, io::Result<Bytes>>,
    workspace: &Workspace,
    purpose: Purpose,
    limit_bytes: u64,
) -> Result<(), Failure> {
    let (mut writer, reader) = pipe::pipe().map_err(internal("could not create a pipe"))?;
    let reader = File::from(reader.into_blocking_fd().map_err(internal("could not create a pipe"))?);
    // With a handle of its own, so that the directory goes only after the last file is written.
    let (workspace, unpacker) = (workspace.clone(), workspace.engine().unpacker());
    let unpacking = blocking(move || {
        let limits = UnpackLimits { unpacked_bytes: limit_bytes, ..UnpackLimits::default() };
        unpacker.unpack_for(purpose, reader, &workspace.context(), &limits).map_err(|error| refused(&error, limit_bytes))
    });
    let copying = async move {
        let mut unread_bytes = 0;
        while let Some(piece) = unless_stalled(upload.next()).await? {
            let piece = piece.map_err(|error| interrupted(&error))?;
            // The unpacking has failed, or has stopped at the archive's end marker. The upload must still be completed.
            if writer.write_all(&piece).await.is_err() {
                unread_bytes += piece.len() as u64;
            }
            if unread_bytes > limit_bytes {
                return Err(too_large(limit_bytes));
            }
        }
        Ok(())
    };
    match select(pin!(copying), pin!(unpacking)).await {
        Either::Left((copied, unpacking)) => copied.and(unpacking.await.map(drop)),
        Either::Right((Ok(_), copying)) => copying.await,
        Either::Right((Err(failure), _)) => Err(failure),
    }
}

fn refused(error: &UnpackError, limit_bytes: u64) -> Failure {
    match error {
        UnpackError::Limit { limit, .. } if *limit == limit_bytes => too_large(limit_bytes),
        _ => Failure::from_error(error.kind(), error).during("could not unpack the context"),
    }
}

/// Reads the Dockerfile, which cannot be outside the context.
pub fn read_dockerfile(context: &Path, name: &str) -> Result<Bytes, Failure> {
    read(context, name).map(Bytes::from).map_err(|error| {
        let failure = match error.kind() {
            io::ErrorKind::NotFound => Failure::new(FailureKind::InvalidArgument, "the context has no such file").field("--file"),
            _ => Failure::from_error(FailureKind::InvalidArgument, &error),
        };
        // Docker's wording, which clients match.
        failure.during(format!("Cannot locate specified Dockerfile: {name}"))
    })
}

/// Reads the Dockerfile. As in Docker, it and `.dockerignore` then leave the context if the latter excludes them.
pub fn take_dockerfile(context: &Path, name: &str) -> Result<Bytes, Failure> {
    let dockerfile = read_dockerfile(context, name)?;
    let rules = ignore_rules(context);
    for path in [relative(name), IGNORE_FILE.into()].iter().filter(|path| rcon_build::is_ignored(&rules, &path.to_string_lossy())) {
        let directory = open(context, &Path::new(".").join(path.parent().unwrap_or(path)), OFlags::PATH);
        let removed = directory.and_then(|directory| Ok(unlinkat(directory, path.file_name().unwrap_or_default(), AtFlags::empty())?));
        removed.map_err(file_error("remove", path))?;
    }
    Ok(dockerfile)
}

/// The text of the context's `.dockerignore`; empty if it has none.
pub fn ignore_rules(context: &Path) -> String {
    text::decode_lossy(&read(context, IGNORE_FILE).unwrap_or_default())
}

/// A path without `/` at its start, `.` and `..`.
pub fn relative(path: &str) -> PathBuf {
    Path::new(path).components().fold(PathBuf::new(), |mut path, part| {
        match part {
            Component::Normal(name) => path.push(name),
            Component::ParentDir => _ = path.pop(),
            _ => {}
        }
        path
    })
}

fn read(context: &Path, name: &str) -> io::Result<Vec<u8>> {
    // Opening a device or a pipe could do something, or never end.
    if !File::from(open(context, Path::new(name), OFlags::PATH)?).metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let file = File::from(open(context, Path::new(name), OFlags::RDONLY)?);
    text::read_bytes(file, DOCKERFILE_BYTES)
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
    use std::{fs, os::unix::fs::symlink};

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
}
