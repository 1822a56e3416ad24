//! A map whose values are computed by the first caller that needs them.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, OnceLock},
};

use rcon_types::MutexExt;

pub(super) struct Cache<Key, Value>(Mutex<BTreeMap<Key, Arc<OnceLock<Arc<Value>>>>>);

impl<Key, Value> Default for Cache<Key, Value> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<Key: Ord + Copy, Value> Cache<Key, Value> {
    /// While a value is computed, only callers with the same key wait.
    pub(super) fn get(&self, key: Key, compute: impl FnOnce() -> Value) -> Arc<Value> {
        let cell = Arc::clone(self.0.locked().entry(key).or_default());
        Arc::clone(cell.get_or_init(|| Arc::new(compute())))
    }

    /// A cache that shares some of this one's values.
    pub(super) fn filtered(&self, keep: impl Fn(&Key) -> bool) -> Self {
        Self(Mutex::new(self.0.locked().iter().filter(|(key, _)| keep(key)).map(|(key, cell)| (*key, Arc::clone(cell))).collect()))
    }
}
