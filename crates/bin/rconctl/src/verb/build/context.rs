//! The build context on this machine: a directory or an archive, and its Dockerfile.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

use rcon_build::limits::DOCKERFILE_BYTES;
use rcon_compose::Dockerfile;
use rcon_proto::v1;
use rcon_types::text::read_bytes;

use super::directory::Directory;
use crate::report::{Report, invalid, local};

/// How much of standard input tells an archive from a Dockerfile.
const TAR_BLOCK_BYTES: u64 = 512;
/// The offsets and magic numbers of tar, gzip, bzip2, xz and zstd.
const ARCHIVE_MAGIC: [(usize, &[u8]); 5] = [(257, b"ustar"), (0, b"\x1f\x8b"), (0, b"BZh"), (0, b"\xfd7zXZ\0"), (0, b"\x28\xb5\x2f\xfd")];

/// The files that a build can copy.
pub enum Context {
    /// A directory, without what the rules exclude.
    Directory(Directory),
    /// A tar archive, which is sent as it is.
    Archive(Box<dyn Read + Send>),
    /// A Git repository, which the daemon fetches.
    Repository,
}

impl Context {
    /// Reads the ignore file of a directory, and the Dockerfile into `head`.
    pub fn of_directory(directory: &Path, dockerfile: &Dockerfile, head: &mut v1::BuildHead) -> Result<Self, Report> {
        let path = match dockerfile {
            Dockerfile::Text(text) => {
                head.dockerfile_text = Some(text.clone().into());
                None
            }
            Dockerfile::File(path) => Some(path.clone()),
            Dockerfile::Default => {
                let [usual, lower_case] = ["Dockerfile", "dockerfile"].map(|name| directory.join(name));
                Some(if !usual.exists() && lower_case.exists() { lower_case } else { usual })
            }
        };
        let directory = Directory::open(directory, path.as_ref().map(|path| path.with_added_extension("dockerignore")))?;
        if let Some(path) = path {
            let text = File::open(&path).and_then(|file| read_bytes(file, DOCKERFILE_BYTES)).map_err(|error| {
                local(format!("could not read the Dockerfile `{}`", path.display()), &error)
                    .with_hint("name it with --file, or with `build.dockerfile` in a Compose file".to_owned())
            })?;
            head.dockerfile_text = Some(text.into());
            head.dockerfile = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        }
        Ok(Self::Directory(directory))
    }

    /// Names a Git repository in `head`. The path of a Dockerfile is relative to that.
    pub fn of_repository(address: &str, dockerfile: &Dockerfile, head: &mut v1::BuildHead) -> Result<Self, Report> {
        rcon_build::git_context(address)?;
        address.clone_into(&mut head.git_context);
        match dockerfile {
            Dockerfile::Text(text) => head.dockerfile_text = Some(text.clone().into()),
            Dockerfile::File(path) => head.dockerfile = path.to_string_lossy().into_owned(),
            Dockerfile::Default => {}
        }
        Ok(Self::Repository)
    }

    /// Takes an archive as the context. Anything else is a Dockerfile without a context, and is read into `head`.
    pub fn of_stream(mut input: impl Read + Send + 'static, head: &mut v1::BuildHead) -> Result<Self, Report> {
        let failed = |error: io::Error| local("could not read standard input", &error);
        let mut start = Vec::new();
        input.by_ref().take(TAR_BLOCK_BYTES).read_to_end(&mut start).map_err(failed)?;
        let is_archive = ARCHIVE_MAGIC.iter().any(|(offset, magic)| start.get(*offset..).is_some_and(|rest| rest.starts_with(magic)));
        let whole = io::Cursor::new(start).chain(input);
        if is_archive {
            return Ok(Self::Archive(Box::new(whole)));
        }
        if !head.dockerfile.is_empty() {
            return Err(invalid("standard input is not a tar archive, so it cannot contain the file that --file names"));
        }
        head.dockerfile_text = Some(read_bytes(whole, DOCKERFILE_BYTES).map_err(failed)?.into());
        // The end marker of tar.
        Ok(Self::Archive(Box::new(io::repeat(0).take(2 * TAR_BLOCK_BYTES))))
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::symlink};

    use super::{
        super::directory::tests::{listing, source},
        *,
    };

    fn directory_with(files: &[(&str, &str)]) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = directory.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        directory
    }

    /// The names that are sent for `COPY . .`.
    fn packed(context: Context) -> String {
        match context {
            Context::Directory(directory) => listing(&directory, &[source(".")], &[]).unwrap(),
            Context::Repository => String::new(),
            Context::Archive(stream) => {
                let mut archive = tar::Archive::new(stream);
                let names = archive.entries().unwrap().map(|entry| entry.unwrap().path().unwrap().display().to_string());
                names.collect::<Vec<_>>().join(" ")
            }
        }
    }

    #[test]
    fn a_directory_is_packed_in_order_without_what_is_ignored_and_without_following_links() {
        let directory = directory_with(&[
            (".dockerignore", "\u{feff}.*\r\nDockerfile\r\nvendor\r\n!vendor/*/keep\r\n"),
            ("Dockerfile", "FROM scratch"),
            (".env", "secret"),
            ("src/main.c", ""),
            ("vendor/a/drop", ""),
            ("vendor/b/keep", ""),
            ("vendor/c/drop", ""),
            ("z", ""),
        ]);
        symlink("src", directory.path().join("link")).unwrap();
        let mut head = v1::BuildHead::default();
        let context = Context::of_directory(directory.path(), &Dockerfile::Default, &mut head).unwrap();
        assert_eq!(packed(context), "link src src/main.c vendor vendor/b vendor/b/keep z");
        assert_eq!((head.dockerfile.as_str(), head.dockerfile_text.unwrap()), ("Dockerfile", "FROM scratch".into()));
    }

    #[test]
    fn the_ignore_file_beside_a_dockerfile_replaces_that_of_the_context() {
        let files =
            [("app/.dockerignore", "a"), ("app/a", ""), ("app/b", ""), ("web.Dockerfile", ""), ("web.Dockerfile.dockerignore", "b")];
        let directory = directory_with(&files);
        let open = |dockerfile| Context::of_directory(&directory.path().join("app"), &dockerfile, &mut v1::BuildHead::default());
        assert_eq!(packed(open(Dockerfile::File(directory.path().join("web.Dockerfile"))).unwrap()), ".dockerignore a");
        assert_eq!(packed(open(Dockerfile::Text(Vec::new())).unwrap()), ".dockerignore b");
        let missing = open(Dockerfile::Default).err().unwrap().to_string();
        assert!(missing.contains("app/Dockerfile") && missing.contains("--file"), "{missing}");
    }

    #[test]
    fn a_stream_is_an_archive_or_a_dockerfile() {
        let directory = directory_with(&[("Dockerfile", "FROM scratch")]);
        let (mut archive, mut head) = (tar::Builder::new(Vec::new()), v1::BuildHead::default());
        archive.append_path_with_name(directory.path().join("Dockerfile"), "Dockerfile").unwrap();
        let archive = archive.into_inner().unwrap();
        assert_eq!(packed(Context::of_stream(io::Cursor::new(archive), &mut head).unwrap()), "Dockerfile");
        assert_eq!(head.dockerfile_text, None);
        let text = "FROM scratch\n".repeat(100);
        assert_eq!(packed(Context::of_stream(io::Cursor::new(text.clone()), &mut head).unwrap()), "");
        assert_eq!(head.dockerfile_text.unwrap(), text);
    }
}
