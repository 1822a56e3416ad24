//! Pins a task's secrets and configs to versions, and checks where their files go.

use std::path::Path;

use rcon_proto::{
    secrets::{DEFAULT_MODE, SecretId},
    v1,
};
use rcon_state::State;
use rcon_types::{Failure, mount::clean_target};

use super::{check, refusal};
use crate::{limits::SERVICE_SECRETS, secrets::known_kind};

/// The longest path, and the longest name in one, that Linux takes (`PATH_MAX` with its NUL, and `NAME_MAX`).
const MAX_PATH: (usize, usize) = (4095, 255);

pub(super) fn normalise(state: &State, task: &mut v1::TaskSpec) -> Result<(), Failure> {
    check(task.secrets.len() <= SERVICE_SECRETS, "--secret", format!("a service has at most {SERVICE_SECRETS} secrets and configs"))?;
    let mounts = task.container.iter().flat_map(|container| &container.mounts);
    let mounts: Vec<String> = mounts.filter_map(|mount| clean_target(&mount.target).ok()).collect();
    let mut files: Vec<String> = Vec::new();
    for used in &mut task.secrets {
        let flag = format!("--{}", known_kind(used.kind)?.noun());
        pin(state, used).map_err(|failure| failure.in_field(&flag))?;
        check(*used.mode.get_or_insert(DEFAULT_MODE) <= 0o777, &flag, "the mode must be from 0 to 0777")?;
        // The largest number means "unchanged" to chown(2).
        check(used.uid.max(used.gid) < u32::MAX, &flag, format!("uid and gid must be below {}", u32::MAX))?;
        let path = clean_target(&used.path()).map_err(|error| refusal(&flag, error))?;
        check(path.len() <= MAX_PATH.0 && path.split('/').all(|name| name.len() <= MAX_PATH.1), &flag, "the target is too long")?;
        let is_inside = |other: &String| Path::new(other).starts_with(&path);
        if let Some(other) =
            files.iter().chain(&mounts).find(|other| is_inside(other)).or(files.iter().find(|f| Path::new(&path).starts_with(f)))
        {
            let why = format!("`{}` conflicts with the target `{}`", path.escape_debug(), other.escape_debug());
            return Err(refusal(&flag, why).hint("give it another path with source=NAME,target=PATH"));
        }
        files.push(path);
    }
    task.secrets.sort_by_cached_key(|used| (used.kind, used.path()));
    Ok(())
}

/// Fills in id, name, version and target.
fn pin(state: &State, used: &mut v1::SecretReference) -> Result<(), Failure> {
    let reference = SecretId::from_slice(&used.secret_id).map_or_else(|_| used.name.clone(), |id| id.to_string());
    let (_, secret) = state.secret_by_reference(used.kind(), &reference)?;
    (used.secret_id, used.name) = (secret.id.clone(), secret.name.clone());
    if used.data_version == 0 {
        used.data_version = secret.data_version;
    }
    if used.target.is_empty() {
        used.target.clone_from(&secret.name);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::Fixture;

    fn normalised(targets: &[&str]) -> Result<Vec<String>, Failure> {
        let mut fixture = Fixture::new();
        fixture.add_secret("key", "data");
        let mount = v1::Mount { target: "/mnt/data".to_owned(), ..Default::default() };
        let used = |target: &&str| v1::SecretReference { name: "key".to_owned(), target: (*target).to_owned(), ..Default::default() };
        let mut task = v1::TaskSpec {
            container: Some(v1::CreateContainerRequest { mounts: vec![mount], ..Default::default() }),
            secrets: targets.iter().map(used).collect(),
            ..Default::default()
        };
        normalise(&fixture.state, &mut task)?;
        Ok(task.secrets.iter().map(v1::SecretReference::path).collect())
    }

    #[test]
    fn files_are_sorted_by_path_and_may_be_inside_a_mount() {
        assert_eq!(normalised(&["", "/mnt/data/key", "a/b"]).unwrap(), ["/mnt/data/key", "/run/secrets/a/b", "/run/secrets/key"]);
    }

    #[test]
    fn targets_that_cannot_all_be_files_are_refused() {
        let long = "x".repeat(256);
        let cases: [&[&str]; 8] =
            [&["", "/run//secrets/key"], &["a", "a/b"], &["a/b", "a"], &["/mnt/data"], &["/mnt"], &["../.."], &["a\0"], &[&long]];
        for targets in cases {
            assert!(normalised(targets).unwrap_err().message.starts_with("--secret: "), "{targets:?}");
        }
    }
}
