//! Paths in files, resolved without looking at a file system.

use std::path::{Component, Path, PathBuf};

use rcon_types::text::decode;

use crate::{Host, Position, Problem, limits::FILE_BYTES};

/// The absolute path that a text means at a position. `~` is the user's home directory.
pub fn resolve(host: &dyn Host, position: &Position, text: &str) -> Result<PathBuf, Problem> {
    if text.is_empty() {
        return Err(position.problem("the path is empty", "name a file or a directory"));
    }
    if text != "~" && !text.starts_with("~/") {
        return Ok(join(&position.scope.directory, Path::new(text)));
    }
    let home = host.variable("HOME").ok_or_else(|| position.problem("`~` cannot be expanded: HOME is not set", "write the whole path"))?;
    Ok(join(Path::new(&home), Path::new(text[1..].trim_start_matches('/'))))
}

/// `path` as seen from `directory`, without `.` and `..`.
pub fn join(directory: &Path, path: &Path) -> PathBuf {
    let mut joined = PathBuf::new();
    for component in directory.join(path).components() {
        if component == Component::ParentDir {
            joined.pop();
        } else {
            joined.push(component);
        }
    }
    joined
}

/// The way from `directory` to `path`, both as [`join`] returns them. Empty if they are the same.
pub fn relative(directory: &Path, path: &Path) -> String {
    let shared = directory.components().zip(path.components()).take_while(|(a, b)| a == b).count();
    let parts = directory.components().skip(shared).map(|_| Component::ParentDir).chain(path.components().skip(shared));
    parts.collect::<PathBuf>().display().to_string()
}

/// The problem of a file that a value at `position` names.
pub fn unreadable(position: &Position, path: &Path, error: &std::io::Error) -> Problem {
    let hint = if error.kind() == std::io::ErrorKind::NotFound {
        "create the file or correct its path; it is read on the machine where rconctl runs"
    } else {
        "name a readable file within the size limit"
    };
    position.problem(format!("could not read `{}`: {error}", path.display()), hint)
}

/// Reads the text file that a value at `position` names.
pub fn read_text(host: &dyn Host, position: &Position, path: &Path) -> Result<String, Problem> {
    let bytes = host.read(path, FILE_BYTES).map_err(|error| unreadable(position, path, &error))?;
    to_text(&bytes, position, path)
}

pub fn to_text(bytes: &[u8], position: &Position, path: &Path) -> Result<String, Problem> {
    decode(bytes).map_err(|error| position.problem(format!("`{}` is not text: {error}", path.display()), ""))
}
