//! The records of containers and volumes on disk: one redb file, written by one thread.
//!
//! Each write is on disk when it returns; writes that wait together share one commit. Reading happens once, at the
//! opening; afterwards memory is the truth. After an I/O error (a full disk) the file is opened again before the next
//! write, and holds what it held before.

mod file;

use std::{
    collections::BTreeSet,
    fs::File,
    os::unix::fs::OpenOptionsExt,
    path::Path,
    sync::mpsc::{Receiver, SyncSender, sync_channel},
};

use rcon_disk::{Priority, Reserve};
use rcon_types::{ContainerId, VolumeName};
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition, TableHandle};
use tokio::sync::oneshot;

pub(crate) use self::file::reserve_headroom;
use self::file::{StoreFile, open_copy};
use crate::{error::EngineError, limits::STORE_QUEUE, record::ContainerRecord, removals, volume::VolumeRecord};

/// Id in hexadecimal → record as JSON.
const CONTAINERS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("containers");
/// Name → record as JSON.
const VOLUMES: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("volumes");
/// `format` → the version of what is in the file.
const META: TableDefinition<'_, &str, u64> = TableDefinition::new("meta");
const FORMAT: u64 = 1;
/// Most writes of one commit.
const BATCH: usize = 64;

type AnyError = Box<dyn std::error::Error + Send + Sync>;

/// A record that is to be written, or to go.
#[derive(Clone)]
pub(crate) struct Change {
    table: TableDefinition<'static, &'static str, &'static [u8]>,
    key: String,
    record: Option<Vec<u8>>,
}

impl Change {
    pub(crate) fn put(container: &ContainerRecord) -> Result<Self, EngineError> {
        Ok(Self { table: CONTAINERS, key: container.id.to_string(), record: Some(text(container)?) })
    }

    pub(crate) fn remove(id: ContainerId) -> Self {
        Self { table: CONTAINERS, key: id.to_string(), record: None }
    }

    pub(crate) fn put_volume(volume: &VolumeRecord) -> Result<Self, EngineError> {
        Ok(Self { table: VOLUMES, key: volume.name.to_string(), record: Some(text(volume)?) })
    }

    pub(crate) fn remove_volume(name: &VolumeName) -> Self {
        Self { table: VOLUMES, key: name.to_string(), record: None }
    }
}

fn text(record: &impl serde::Serialize) -> Result<Vec<u8>, EngineError> {
    serde_json::to_vec(record).map_err(|error| EngineError::Store { action: "write to", source: error.into() })
}

/// All that was in the file.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Records {
    pub(crate) containers: Vec<ContainerRecord>,
    pub(crate) volumes: Vec<VolumeRecord>,
}

struct Write {
    changes: Vec<Change>,
    done: oneshot::Sender<Result<(), String>>,
}

