//! Who makes a release, and from which Git commit.

use std::{env, path::PathBuf, process::Stdio, time::Duration};

use nix::unistd::{Uid, User, gethostname};
use rcon_proto::v1;
use tokio::{process::Command, time::timeout};

/// A deploy does not wait longer for Git.
const GIT_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_AUTHOR_BYTES: usize = 512;
/// The variables in which CI systems name the user who has started a job, each with its system. Gitea and Forgejo set GitHub's.
const ACTORS: [(&str, &str); 10] = [
    ("GITHUB_TRIGGERING_ACTOR", "Actions"),
    ("GITHUB_ACTOR", "Actions"),
    ("GITLAB_USER_LOGIN", "GitLab CI"),
    ("CIRCLE_USERNAME", "CircleCI"),
    ("BUILDKITE_BUILD_CREATOR", "Buildkite"),
    ("BUILD_REQUESTEDFOR", "Azure Pipelines"),
    ("BUILD_USER_ID", "Jenkins"),
    ("DRONE_COMMIT_AUTHOR", "Drone"),
    ("CI_COMMIT_AUTHOR", "CI"),
    ("BITBUCKET_STEP_TRIGGERER_UUID", "Bitbucket Pipelines"),
];

/// The source of a release of the files in `directory`.
pub async fn of_files(directory: PathBuf) -> v1::ReleaseSource {
    let mut git = Command::new("git");
    git.args(["--no-optional-locks", "status", "--porcelain=v2", "--branch", "--no-ahead-behind", "--untracked-files=no", "--", "."]);
    let output = timeout(GIT_TIMEOUT, git.current_dir(directory).stdin(Stdio::null()).kill_on_drop(true).output()).await;
    let status = output.ok().and_then(Result::ok).filter(|output| output.status.success()).map(|output| output.stdout);
    v1::ReleaseSource { commit: commit(&String::from_utf8_lossy(&status.unwrap_or_default())), ..of_user() }
}

/// The source of a release that has no files.
pub fn of_user() -> v1::ReleaseSource {
    let variable = |name: &str| env::var(name).ok().filter(|value| !value.is_empty());
    let actor = ACTORS.iter().find_map(|(name, system)| Some(format!("{} ({system})", variable(name)?)));
    let mut author = actor.unwrap_or_else(|| {
        let uid = Uid::current();
        let user = variable("SUDO_USER").or_else(|| variable("USER")).or_else(|| Some(User::from_uid(uid).ok()??.name));
        format!("{}@{}", user.unwrap_or_else(|| uid.to_string()), gethostname().unwrap_or_default().display())
    });
    author.truncate(author.floor_char_boundary(MAX_AUTHOR_BYTES));
    v1::ReleaseSource { author, commit: String::new() }
}

/// Reads the output of `git status --porcelain=v2 --branch`: headers start with `#`, and each other line is a changed file.
fn commit(status: &str) -> String {
    let id = status.lines().find_map(|line| line.strip_prefix("# branch.oid ")).filter(|id| *id != "(initial)");
    let suffix = if status.lines().all(|line| line.starts_with('#')) { "" } else { "-dirty" };
    id.map(|id| format!("{id}{suffix}")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_is_marked_if_files_have_changes() {
        for (status, expected) in [
            ("# branch.oid abc\n# branch.head main\n", "abc"),
            ("# branch.oid abc\n1 .M N... 100644 100644 100644 a a compose.yaml\n", "abc-dirty"),
            ("# branch.oid (initial)\n1 A. N... 000000 100644 100644 0 a compose.yaml\n", ""),
            ("", ""),
        ] {
            assert_eq!(commit(status), expected);
        }
    }
}
