//! The files that a step reads apart from its parent.

use serde::Serialize;

use super::ImageRef;

/// An index in [`super::Step::inputs`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct InputId(pub usize);

/// A part of a directory tree.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Input {
    /// Where the tree comes from.
    pub origin: Origin,
    /// What the step can see of it.
    pub selection: Selection,
}

/// A directory tree. It is not `Serialize`, so no operation can name one: a cache key has the content of a tree, never its name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Origin {
    /// An empty directory: `--from=scratch`.
    Empty,
    /// The build's context.
    Context,
    /// An additional context that the client sends, by its name in the request.
    NamedContext(String),
    /// The files of an image.
    Image(ImageRef),
    /// The result of the stage with this index in [`super::Graph::stages`].
    Stage(usize),
    /// A directory with one downloaded file.
    Http(HttpSource),
    /// A checkout.
    Git(GitSource),
}

/// Paths in a tree.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize)]
pub struct Selection {
    /// Relative to the root of the tree, whether or not it starts with `/`. It is not cleaned, and may have `..`.
    pub path: String,
    /// Whether `*`, `?` and `[` in `path` are wildcards. They are not in mounts and in the names of downloads.
    pub wildcards: bool,
    /// `COPY --parents`: matches keep their directories, from the `/./` in `path` or else from the root.
    pub parents: bool,
    /// The patterns of `--exclude`.
    pub excludes: Vec<String>,
}

/// A file on a web server.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HttpSource {
    /// With `http` or `https`. It may contain a password.
    pub url: String,
    /// The name to store it under: one path component.
    pub file_name: String,
    /// `ALGORITHM:HEX`, with `sha256`, `sha384` or `sha512`.
    pub checksum: Option<String>,
}

/// A commit of a Git repository.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GitSource {
    /// A URL or `USER@HOST:PATH`, without query and fragment. It may contain a password.
    pub remote: String,
    /// A branch, tag, ref or commit; empty: the default branch.
    pub reference: String,
    /// The directory that becomes the root; empty: all.
    pub subdirectory: String,
    /// Whether `.git` stays.
    pub keep_git_dir: bool,
    /// Whether submodules are checked out.
    pub submodules: bool,
    /// What the hash of the commit must start with.
    pub checksum: Option<String>,
}

impl Selection {
    /// One file or directory, by its literal path.
    #[must_use]
    pub fn literal(path: impl Into<String>) -> Self {
        Self { path: path.into(), ..Self::default() }
    }
}