/// The store. Dropped, it finishes what waits and closes the file.
#[derive(Debug)]
pub(crate) struct Store {
    /// The containers that had recently been removed when the file was opened.
    pub(crate) removals: BTreeSet<ContainerId>,
    queue: Option<SyncSender<Write>>,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl Store {
    /// Opens or makes the file, and returns all records. Blocks.
    pub(crate) fn open(path: &Path) -> Result<(Self, Records), EngineError> {
        let failed = |source: AnyError| EngineError::Store { action: "open", source };
        let (database, is_copy) = match with_reserve(path, Priority::Essential, || open_database(path)) {
            Err(error) if is_full(&error) => {
                tracing::warn!(%error, "the disk is full; containers and volumes cannot be changed until it has room");
                (open_copy(path).map_err(AnyError::from).and_then(prepared).map_err(|_| failed(error))?, true)
            }
            opened => (opened.map_err(failed)?, false),
        };
        let records = load(&database).map_err(failed)?;
        let removals = removals::load(&database).map_err(|error| failed(error.into()))?;
        let database = Some(database).filter(|_| !is_copy);
        let (queue, writes) = sync_channel(STORE_QUEUE);
        let path = path.to_owned();
        let thread = std::thread::Builder::new().name("engine-store".into()).spawn(move || write_all(&path, database, &writes));
        let thread = thread.map_err(|error| failed(error.into()))?;
        Ok((Self { removals, queue: Some(queue), thread: Some(thread) }, records))
    }

    /// Writes changes, all of them or none; on disk when this returns.
    pub(crate) async fn write(&self, changes: Vec<Change>) -> Result<(), EngineError> {
        let (done, outcome) = oneshot::channel();
        let queue = self.queue.clone().ok_or(EngineError::ShuttingDown)?;
        let mut write = Write { changes, done };
        // The queue is longer than what can wait but for a stalled disk; then this yields to the others.
        loop {
            match queue.try_send(write) {
                Ok(()) => break,
                Err(std::sync::mpsc::TrySendError::Full(back)) => write = back,
                Err(std::sync::mpsc::TrySendError::Disconnected(_)) => return Err(EngineError::ShuttingDown),
            }
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
        match outcome.await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(reason)) => Err(EngineError::Store { action: "write to", source: reason.into() }),
            Err(_) => Err(EngineError::ShuttingDown),
        }
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        self.queue = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

fn open_database(path: &Path) -> Result<Database, AnyError> {
    // Variables of containers are in it, which may be secrets.
    let file = File::options().read(true).write(true).create(true).truncate(false).mode(0o600).open(path)?;
    prepared(Database::builder().create_with_backend(StoreFile::new(file)?)?)
}

/// Checks the format, and creates the tables that are missing.
fn prepared(database: Database) -> Result<Database, AnyError> {
    let transaction = database.begin_write()?;
    {
        let mut meta = transaction.open_table(META)?;
        let found = meta.get("format")?.map(|format| format.value());
        match found {
            None => {
                meta.insert("format", FORMAT)?;
            }
            Some(FORMAT) => {}
            Some(other) => return Err(format!("its format is {other}, this rcond supports {FORMAT}").into()),
        }
        transaction.open_table(CONTAINERS)?;
        transaction.open_table(VOLUMES)?;
    }
    transaction.commit()?;
    Ok(database)
}

fn load(database: &Database) -> Result<Records, AnyError> {
    let transaction = database.begin_read()?;
    Ok(Records {
        containers: read_all(&transaction.open_table(CONTAINERS)?, "container")?,
        volumes: read_all(&transaction.open_table(VOLUMES)?, "volume")?,
    })
}

fn read_all<T: serde::de::DeserializeOwned>(
    table: &redb::ReadOnlyTable<&'static str, &'static [u8]>,
    what: &str,
) -> Result<Vec<T>, AnyError> {
    let mut records = Vec::new();
    for row in table.iter()? {
        let (key, record) = row?;
        let parsed = serde_json::from_slice(record.value());
        records.push(parsed.map_err(|error| format!("the record of {what} {} is damaged: {error}", key.value()))?);
    }
    Ok(records)
}

fn write_all(path: &Path, mut database: Option<Database>, writes: &Receiver<Write>) {
    while let Ok(first) = writes.recv() {
        let mut batch = vec![first];
        batch.extend(writes.try_iter().take(BATCH - 1));
        let removes = batch.iter().flat_map(|write| &write.changes).any(|change| change.record.is_none());
        let outcome = with_reserve(path, if removes { Priority::Essential } else { Priority::Background }, || {
            let outcome = reopened(path, &mut database).and_then(|open| commit(open, &batch));
            if outcome.is_err() {
                // redb refuses everything after an I/O error until the file is opened again.
                database = None;
            }
            outcome
        });
        let outcome = outcome.map_err(|error| chain(&*error));
        for write in batch {
            // Whoever asked may have gone.
            let _ = write.done.send(outcome.clone());
        }
    }
}

/// Repeats a write with reserved space. The file's own headroom is not enough on a copy-on-write file system.
fn with_reserve<T>(path: &Path, priority: Priority, write: impl FnMut() -> Result<T, AnyError>) -> Result<T, AnyError> {
    Reserve::of(path.parent().unwrap_or(path)).retry(priority, is_full, write)
}

fn is_full(error: &AnyError) -> bool {
    EngineError::Store { action: "write to", source: chain(&**error).into() }.is_disk_full()
}

fn reopened<'open>(path: &Path, database: &'open mut Option<Database>) -> Result<&'open Database, AnyError> {
    match database {
        Some(open) => Ok(open),
        None => Ok(database.insert(open_database(path)?)),
    }
}

