//! The value of `--backup-repo`: a file of restic's variables.

use rcon_proto::v1;
use rcon_types::text::{FILE_LIMIT_BYTES, read_text};

use crate::report::{Report, invalid, local};

/// Reads `@FILE`. Errors quote no argument and no path, which may be a secret that was given by mistake.
pub fn read_login(argument: &str) -> Result<v1::RepositoryLogin, Report> {
    let read = |name: &str, path: &str| {
        let text = std::fs::File::open(path).and_then(|file| read_text(file, FILE_LIMIT_BYTES));
        text.map_err(|error| local(format!("could not read the file of {name}"), &error).failure().clone())
    };
    let path =
        argument.strip_prefix('@').ok_or_else(|| invalid("--backup-repo takes a file of restic's variables, such as @restic.env"))?;
    let login = rcon_rules::restic_env::parse(&read("--backup-repo", path)?, &read);
    Ok(login.map_err(|failure| failure.during("the file of --backup-repo is invalid"))?)
}
