//! restic, which must be able to read what rcon writes to a repository.

use std::path::PathBuf;

use crate::{Binaries, LabError};

/// The program. `./dev` installs it beside the programs of the build.
///
/// # Errors
/// [`LabError::Unsupported`] when there is none.
pub fn find_restic() -> Result<PathBuf, LabError> {
    Some(Binaries::find()?.directory().with_file_name("restic").join("bin/restic"))
        .filter(|program| program.is_file())
        .ok_or(LabError::Unsupported { reason: "there is no restic".into(), hint: "`./dev test` installs it with micromamba" })
}
