//! Which users of the host those of containers become (`userns_remap`), from the host's files of subordinate ids (subuid(5), subgid(5)).

mod shadow_lock;

use std::{
    fs::{self, Permissions},
    io::{self, Write},
    os::unix::fs::{MetadataExt, PermissionsExt, fchown},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, bail};
use nix::unistd::{Gid, Group, Uid, User};
use rcon_disk::Replace;
use rcon_types::{HostIds, IdMap};
use shadow_lock::ShadowLock;

/// Whose ids `default` means. Nobody logs in as it: it has lines in the two files, so that no other tool gives these ids away.
const OWN: &str = "rconremap";
/// As many as images use: their nobody is 65534.
const COUNT: u32 = 65_536;
/// Below are the host's own users (login.defs(5), SUB_UID_MIN).
const LEAST: u32 = 100_000;
/// As long as lckpwdf(3) waits.
const LOCK_TIMEOUT: Duration = Duration::from_secs(15);

/// The ids that a setting names: `default`, `USER[:GROUP]`, by name or number.
///
/// # Errors
/// When it has none.
pub fn ids(setting: &str) -> anyhow::Result<IdMap> {
    ids_in(Path::new("/etc"), setting)
}

fn ids_in(etc: &Path, setting: &str) -> anyhow::Result<IdMap> {
    let [users, groups] = ["subuid", "subgid"].map(|name| etc.join(name));
    if setting == "default" {
        return Ok(IdMap { users: own(&users)?, groups: own(&groups)? });
    }
    let (user, group) = setting.split_once(':').unwrap_or((setting, setting));
    // The lines for groups have the name of whoever may use them, a user.
    let user_names = names(user, |id| User::from_uid(Uid::from_raw(id)), User::from_name, |user| (user.name, user.uid.as_raw()))?;
    let mut group_names =
        names(group, |id| Group::from_gid(Gid::from_raw(id)), Group::from_name, |group| (group.name, group.gid.as_raw()))?;
    if user == group {
        group_names.extend(user_names.iter().cloned());
    }
    Ok(IdMap { users: of(&users, &user_names)?, groups: of(&groups, &group_names)? })
}

/// All that stands for somebody: what was given, and name and number where the host knows him.
fn names<T>(
    given: &str,
    by_id: impl Fn(u32) -> nix::Result<Option<T>>,
    by_name: impl Fn(&str) -> nix::Result<Option<T>>,
    parts: impl Fn(T) -> (String, u32),
) -> anyhow::Result<Vec<String>> {
    let found = given.parse().map_or_else(|_| by_name(given), by_id).with_context(|| format!("could not look up `{given}`"))?;
    let known = found.map(parts).into_iter().flat_map(|(name, id)| [name, id.to_string()]);
    Ok([given.to_owned()].into_iter().chain(known).collect())
}

fn of(file: &PathBuf, names: &[String]) -> anyhow::Result<HostIds> {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    match HostIds::subordinate(&read(file)?, &names) {
        Some(ids) => Ok(ids),
        None => bail!("`{}` has no line for `{}`: add one such as `{}:100000:65536`", file.display(), names[0], names[0]),
    }
}

/// Our own range, taken where we have none yet.
fn own(file: &PathBuf) -> anyhow::Result<HostIds> {
    // Reading needs no lock, so a read-only `/etc` that has the line works.
    if let Some(ids) = HostIds::subordinate(&read(file)?, &[OWN]) {
        return Ok(ids);
    }
    let _lock = ShadowLock::acquire(file, LOCK_TIMEOUT)?;
    let text = read(file)?;
    if let Some(ids) = HostIds::subordinate(&text, &[OWN]) {
        return Ok(ids);
    }
    let Some(ids) = HostIds::free(&text, LEAST, COUNT) else { bail!("`{}` has no {COUNT} ids left", file.display()) };
    let end = if text.is_empty() || text.ends_with('\n') { "" } else { "\n" };
    let text = format!("{text}{end}{OWN}:{}:{}\n", ids.first, ids.count);
    // A symbolic link stays one. A missing target is not created: it may be on a file system that is not mounted yet.
    let dangling = || format!("could not follow the symbolic link `{}`: create its target, or remove the link", file.display());
    let file = &if file.is_symlink() { fs::canonicalize(file).with_context(dangling)? } else { file.clone() };
    let old = fs::metadata(file).ok();
    let written = Replace::file(file).temporary(file.with_extension("rcond")).write_with(&mut |new| {
        fchown(&*new, old.as_ref().map(MetadataExt::uid), old.as_ref().map(MetadataExt::gid))?;
        new.set_permissions(Permissions::from_mode(old.as_ref().map_or(0o644, MetadataExt::mode)))?;
        new.write_all(text.as_bytes())
    });
    written.with_context(|| format!("could not write `{}`", file.display()))?;
    Ok(ids)
}

