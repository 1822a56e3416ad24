//! The tables in force, in a file, so that a tunnel that starts again needs nobody. It holds public keys and the path of the
//! private one, never the private key itself.
//!
//! A few changes to large tables go into a second file, as one update to the first.

use std::{
    fs::{self, File},
    io::{self, Read},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use rcon_packet::control::{self, Tables, TablesUpdate, ValidTables};

use crate::{TunnelError, limits::STATIONS_PER_CHANGE};

/// Writes the two files.
#[derive(Debug)]
pub(crate) struct StateFile {
    path: PathBuf,
    /// What this process has last written to the first file.
    whole: Option<Tables>,
}

impl StateFile {
    pub(crate) const fn new(path: PathBuf) -> Self {
        Self { path, whole: None }
    }

    /// Stores tables. The first file always has the current peers.
    pub(crate) fn save(&mut self, tables: Tables) -> Result<(), TunnelError> {
        let limit = tables.networks.iter().map(|network| network.stations.len()).sum::<usize>() / STATIONS_PER_CHANGE;
        // With a higher revision, an update that a crash has left behind does not fit the next whole tables.
        let base = self.whole.as_ref().filter(|whole| whole.revision < tables.revision && whole.peers == tables.peers);
        match base.and_then(|base| TablesUpdate::between(base, &tables)).filter(|update| update.changed_stations() < limit) {
            Some(update) => write(&update_path(&self.path), serde_json::to_vec(&update)),
            None => self.save_whole(tables),
        }
    }

    /// Stores tables in the first file alone.
    pub(crate) fn save_whole(&mut self, tables: Tables) -> Result<(), TunnelError> {
        self.whole = None;
        write(&self.path, serde_json::to_vec(&tables))?;
        self.whole = Some(tables);
        // If it stays, it is ignored.
        let _ = fs::remove_file(update_path(&self.path));
        Ok(())
    }
}

fn update_path(path: &Path) -> PathBuf {
    path.with_extension("update")
}

/// Replaces the file, so that a crash leaves either the old tables or the new ones.
fn write(path: &Path, body: serde_json::Result<Vec<u8>>) -> Result<(), TunnelError> {
    let failed = |operation| move |source| TunnelError::StateFile { operation, path: path.to_owned(), source };
    let body = body.map_err(|error| failed("encode")(error.into()))?;
    let directory = path.parent().unwrap_or(Path::new("."));
    fs::DirBuilder::new().recursive(true).mode(0o700).create(directory).map_err(failed("create the directory of"))?;
    rcon_disk::Replace::file(path).write_or_use_reserve(&body, rcon_disk::Priority::Background).map_err(failed("write"))
}

/// The tables in the file, or `None` where there is no file.
pub(crate) fn load(path: &Path) -> Result<Option<ValidTables>, TunnelError> {
    let Some(body) = read(path)? else { return Ok(None) };
    let tables: Tables = control::decode(&body).map_err(TunnelError::Message)?;
    let tables = ValidTables::try_from(tables).map_err(TunnelError::Tables)?;
    let update = read(&update_path(path))?.map(|body| control::decode::<TablesUpdate>(&body)).transpose().map_err(TunnelError::Message)?;
    match update.filter(|update| update.base == tables.get().origin()) {
        Some(update) => tables.updated(&update).map(Some).map_err(TunnelError::Tables),
        None => Ok(Some(tables)),
    }
}

fn read(path: &Path) -> Result<Option<Vec<u8>>, TunnelError> {
    let failed = |source| TunnelError::StateFile { operation: "read", path: path.to_owned(), source };
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(failed(error)),
    };
    let mut body = Vec::new();
    file.take(control::MAX_MESSAGE_BYTES as u64 + 1).read_to_end(&mut body).map_err(failed)?;
    Ok(Some(body))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcon_types::Revision;

    #[test]
    fn tables_survive_and_damage_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("tunnel/tables.json");
        assert_eq!(load(&path).unwrap(), None);
        let tables = Tables {
            cluster: None,
            epoch: 1,
            revision: Revision(3),
            private_key_file: "/key".into(),
            vtep: [100, 96, 0, 1].into(),
            listen_port: 51820,
            peers: vec![],
            networks: vec![],
        };
        let mut file = StateFile::new(path.clone());
        file.save(tables.clone()).unwrap();
        file.save(tables.clone()).unwrap();
        assert_eq!(load(&path).unwrap().unwrap().get(), &tables);
        fs::write(&path, b"{").unwrap();
        assert!(matches!(load(&path), Err(TunnelError::Message(_))));
    }
}
