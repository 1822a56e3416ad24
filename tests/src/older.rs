//! The programs of a release, to upgrade from.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use rcon_lab::Binaries;

/// The release from which a running cluster is upgraded.
pub const PREVIOUS_RELEASE: &str = "ed94cfbd";

/// The programs of a release: those that `RCON_OLDER_BIN_DIR_<commit>` names, or a build that is kept for the next time.
/// That build takes minutes, so a test that calls this is `#[ignore]`.
pub fn older_build(commit: &str) -> PathBuf {
    if let Some(directory) = env::var_os(format!("RCON_OLDER_BIN_DIR_{commit}")) {
        return directory.into();
    }
    let kept = Binaries::find().unwrap().directory().with_file_name(format!("older-{commit}"));
    // Tests that need the same commit wait for one build of it.
    let lock = fs::File::create(kept.with_extension("lock")).unwrap();
    lock.lock().unwrap();
    if kept.join("rcond").exists() {
        return kept;
    }
    let build = tempfile::tempdir_in(kept.parent().unwrap()).unwrap();
    let source = build.path().join("source");
    fs::create_dir(&source).unwrap();
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut archive = Command::new("git").args(["archive", commit]).current_dir(repository).stdout(Stdio::piped()).spawn().unwrap();
    let unpacked = Command::new("tar").arg("-x").current_dir(&source).stdin(archive.stdout.take().unwrap()).status();
    assert!(archive.wait().unwrap().success(), "this clone does not have commit {commit}; run `git fetch --unshallow`");
    assert!(unpacked.unwrap().success(), "commit {commit} could not be unpacked");
    // Builds what a lab needs, and prints its help.
    let target = build.path().join("target");
    let mut dev = Command::new(source.join("dev"));
    dev.args(["lab", "--help"]).env("CARGO_TARGET_DIR", &target).env_remove("RCON_BIN_DIR");
    // A newer compiler finds more under the lints that an old commit denies.
    let built = dev.env("RUSTFLAGS", "--cap-lints=warn").status();
    assert!(built.is_ok_and(|status| status.success()), "commit {commit} cannot be built any more");
    fs::rename(target.join("rcon/debug"), &kept).unwrap();
    kept
}
