//! `ADD` of a Git repository: from a reference to a commit, and from that to a shallow checkout.

use std::{
    fs, io,
    path::{Component, Path, PathBuf},
};

use rcon_build::graph::GitSource;
use rcon_types::{Failure, FailureKind};

use super::{super::blocking, Remotes, address::WebAddress, file_error, git_process::Git, invalid};

const SHA1_DIGITS: usize = 40;
const SHA256_DIGITS: usize = 64;

/// What a reference pointed to when the build asked.
#[derive(Debug, PartialEq, Eq)]
pub struct Revision {
    /// Such as `refs/tags/v1`; none for a commit hash or a detached `HEAD`.
    name: Option<String>,
    /// The hash of an annotated tag, else that of the commit.
    object: String,
    commit: String,
}

pub struct Repository<'a> {
    source: &'a GitSource,
    /// The address without a login, for messages and `.git/config`.
    remote: String,
    directory: &'a Path,
    git: Git<'a>,
}

impl<'a> Repository<'a> {
    pub fn new(source: &'a GitSource, directory: &'a Path, remotes: &'a Remotes) -> Self {
        let remote = WebAddress::of(&source.remote).map_or_else(|| source.remote.clone(), |address| address.to_string());
        Self { source, remote, directory, git: Git::new(&source.remote, directory, remotes) }
    }

    /// Finds the commit, and checks it against `--checksum`.
    pub async fn resolve(&self) -> Result<Revision, Failure> {
        let reference = if self.source.reference.is_empty() { "HEAD" } else { self.source.reference.as_str() };
        let revision = if is_hash(reference) {
            Revision { name: None, object: reference.to_owned(), commit: reference.to_owned() }
        } else {
            let peeled = format!("{reference}^{{}}");
            let listing = self.git.run(self.directory, &["ls-remote", "--symref", "--", &self.remote, reference, &peeled]).await;
            find(&listing.map_err(|failure| self.failed(failure))?, reference).ok_or_else(|| {
                invalid(format!("the repository {:?} has no reference {reference:?}", self.remote))
                    .hint("give a branch, a tag or the full hash of a commit")
            })?
        };
        match self.source.checksum.as_deref() {
            Some(expected) if !revision.commit.starts_with(expected) && !revision.object.starts_with(expected) => {
                Err(invalid(format!("expected checksum to match {}, got {}", expected.escape_debug(), revision.commit))
                    .hint("if the reference was meant to move, update `--checksum`"))
            }
            _ => Ok(revision),
        }
    }

    /// All that the checkout depends on.
    pub fn identity(&self, revision: &Revision) -> String {
        let GitSource { subdirectory, keep_git_dir, submodules, remote: _, reference: _, checksum: _ } = self.source;
        let recorded = keep_git_dir.then_some((&self.remote, &revision.name, &revision.object));
        format!("git {} {subdirectory:?} {submodules} {recorded:?}", revision.commit)
    }

    /// Returns the directory with the files.
    pub async fn check_out(&self, revision: &Revision) -> Result<PathBuf, Failure> {
        let tree = self.directory.join("tree");
        self.fetch(&tree, revision).await.map_err(|failure| self.failed(failure))?;
        let (wanted, keep_git_dir) = (self.source.subdirectory.clone(), self.source.keep_git_dir);
        blocking(move || {
            let root = subdirectory(&tree, &wanted).ok_or_else(|| {
                invalid(format!("the repository has no directory {wanted:?}")).hint("give its path without `..` and symbolic links")
            })?;
            if !keep_git_dir || root != tree {
                remove_git_files(&root).map_err(file_error("clean", &root))?;
            }
            Ok(root)
        })
        .await
    }

