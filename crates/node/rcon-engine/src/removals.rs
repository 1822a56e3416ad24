//! The ids of recently removed containers, written to the store in the same transaction that deletes their records.
//!
//! A removal renames the container's directory but does not sync the rename, which would slow down every `run --rm`. If a power loss
//! undoes the rename, this table still records that the directory is to be deleted.

use std::{
    collections::BTreeSet,
    time::{SystemTime, UNIX_EPOCH},
};

use rcon_types::ContainerId;
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition, TableError, WriteTransaction};

use crate::limits::REMOVAL_RETENTION;

/// Keyed by (seconds since 1970, id in hexadecimal).
const REMOVALS: TableDefinition<'_, (u64, &str), ()> = TableDefinition::new("removals");

/// Records a removal and drops the expired ones.
pub(crate) fn record(transaction: &WriteTransaction, id: &str) -> Result<(), redb::Error> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let mut table = transaction.open_table(REMOVALS)?;
    table.retain_in(..(now.saturating_sub(REMOVAL_RETENTION).as_secs(), ""), |_, ()| false)?;
    table.insert((now.as_secs(), id), ())?;
    Ok(())
}

/// All recorded removals.
pub(crate) fn load(database: &Database) -> Result<BTreeSet<ContainerId>, redb::Error> {
    let table = match database.begin_read()?.open_table(REMOVALS) {
        Err(TableError::TableDoesNotExist(_)) => return Ok(BTreeSet::new()),
        other => other?,
    };
    let mut ids = BTreeSet::new();
    for row in table.iter()? {
        ids.extend(row?.0.value().1.parse::<ContainerId>());
    }
    Ok(ids)
}
