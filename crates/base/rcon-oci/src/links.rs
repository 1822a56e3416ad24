//! Resolving symbolic links in a path inside a container, including links whose target does not exist yet.

use std::{
    ffi::OsString,
    path::{Component, Path, PathBuf},
};

/// Most links followed in one path (path_resolution(7)).
const MAX_LINKS: usize = 40;

/// Returns the absolute path without links, `.` or `..` that `path` leads to, or `None` for a loop.
///
/// `read_link` gives the target of a link, and `None` for anything else, existing or not. It is only asked about absolute paths whose
/// parents are no links. The result never leaves the root: `..` of `/` is `/`.
pub fn resolve_links(path: &Path, mut read_link: impl FnMut(&Path) -> Option<PathBuf>) -> Option<PathBuf> {
    let mut resolved = PathBuf::from("/");
    let mut remaining: Vec<OsString> = reversed_names(path).collect();
    let mut links = 0;
    while let Some(name) = remaining.pop() {
        if name == ".." {
            resolved.pop();
            continue;
        }
        resolved.push(name);
        let Some(target) = read_link(&resolved) else { continue };
        links += 1;
        if links > MAX_LINKS {
            return None;
        }
        resolved.pop();
        if target.is_absolute() {
            resolved = PathBuf::from("/");
        }
        remaining.extend(reversed_names(&target));
    }
    Some(resolved)
}

fn reversed_names(path: &Path) -> impl Iterator<Item = OsString> + '_ {
    let names = path.components().rev().filter(|part| matches!(part, Component::Normal(_) | Component::ParentDir));
    names.map(|part| part.as_os_str().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_are_followed_inside_the_root_whether_their_target_exists_or_not() {
        let links = [("/var/run", "/run"), ("/etc/up", "../../../srv"), ("/a", "var/run/x"), ("/loop", "loop")];
        let read_link = |path: &Path| links.iter().find(|(link, _)| Path::new(link) == path).map(|(_, target)| PathBuf::from(target));
        for (path, expected) in [
            ("/plain/./dir/", Some("/plain/dir")),
            ("/var/run/app.sock", Some("/run/app.sock")),
            ("/var/run/..", Some("/")),
            ("/etc/up/data", Some("/srv/data")),
            ("a/y", Some("/run/x/y")),
            ("/../..", Some("/")),
            ("/loop/x", None),
        ] {
            assert_eq!(resolve_links(Path::new(path), read_link), expected.map(PathBuf::from), "{path}");
        }
    }
}