    async fn fetch(&self, tree: &Path, revision: &Revision) -> Result<(), Failure> {
        let Revision { name, object, commit } = revision;
        let format = if commit.len() == SHA256_DIGITS { "--object-format=sha256" } else { "--object-format=sha1" };
        self.git.run(self.directory, &["init", "--quiet", format, "tree"]).await?;
        self.git.run(tree, &["remote", "add", "--", "origin", &self.remote]).await?;
        let refspec = name.as_ref().map_or_else(|| object.clone(), |name| format!("+{object}:{name}"));
        let fetch = ["fetch", "--quiet", "--update-head-ok", "--no-write-fetch-head", "origin"];
        match self.git.run(tree, &[&fetch[..], &["--depth=1", "--no-tags", &refspec]].concat()).await {
            // Some servers give neither a shallow history nor an object that no reference points to.
            Err(failure) if failure.kind == FailureKind::InvalidArgument => {
                let refspec = name.as_ref().map_or_else(|| "--tags".to_owned(), |name| format!("+{name}:{name}"));
                self.git.run(tree, &[&fetch[..], &[&refspec]].concat()).await?
            }
            other => other?,
        };
        self.git.run(tree, &["checkout", "--quiet", "--force", "--detach", commit]).await?;
        if self.source.submodules && tree.join(".gitmodules").exists() {
            self.git.run(tree, &["submodule", "--quiet", "update", "--init", "--recursive", "--depth=1"]).await?;
        }
        self.git.check_size().await
    }

    fn failed(&self, failure: Failure) -> Failure {
        failure.during(format!("could not fetch the repository {:?}", self.remote))
    }
}

fn is_hash(text: &str) -> bool {
    matches!(text.len(), SHA1_DIGITS | SHA256_DIGITS) && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// Looks a reference up in the output of `git ls-remote --symref`. As in BuildKit, a branch wins over a tag of the same name.
fn find(listing: &str, reference: &str) -> Option<Revision> {
    let lines = || listing.lines().filter_map(|line| line.split_once('\t'));
    let hash = |wanted: &str| lines().find(|(value, name)| *name == wanted && is_hash(value)).map(|(value, _)| value.to_owned());
    ["", "refs/", "refs/heads/", "refs/tags/"].iter().find_map(|prefix| {
        let full = format!("{prefix}{reference}");
        let object = hash(&full)?;
        let commit = hash(&format!("{full}^{{}}")).unwrap_or_else(|| object.clone());
        let name = lines().filter(|(_, name)| *name == full).find_map(|(value, _)| value.strip_prefix("ref: ")).unwrap_or(&full);
        Some(Revision { name: name.starts_with("refs/").then(|| name.to_owned()), object, commit })
    })
}

/// Follows no symbolic link, since one in a repository may lead anywhere on the node.
fn subdirectory(tree: &Path, wanted: &str) -> Option<PathBuf> {
    Path::new(wanted).components().try_fold(tree.to_owned(), |path, component| match component {
        Component::RootDir | Component::CurDir => Some(path),
        Component::Normal(name) if name != ".git" => Some(path.join(name)).filter(|path| !path.is_symlink() && path.is_dir()),
        _ => None,
    })
}

/// Removes the `.git` of a repository and of its submodules. Git tracks no file of that name.
fn remove_git_files(root: &Path) -> io::Result<()> {
    let mut pending = vec![root.to_owned()];
    while let Some(directory) = pending.pop() {
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            match (entry.file_name() == ".git", entry.file_type()?.is_dir()) {
                (true, true) => fs::remove_dir_all(entry.path())?,
                (true, false) => fs::remove_file(entry.path())?,
                (false, true) => pending.push(entry.path()),
                (false, false) => {}
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_is_found_by_its_whole_name_and_a_tag_is_peeled() {
        let [a, b, c, d] = ["a", "b", "c", "d"].map(|digit| digit.repeat(SHA1_DIGITS));
        let listing = format!(
            "ref: refs/heads/main\tHEAD\n{a}\tHEAD\n{a}\trefs/heads/old/v2\n{b}\trefs/heads/v1\n{c}\trefs/tags/v1\n{d}\trefs/tags/v1^{{}}\n"
        );
        for (reference, name, object, commit) in
            [("HEAD", "refs/heads/main", &a, &a), ("v1", "refs/heads/v1", &b, &b), ("tags/v1", "refs/tags/v1", &c, &d)]
        {
            assert_eq!(
                find(&listing, reference),
                Some(Revision { name: Some(name.to_owned()), object: object.clone(), commit: commit.clone() })
            );
        }
        assert_eq!(find(&listing, "v2"), None);
    }
}