fn read(file: &PathBuf) -> anyhow::Result<String> {
    match fs::read_to_string(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        other => other.with_context(|| format!("could not read `{}`", file.display())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_those_of_the_hosts_files_and_the_default_takes_free_ones_once() {
        let etc = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(etc.path().join(name), text).unwrap();
        write("subuid", "anna:100000:65536\n0:500000:65536");
        write("subgid", "anna:200000:65536\n");
        let ids = |setting| ids_in(etc.path(), setting).map(|ids| (ids.users.first, ids.groups.first));
        assert_eq!(ids("anna").unwrap(), (100_000, 200_000));
        assert_eq!(ids("root:anna").unwrap(), (500_000, 200_000), "root is user 0");
        assert!(ids("bob").unwrap_err().to_string().contains("bob:100000:65536"));
        for _ in 0..2 {
            assert_eq!(ids("default").unwrap(), (165_536, 100_000));
        }
        assert_eq!(fs::read_to_string(etc.path().join("subuid")).unwrap().lines().count(), 3);
    }

    #[test]
    fn the_target_of_a_symbolic_link_gets_the_line() {
        let etc = tempfile::tempdir().unwrap();
        let [link, target] = ["subgid", "managed"].map(|name| etc.path().join(name));
        fs::write(&target, "").unwrap();
        std::os::unix::fs::symlink("managed", &link).unwrap();
        ids_in(etc.path(), "default").unwrap();
        assert!(link.is_symlink());
        assert_eq!(fs::read_to_string(&target).unwrap(), "rconremap:100000:65536\n");
    }

    #[test]
    fn a_dangling_symbolic_link_is_refused_and_kept() {
        for name in ["subuid", "subgid"] {
            let etc = tempfile::tempdir().unwrap();
            let link = etc.path().join(name);
            std::os::unix::fs::symlink("missing", &link).unwrap();
            let error = ids_in(etc.path(), "default").unwrap_err().to_string();
            assert!(error.contains(&format!("{name}`: create its target")), "{error}");
            assert!(link.is_symlink() && !link.exists());
        }
    }

    #[test]
    fn the_files_keep_their_mode_and_change_only_under_the_lock() {
        let etc = tempfile::tempdir().unwrap();
        let [users, groups, lock] = ["subuid", "subgid", "subuid.lock"].map(|name| etc.path().join(name));
        fs::write(&users, "").unwrap();
        fs::set_permissions(&users, Permissions::from_mode(0o640)).unwrap();
        fs::write(&lock, format!("{}\0", std::os::unix::process::parent_id())).unwrap();
        std::thread::scope(|scope| {
            let waiting = scope.spawn(|| ids_in(etc.path(), "default").unwrap());
            // It has read the file once when it opens the first lock.
            while !etc.path().join(".pwd.lock").exists() && !waiting.is_finished() {
                std::thread::yield_now();
            }
            fs::write(&users, "anna:100000:65536\n").unwrap();
            fs::remove_file(&lock).unwrap();
        });
        assert_eq!(fs::read_to_string(&users).unwrap(), "anna:100000:65536\nrconremap:165536:65536\n");
        assert_eq!([users, groups].map(|file| fs::metadata(file).unwrap().mode() & 0o777), [0o640, 0o644]);
    }
}