fn commit(database: &Database, batch: &[Write]) -> Result<(), AnyError> {
    let transaction = database.begin_write()?;
    for change in batch.iter().flat_map(|write| &write.changes) {
        let mut table = transaction.open_table(change.table)?;
        match &change.record {
            Some(record) => drop(table.insert(change.key.as_str(), record.as_slice())?),
            None => drop(table.remove(change.key.as_str())?),
        }
        if change.record.is_none() && change.table.name() == CONTAINERS.name() {
            removals::record(&transaction, &change.key)?;
        }
    }
    transaction.commit()?;
    Ok(())
}

/// An error and its causes in one line.
fn chain(error: &(dyn std::error::Error + 'static)) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use crate::{record::tests::record, volume::tests::volume};

    async fn put(store: &Store, record: &ContainerRecord) -> Result<(), EngineError> {
        store.write(vec![Change::put(record)?]).await
    }

    #[tokio::test]
    async fn records_survive_and_removed_ones_do_not() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("engine.redb");
        let (kept, gone) = (record(1, "kept"), record(2, "gone"));
        let (store, records) = Store::open(&path).unwrap();
        assert_eq!(records, Records::default());
        let data = volume("data");
        store.write(vec![Change::put(&kept).unwrap(), Change::put_volume(&data).unwrap()]).await.unwrap();
        store.write(vec![Change::put(&gone).unwrap(), Change::put_volume(&volume("gone")).unwrap()]).await.unwrap();
        store.write(vec![Change::remove(gone.id), Change::remove_volume(&volume("gone").name)]).await.unwrap();
        drop(store);
        assert_eq!(Store::open(&path).unwrap().1, Records { containers: vec![kept], volumes: vec![data] });
    }

    #[test]
    fn nobody_else_on_the_host_reads_what_containers_were_told() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("engine.redb");
        let mode = || std::fs::metadata(&path).unwrap().permissions().mode() & 0o777;
        drop(Store::open(&path).unwrap());
        assert_eq!(mode(), 0o600);
    }

    #[tokio::test]
    async fn many_writers_share_commits_and_lose_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("engine.redb");
        let (store, _) = Store::open(&path).unwrap();
        let records: Vec<_> = (0..200).map(|number| record(number, &format!("c{number}"))).collect();
        futures::future::try_join_all(records.iter().map(|record| put(&store, record))).await.unwrap();
        drop(store);
        assert_eq!(Store::open(&path).unwrap().1.containers.len(), records.len());
    }

    #[tokio::test]
    async fn a_full_disk_is_said_and_leaves_the_old_state_whole() {
        // An own mount namespace: nothing to clean up, whatever happens.
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().to_owned();
        let outcome = std::thread::spawn(move || {
            nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNS)?;
            let none = None::<&str>;
            nix::mount::mount(none, "/", none, nix::mount::MsFlags::MS_REC | nix::mount::MsFlags::MS_PRIVATE, none)?;
            nix::mount::mount(Some("tmpfs"), &path, Some("tmpfs"), nix::mount::MsFlags::empty(), Some("size=3m"))?;
            Ok::<_, nix::Error>(path.join("engine.redb")).map(|file| {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
                let (store, _) = Store::open(&file).unwrap();
                runtime.block_on(async {
                    put(&store, &record(1, "small")).await.unwrap();
                    let mut large = record(2, "large");
                    large.notes = "x".repeat(8 << 20);
                    let error = put(&store, &large).await.unwrap_err();
                    assert_eq!(error.failure().kind, rcon_types::FailureKind::ResourceExhausted, "{error:?}");
                    put(&store, &record(3, "after")).await.unwrap();
                });
                drop(store);
                let names: Vec<_> = Store::open(&file).unwrap().1.containers.iter().map(|record| record.name.to_string()).collect();
                names
            })
        })
        .join()
        .unwrap();
        match outcome {
            Ok(names) => assert_eq!(names, ["small", "after"]),
            Err(error) => eprintln!("SKIPPED: a small disk needs a mount namespace ({error})"),
        }
    }
}
