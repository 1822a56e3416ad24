//! What builds need of the host: nothing but Git, and that only for Git sources.

use std::env;

use super::judge::Finding;

/// Never a warning, as a host builds images either way.
pub fn finding() -> Finding {
    let has_git = env::var_os("PATH").is_some_and(|path| env::split_paths(&path).any(|directory| directory.join("git").is_file()));
    let note = if has_git { "" } else { "; `ADD` of a Git repository needs `git`, which is not installed" };
    Finding::ok("builds", format!("rcond builds images itself{note}"))
}
