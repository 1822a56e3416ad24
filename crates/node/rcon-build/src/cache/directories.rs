//! Which builds use which persistent directories: those of `RUN --mount=type=cache`, and the copies of contexts.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Sharing;

/// What a directory holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DirectoryKind {
    /// The files of a cache mount.
    Mount,
    /// The copy of a client's directory.
    Context,
}

impl DirectoryKind {
    /// Docker's name for this type of record.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Mount => "exec.cachemount",
            Self::Context => "source.local",
        }
    }
}

/// A build's request for a directory.
#[derive(Debug, Clone)]
pub struct DirectoryRequest {
    /// Each kind has its own keys.
    pub kind: DirectoryKind,
    /// Any text. Requests with the same key may get the same directory.
    pub key: String,
    /// What happens if the directory is in use.
    pub sharing: Sharing,
    /// The text for `system df`.
    pub description: String,
}

/// The stored record of a directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Directory {
    /// What it holds.
    pub kind: DirectoryKind,
    /// The key of the request that created it.
    pub key: String,
    /// The text for `system df`.
    pub description: String,
    /// Its size when it was last flushed.
    pub size_bytes: u64,
    /// When it was first leased, in ms since 1970.
    pub created_ms: u64,
    /// When it was last leased, in ms since 1970.
    pub last_used_ms: u64,
    /// The number of leases so far. It shows whether one began during a flush.
    pub leases: u64,
}

/// The directory for one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grant {
    /// The id of the directory.
    pub id: String,
    /// Whether the holder must create and initialize it, and then call [`DirectoryTable::set_ready`].
    pub is_new: bool,
}

/// The directories of a node, by id.
#[derive(Debug, Default)]
pub struct DirectoryTable(BTreeMap<String, Entry>);

#[derive(Debug)]
struct Entry {
    directory: Directory,
    state: State,
    users: usize,
    /// Whether the current users admit others.
    is_shared: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Initializing,
    /// It may have writes that are not on disk.
    Dirty,
    Flushed,
    /// It is not leased again.
    Discarded,
}

enum Choice {
    Existing(String),
    New,
}

impl DirectoryTable {
    /// Adds a directory that an earlier daemon has flushed.
    pub fn restore(&mut self, id: String, directory: Directory) {
        self.0.insert(id, Entry { directory, state: State::Flushed, users: 0, is_shared: false });
    }

    /// Grants all requests of a step, or none if one has to wait, so steps cannot deadlock. Requests with one key get one directory.
    pub fn acquire(&mut self, requests: &[DirectoryRequest], now_ms: u64, mut new_id: impl FnMut() -> String) -> Option<Vec<Grant>> {
        let choices: Vec<Choice> = requests.iter().map(|request| self.choose(request)).collect::<Option<_>>()?;
        let mut grants: Vec<Grant> = Vec::new();
        for (request, choice) in requests.iter().zip(choices) {
            let earlier = requests.iter().zip(&grants).find(|(other, _)| other.kind == request.kind && other.key == request.key);
            let grant = match (earlier, choice) {
                (Some((_, grant)), _) => Grant { id: grant.id.clone(), is_new: false },
                (None, Choice::Existing(id)) => Grant { id, is_new: false },
                (None, Choice::New) => Grant { id: new_id(), is_new: true },
            };
            self.0.entry(grant.id.clone()).or_insert_with(|| Entry::new(request, now_ms)).add_user(request, now_ms);
            grants.push(grant);
        }
        Some(grants)
    }

    /// Lets other steps have a new directory.
    pub fn set_ready(&mut self, grant: &Grant) {
        if let Some(entry) = self.0.get_mut(&grant.id).filter(|entry| grant.is_new && entry.state == State::Initializing) {
            entry.state = State::Dirty;
        }
    }

    /// Ends a lease. A directory that did not become ready is discarded.
    pub fn release(&mut self, grant: &Grant) {
        let Some(entry) = self.0.get_mut(&grant.id) else { return };
        entry.users -= 1;
        if grant.is_new && entry.state == State::Initializing {
            entry.state = State::Discarded;
        }
    }

    /// Stops leasing the selected directories. Their current users keep them.
    pub fn discard(&mut self, is_selected: impl Fn(&str, &Directory) -> bool) {
        for (_, entry) in self.0.iter_mut().filter(|(id, entry)| is_selected(id, &entry.directory)) {
            entry.state = State::Discarded;
        }
    }

    /// Forgets the discarded directories that have no user. Their files can then be removed.
    pub fn forget_discarded(&mut self) {
        self.0.retain(|_, entry| entry.state != State::Discarded || entry.users > 0);
    }

    /// Whether the files of a directory must stay.
    #[must_use]
    pub fn contains(&self, id: &str) -> bool {
        self.0.contains_key(id)
    }

    /// The directories that need a flush and have no user.
    #[must_use]
    pub fn to_flush(&self) -> Vec<(String, Directory)> {
        let idle = self.0.iter().filter(|(_, entry)| entry.state == State::Dirty && entry.users == 0);
        idle.map(|(id, entry)| (id.clone(), entry.directory.clone())).collect()
    }

    /// Takes back an element of [`Self::to_flush`] with its new size. Returns false if it was leased or discarded in the meantime.
    pub fn set_flushed(&mut self, id: &str, directory: &Directory) -> bool {
        let unchanged = self.0.get_mut(id).filter(|entry| entry.state == State::Dirty && entry.directory.leases == directory.leases);
        let Some(entry) = unchanged else { return false };
        (entry.state, entry.directory.size_bytes) = (State::Flushed, directory.size_bytes);
        true
    }

