//! Where a copy goes: Docker's rules, as `docker cp` documents them. Pure.

use crate::report::{Report, invalid};

/// What is copied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    /// Its own name; empty when only what is in it is meant (`DIRECTORY/.`).
    pub name: String,
    pub is_directory: bool,
}

/// What is at the destination now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Destination {
    pub path: String,
    /// None: nothing.
    pub is_directory: Option<bool>,
}

/// Where the source is unpacked, and which name it gets there; without a name, all that is in it goes there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Place {
    pub directory: String,
    pub name: String,
}

/// The last name of a path; empty where it means what is in a directory.
pub fn own_name(path: &str) -> String {
    let trimmed = path.trim_end_matches('/');
    match trimmed.rsplit('/').next() {
        Some("" | "." | "..") | None => String::new(),
        Some(name) => name.to_owned(),
    }
}

impl Destination {
    /// A symbolic link at the destination stays, and the copy goes to its target.
    pub fn new(path: &str, link_target: Option<String>, is_directory: Option<bool>) -> Self {
        let slash = if path.ends_with('/') { "/" } else { "" };
        Self { path: link_target.map_or_else(|| path.to_owned(), |target| target + slash), is_directory }
    }
}

impl Source {
    /// The place for this source.
    pub fn place(&self, to: &Destination) -> Result<Place, Report> {
        let path = &to.path;
        match to.is_directory {
            Some(true) => return Ok(Place { directory: path.clone(), name: self.name.clone() }),
            Some(false) if self.is_directory => {
                return Err(invalid(format!("cannot copy a directory to the file `{path}`")));
            }
            None if !self.is_directory && path.ends_with('/') => {
                return Err(invalid(format!("the directory `{path}` must exist")));
            }
            _ => {}
        }
        let name = own_name(path);
        let parent = path.trim_end_matches('/').strip_suffix(name.as_str()).unwrap_or_default();
        if name.is_empty() {
            return Err(invalid(format!("`{path}` does not exist")));
        }
        Ok(Place { directory: if parent.is_empty() { ".".to_owned() } else { parent.to_owned() }, name })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_go_where_docker_puts_them() {
        let file = |name: &str| Source { name: name.into(), is_directory: false };
        let directory = |name: &str| Source { name: name.into(), is_directory: true };
        let to = |path: &str, is_directory| Destination { path: path.into(), is_directory };
        for (source, destination, expected) in [
            (file("f"), to("/d", Some(true)), Some(("/d", "f"))),
            (file("f"), to("/d/new", None), Some(("/d/", "new"))),
            (file("f"), to("/d/old", Some(false)), Some(("/d/", "old"))),
            (file("f"), to("/d/new/", None), None),
            (file("f"), to("new", None), Some((".", "new"))),
            (directory("s"), to("/d", Some(true)), Some(("/d", "s"))),
            (directory(""), to("/d", Some(true)), Some(("/d", ""))),
            (directory("s"), to("/d/new/", None), Some(("/d/", "new"))),
            (directory(""), to("/d/new", None), Some(("/d/", "new"))),
            (directory("s"), to("/d/old", Some(false)), None),
        ] {
            let place = source.place(&destination).ok();
            let expected = expected.map(|(directory, name)| Place { directory: directory.into(), name: name.into() });
            assert_eq!(place, expected, "{source:?} to {destination:?}");
        }
    }

    #[test]
    fn a_path_that_ends_in_a_dot_means_what_is_in_the_directory() {
        for (path, name) in [("/a/b", "b"), ("/a/b/", "b"), ("/a/b/.", ""), (".", ""), ("/", ""), ("b", "b"), ("..", "")] {
            assert_eq!(own_name(path), name, "{path}");
        }
    }
}
