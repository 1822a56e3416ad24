//! Paths in an image, as text: no symbolic link is followed.

use rcon_types::Failure;

use crate::{excerpt, invalid};

/// `path` as seen from `directory`, without `.`, `..` and needless slashes. Above the root is the root.
pub(super) fn absolute(directory: &str, path: &str) -> String {
    let directory = if path.starts_with('/') { "" } else { directory };
    let mut names = Vec::new();
    for name in directory.split('/').chain(path.split('/')) {
        match name {
            "" | "." => {}
            ".." => _ = names.pop(),
            name => names.push(name),
        }
    }
    format!("/{}", names.join("/"))
}

/// The last component; empty for the root.
pub(super) fn base_name(path: &str) -> &str {
    path.rsplit('/').find(|name| !name.is_empty()).unwrap_or_default()
}

/// Whether a text can be the name of a file in a directory.
pub(super) fn is_file_name(name: &str) -> bool {
    !matches!(name, "" | "." | "..") && !name.contains(['/', '\0'])
}

/// The name of the file that a here-document with this delimiter becomes.
pub(super) fn inline_name(delimiter: &str) -> Result<String, Failure> {
    Some(absolute("/", delimiter).split_off(1)).filter(|name| is_file_name(name)).ok_or_else(|| {
        invalid(format!("the delimiter `{}` of a here-document is not a file name", excerpt(delimiter))).hint("use a word such as EOF")
    })
}
