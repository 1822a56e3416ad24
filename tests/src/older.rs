//! The programs of an earlier commit, to upgrade from.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use rcon_lab::Binaries;

/// The programs of an older commit: those that `RCON_OLDER_BIN_DIR_<commit>` names, or a build that is kept for the next time.
/// Where there are none, says out loud why.
pub fn older_build(commit: &str) -> Option<PathBuf> {
    let variable = format!("RCON_OLDER_BIN_DIR_{commit}");
    if let Some(directory) = env::var_os(&variable) {
        return Some(directory.into());
    }
    let skip = |why: &str| {
        eprintln!("SKIPPED: an upgrade from commit {commit}: {why}");
        None
    };
    if env::var_os("RCON_TEST_LONG").is_none() {
        return skip(&format!("its build takes minutes; `./dev test --all` makes it, and {variable} names one that is there"));
    }
    let kept = Binaries::find().ok()?.directory().with_file_name(format!("older-{commit}"));
    // Tests that need the same commit wait for one build of it.
    let lock = fs::File::create(kept.with_extension("lock")).unwrap();
    lock.lock().unwrap();
    if kept.join("rcond").exists() {
        return Some(kept);
    }
    let build = tempfile::tempdir_in(kept.parent()?).ok()?;
    let source = build.path().join("source");
    fs::create_dir(&source).ok()?;
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut archive = Command::new("git").args(["archive", commit]).current_dir(repository).stdout(Stdio::piped()).spawn().ok()?;
    let unpacked = Command::new("tar").arg("-x").current_dir(&source).stdin(archive.stdout.take()?).status();
    if !archive.wait().ok()?.success() || !unpacked.ok()?.success() {
        return skip("this clone does not have that commit");
    }
    // Builds what a lab needs, and prints its help.
    let target = build.path().join("target");
    let built =
        Command::new(source.join("dev")).args(["lab", "--help"]).env("CARGO_TARGET_DIR", &target).env_remove("RCON_BIN_DIR").status();
    assert!(built.is_ok_and(|status| status.success()), "commit {commit} cannot be built any more");
    fs::rename(target.join("rcon/debug"), &kept).unwrap();
    Some(kept)
}
