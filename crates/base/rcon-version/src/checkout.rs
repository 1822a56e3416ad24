//! Asks Git which commit a source tree has.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

/// The digits of a commit that a version has. Git's own abbreviation differs between clones.
const COMMIT_DIGITS: usize = 7;

/// What a source tree is built as.
pub struct Build {
    /// The version, with the commit if there is one.
    pub version: String,
    /// Files and directories of which one changes when the tree gets another commit.
    pub inputs: Vec<PathBuf>,
}

/// Describes the source tree at `root`, whose manifest has the version `base`.
pub fn describe(base: &str, root: &Path) -> Build {
    let Some(commit) = git(root, &["rev-parse", "--verify", "HEAD"]) else { return Build { version: base.to_owned(), inputs: Vec::new() } };
    let is_whole = git(root, &["rev-parse", "--is-shallow-repository"]).is_some_and(|answer| answer == "false");
    let count = git(root, &["rev-list", "--count", "HEAD"]).filter(|_| is_whole).unwrap_or_else(|| "0".to_owned());

    // Cargo takes a missing file for one that always changes. A packed branch has no file until its next commit.
    let existing = |name: &str| git(root, &["rev-parse", "--git-path", name]).map(PathBuf::from).filter(|path| path.exists());
    let branch = git(root, &["symbolic-ref", "HEAD"]).and_then(|branch| existing(&branch).or_else(|| existing("refs/heads")));
    let inputs = [existing("HEAD"), branch, existing("reftable")].into_iter().flatten().collect();
    Build { version: format!("{base}+{count}.g{}", &commit[..COMMIT_DIGITS]), inputs }
}

/// Names the repository, so that Git does not find one that merely contains the source tree.
fn git(root: &Path, arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("--git-dir").arg(root.join(".git")).args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::TempDir;

    use super::*;

    fn run(directory: &Path, script: &str) -> String {
        let mut shell = Command::new("sh");
        shell.args(["-ec", script]).current_dir(directory).env_clear().env("PATH", "/usr/bin:/bin");
        let output = shell.output().unwrap();
        assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    /// Returns the version of the new commit.
    fn commit(root: &Path) -> String {
        run(root, "git -c user.name=test -c user.email=test@example.invalid commit --quiet --allow-empty --message test");
        describe("0.2.0", root).version
    }

    fn repository() -> TempDir {
        let root = tempfile::tempdir().unwrap();
        run(root.path(), "git init --quiet");
        root
    }

    #[test]
    fn dpkg_sorts_each_commit_after_its_parent_and_after_the_bare_version() {
        let root = repository();
        let mut versions = vec!["0.1.0".to_owned(), "0.2.0".to_owned()];
        versions.extend((0..11).map(|_| commit(root.path())));
        assert_eq!(versions[12], format!("0.2.0+11.g{}", run(root.path(), "git rev-parse HEAD | cut -c1-7")));
        versions.push("0.2.1".to_owned());
        for pair in versions.windows(2) {
            run(root.path(), &format!("dpkg --validate-version {0}; dpkg --compare-versions {0} lt {1}", pair[0], pair[1]));
        }
    }

    #[test]
    fn a_source_tree_without_a_repository_of_its_own_has_the_bare_version() {
        let outer = repository();
        commit(outer.path());
        let root = outer.path().join("source");
        fs::create_dir(&root).unwrap();
        let build = describe("0.2.0", &root);
        assert_eq!((build.version.as_str(), build.inputs.len()), ("0.2.0", 0));
    }

    #[test]
    fn a_shallow_clone_has_the_commit_and_no_count() {
        let root = repository();
        commit(root.path());
        let whole = commit(root.path());
        run(root.path(), "git clone --quiet --depth 1 file://$PWD shallow");
        assert_eq!(describe("0.2.0", &root.path().join("shallow")).version, whole.replace("+2.", "+0."));
    }

    #[test]
    fn a_commit_changes_an_input_also_on_a_packed_branch_a_detached_head_and_in_a_worktree() {
        for (setup, tree) in [("true", ""), ("git pack-refs --all", ""), ("git checkout -q --detach", ""), ("git worktree add -q w", "w")] {
            let repository = repository();
            commit(repository.path());
            run(repository.path(), setup);
            let root = repository.path().join(tree);
            let inputs: Vec<String> = describe("0.2.0", &root).inputs.iter().map(|path| format!("'{}'", path.display())).collect();
            let contents = || run(&root, &format!("find {} -type f -exec cat {{}} +", inputs.join(" ")));
            let before = contents();
            commit(&root);
            assert_ne!(contents(), before, "{setup}");
        }
    }
}