    /// The directories that are not discarded: the id, the record, and whether its size is current.
    #[must_use]
    pub fn list(&self) -> Vec<(String, Directory, bool)> {
        let kept = self.0.iter().filter(|(_, entry)| entry.state != State::Discarded);
        kept.map(|(id, entry)| (id.clone(), entry.directory.clone(), entry.state == State::Flushed)).collect()
    }

    /// None if the request has to wait.
    fn choose(&self, request: &DirectoryRequest) -> Option<Choice> {
        let matches =
            |entry: &Entry| entry.state != State::Discarded && entry.directory.kind == request.kind && entry.directory.key == request.key;
        let candidates = || self.0.iter().filter(|(_, entry)| matches(entry));
        if request.sharing == Sharing::Shared
            && let Some((id, entry)) = candidates().find(|(_, entry)| entry.users > 0 && entry.is_shared)
        {
            return (entry.state != State::Initializing).then(|| Choice::Existing(id.clone()));
        }
        match candidates().filter(|(_, entry)| entry.users == 0).max_by_key(|(_, entry)| entry.directory.last_used_ms) {
            Some((id, _)) => Some(Choice::Existing(id.clone())),
            None if request.sharing == Sharing::Locked && candidates().next().is_some() => None,
            None => Some(Choice::New),
        }
    }
}

impl Entry {
    fn new(request: &DirectoryRequest, now_ms: u64) -> Self {
        let DirectoryRequest { kind, key, description, .. } = request.clone();
        let directory = Directory { kind, key, description, size_bytes: 0, created_ms: now_ms, last_used_ms: now_ms, leases: 0 };
        Self { directory, state: State::Initializing, users: 0, is_shared: false }
    }

    fn add_user(&mut self, request: &DirectoryRequest, now_ms: u64) {
        self.is_shared = request.sharing == Sharing::Shared && (self.users == 0 || self.is_shared);
        self.users += 1;
        self.directory.leases += 1;
        self.directory.last_used_ms = now_ms;
        if self.state == State::Flushed {
            self.state = State::Dirty;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{
        Sharing::{Locked, Private, Shared},
        *,
    };

    /// New directories are numbered from 1.
    fn acquire(table: &mut DirectoryTable, mounts: &[(&str, Sharing)]) -> Option<Vec<Grant>> {
        let request = |&(key, sharing): &(&str, Sharing)| DirectoryRequest {
            kind: DirectoryKind::Mount,
            key: key.into(),
            sharing,
            description: String::new(),
        };
        let mut ids = table.0.len() + 1..;
        table.acquire(&Vec::from_iter(mounts.iter().map(request)), 0, || ids.next().unwrap().to_string())
    }

    fn ready(table: &mut DirectoryTable, key: &str, sharing: Sharing) -> Option<Grant> {
        acquire(table, &[(key, sharing)])?.pop().inspect(|grant| table.set_ready(grant))
    }

    #[test]
    fn a_second_user_shares_gets_another_directory_or_waits() {
        for (first, second, expected) in [
            (Shared, Shared, Some("1")),
            (Shared, Private, Some("2")),
            (Shared, Locked, None),
            (Private, Shared, Some("2")),
            (Private, Private, Some("2")),
            (Locked, Shared, Some("2")),
            (Locked, Locked, None),
        ] {
            let table = &mut DirectoryTable::default();
            let held = ready(table, "a", first).unwrap();
            assert_eq!(ready(table, "a", second).map(|grant| grant.id).as_deref(), expected, "{first:?}, {second:?}");
            table.release(&held);
            assert!(!ready(table, "a", second).unwrap().is_new);
        }
    }

    #[test]
    fn a_step_holds_nothing_while_it_waits_and_never_waits_for_itself() {
        let table = &mut DirectoryTable::default();
        ready(table, "b", Locked).unwrap();
        assert_eq!(acquire(table, &[("a", Locked), ("b", Locked)]), None);
        let twice = acquire(table, &[("a", Locked), ("a", Locked)]).unwrap();
        assert_eq!(twice, [true, false].map(|is_new| Grant { id: "2".into(), is_new }));
    }

    #[test]
    fn a_half_initialized_directory_is_never_handed_out() {
        let table = &mut DirectoryTable::default();
        let first = acquire(table, &[("a", Shared)]).unwrap();
        assert_eq!(ready(table, "a", Shared), None);
        table.release(&first[0]);
        assert!(ready(table, "a", Shared).unwrap().is_new);
        table.discard(|_, _| true);
        table.forget_discarded();
        assert!(!table.contains("1") && table.contains("2"));
    }

    #[test]
    fn a_lease_during_a_flush_needs_another_flush() {
        let table = &mut DirectoryTable::default();
        let first = ready(table, "a", Shared).unwrap();
        assert!(table.to_flush().is_empty());
        table.release(&first);
        let (id, stale) = table.to_flush().remove(0);
        let second = ready(table, "a", Shared).unwrap();
        table.release(&second);
        assert!(!table.set_flushed(&id, &stale));
        let (_, current) = table.to_flush().remove(0);
        assert!(table.set_flushed(&id, &current) && table.to_flush().is_empty());
    }
}
