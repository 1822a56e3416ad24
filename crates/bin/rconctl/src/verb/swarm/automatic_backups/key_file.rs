//! The file with the operator's private key.

use std::{
    fs::File,
    io::{self, IsTerminal as _, Write as _},
    os::{
        fd::AsFd as _,
        unix::fs::{FileTypeExt as _, MetadataExt as _},
    },
    path::Path,
};

use rcon_backup::PrivateKey;
use rcon_proto::v1;
use rcon_types::text::read_text;

use crate::report::{Report, invalid, local};

/// `age-keygen` writes 2 KiB for a post-quantum key.
const MAX_BYTES: usize = 256 << 10;

/// All keys in a file.
pub fn read(path: &Path) -> Result<Vec<PrivateKey>, Report> {
    let what = format!("could not read the key file `{}`", path.display());
    let hint = "`rconctl swarm init` prints the key, and `swarm provision` writes it to ~/.config/rcon/backup-CLUSTER.key where it runs";
    let file = File::open(path).map_err(|error| local(&what, &error).failure().clone().hint(hint))?;
    let text = read_text(file, MAX_BYTES).map_err(|error| local(&what, &error))?;
    Ok(PrivateKey::parse_file(&text).map_err(|failure| failure.during(what))?)
}

/// What managers get of the only key in a file.
pub fn for_managers(path: &Path) -> Result<v1::BackupKeys, Report> {
    match &read(path)?[..] {
        [key] => Ok(key.for_managers()),
        _ => Err(invalid(format!("`{}` has several keys: give a file with only the one for new backups", path.display()))),
    }
}

/// As [`for_managers`], but a missing file gets a new key, of which the operator is told.
pub fn read_or_create(path: &Path) -> Result<v1::BackupKeys, Report> {
    if create_if_missing(path)? {
        eprintln!("{}", advice(path));
    }
    for_managers(path)
}

/// Writes a new key unless the file exists, and returns whether it did. The key is on disk before any backup depends on it.
pub fn create_if_missing(path: &Path) -> Result<bool, Report> {
    if path.exists() {
        return Ok(false);
    }
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let written = tempfile::NamedTempFile::new_in(directory).and_then(|mut file| {
        file.write_all(PrivateKey::generate().to_file().as_bytes())?;
        file.as_file().sync_all()?;
        file.persist_noclobber(path)?;
        rcon_disk::sync_directory(directory)
    });
    written.map(|()| true).map_err(|error| local(format!("could not write the key file `{}`", path.display()), &error))
}

/// Prints a new key to standard error, so that a script which filters the output does not drop it, or else to standard output. `None` if
/// neither reaches the operator.
pub fn print_new() -> Option<v1::BackupKeys> {
    let key = PrivateKey::generate();
    let advice = "# Save this backup key outside the cluster. It is shown only once, and no backup can be restored without it.";
    let text = format!("\n{advice}\n{}", *key.to_file());
    let streams = [io::stderr().as_fd().try_clone_to_owned(), io::stdout().as_fd().try_clone_to_owned()];
    let mut usable = streams.into_iter().flatten().map(File::from).filter(reaches_operator);
    usable.any(|mut stream| stream.write_all(text.as_bytes()).is_ok()).then(|| key.for_managers())
}

/// `/dev/null` does not, and systemd's journal would keep the only copy of a key on this host.
fn reaches_operator(stream: &File) -> bool {
    let Ok(file) = stream.metadata() else { return false };
    let is_journal = std::env::var("JOURNAL_STREAM").is_ok_and(|journal| journal == format!("{}:{}", file.dev(), file.ino()));
    stream.is_terminal() || !(file.file_type().is_char_device() || is_journal)
}

/// What the operator is told of a new key.
pub fn advice(path: &Path) -> String {
    format!("A new backup key is in {}. Keep a copy outside the cluster: its backups cannot be restored without it.", path.display())
}
