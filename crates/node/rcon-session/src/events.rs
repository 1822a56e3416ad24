//! What has happened on this host, for who asks: the last of it in memory, and the rest as it comes.
//!
//! Readers have no queues of their own: each knows the number of its next event and reads what is kept. One that is slower than all that is
//! kept is told what it has missed.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
    time::{SystemTime, UNIX_EPOCH},
};

use rcon_engine::{ContainerRecord, Event, EventKind, Recorder, VolumeEvent, VolumeEventKind};
use rcon_proto::{Message, replication::STANDBY_EVENT, v1};
use rcon_types::MutexExt;
use tokio::sync::{
    broadcast::{self, error::RecvError},
    watch,
};
use tracing::warn;

use crate::limits;

/// The events of this host.
#[derive(Debug, Default)]
pub struct EventLog {
    kept: Mutex<Kept>,
    /// The number that the next event will have.
    next: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct Kept {
    /// Each with its time in nanoseconds. Encoded, which takes a fifth of the memory.
    events: VecDeque<(u64, Box<[u8]>)>,
    bytes: usize,
}

/// Somebody who reads.
pub struct Reader {
    log: Arc<EventLog>,
    next: u64,
    coming: watch::Receiver<u64>,
}

/// What a reader finds.
#[derive(Debug, Clone, PartialEq)]
pub enum Found {
    /// The next event.
    Event(v1::HostEvent),
    /// So many events were forgotten before they were read.
    Missed(u64),
}

impl EventLog {
    /// Adds an event that happens now to a thing of a kind, such as `container`.
    pub fn tell(&self, kind: &str, action: impl Into<String>, id: String, attributes: impl IntoIterator<Item = (String, String)>) {
        // First, so that events are kept in the order of their times.
        let mut kept = self.kept.locked();
        let time_ns = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| u64::try_from(since.as_nanos()).unwrap_or(u64::MAX));
        let event =
            v1::HostEvent { time_ns, kind: kind.to_owned(), action: action.into(), id, attributes: attributes.into_iter().collect() };
        kept.bytes += event.encoded_len();
        kept.events.push_back((time_ns, event.encode_to_vec().into()));
        while kept.events.len() > limits::EVENTS || kept.bytes > limits::EVENT_BYTES {
            let Some((_, oldest)) = kept.events.pop_front() else { break };
            kept.bytes -= oldest.len();
        }
        // With the lock held, so that the number and what is kept always fit.
        self.next.send_modify(|next| *next += 1);
    }

    /// Adds an event of a container, with Docker's attributes: its labels, image and name.
    pub fn tell_of(&self, record: &ContainerRecord, action: impl Into<String>, extra: Option<(&str, String)>) {
        let own = [("image".to_owned(), record.image.clone()), ("name".to_owned(), record.name.to_string())];
        let extra = extra.map(|(key, value)| (key.to_owned(), value));
        self.tell("container", action, record.id.to_string(), record.labels.clone().into_iter().chain(own).chain(extra));
    }

    /// Adds an event of an image; `id` is its name where it was asked for by that.
    pub fn tell_of_image(&self, action: &str, id: String, name: impl ToString) {
        self.tell("image", action, id, [("name".to_owned(), name.to_string())]);
    }

    /// Begins to read: with what is kept from `since_ms` on, or with what happens next.
    #[must_use]
    pub fn read(self: Arc<Self>, since_ms: Option<u64>) -> Reader {
        let kept = self.kept.locked();
        let coming = self.next.subscribe();
        let last = *coming.borrow();
        let wanted = |(time_ns, _): &&(u64, _)| since_ms.is_some_and(|since| time_ns / 1_000_000 >= since);
        let next = last - kept.events.iter().rev().take_while(wanted).count() as u64;
        drop(kept);
        Reader { log: self, next, coming }
    }
}

impl Reader {
    /// The next event, once there is one.
    pub async fn next(&mut self) -> Found {
        // The sender lives as long as we do.
        let _ = self.coming.wait_for(|next| *next > self.next).await;
        let kept = self.log.kept.locked();
        let first = *self.log.next.borrow() - kept.events.len() as u64;
        if self.next < first {
            let missed = first - self.next;
            self.next = first;
            return Found::Missed(missed);
        }
        let position = usize::try_from(self.next - first).unwrap_or(usize::MAX);
        self.next += 1;
        kept.events.get(position).and_then(|(_, event)| v1::HostEvent::decode(&event[..]).ok()).map_or(Found::Missed(1), Found::Event)
    }
}

impl Recorder for EventLog {
    fn container(&self, event: &Event) {
        tell_of_container(self, event);
    }

    fn volume(&self, VolumeEvent { record, kind }: &VolumeEvent) {
        let action = match kind {
            VolumeEventKind::Created => "create",
            VolumeEventKind::Removed => "destroy",
        };
        self.tell("volume", action, record.name.to_string(), [("driver".to_owned(), record.driver.clone())]);
    }
}

/// Records the events of the cluster, for as long as the agent runs.
pub async fn follow_cluster(events: Option<broadcast::Receiver<v1::HostEvent>>, log: Arc<EventLog>) {
    let Some(mut events) = events else { return };
    loop {
        match events.recv().await {
            Ok(event) if event.kind == STANDBY_EVENT => {}
            Ok(event) => log.tell(&event.kind, event.action, event.id, event.attributes),
            Err(RecvError::Lagged(missed)) => warn!(missed, "cluster events were dropped, and `rconctl events` does not show them"),
            Err(RecvError::Closed) => return,
        }
    }
}

/// That a container has its volumes mounted, or has them no more.
fn tell_of_mounts(log: &EventLog, record: &ContainerRecord, mounted: bool) {
    for point in &record.mounts {
        let Some(volume) = point.volume() else { continue };
        let mut attributes = vec![("container".to_owned(), record.id.to_string())];
        if mounted {
            attributes.push(("destination".to_owned(), point.target.clone()));
            attributes.push(("read/write".to_owned(), (!point.read_only).to_string()));
        }
        log.tell("volume", if mounted { "mount" } else { "unmount" }, volume.to_string(), attributes);
    }
}

fn tell_of_container(log: &EventLog, event: &Event) {
    // In Docker's order: volumes are there before a container runs, and until it has ended.
    if event.kind == EventKind::Started {
        tell_of_mounts(log, &event.record, true);
    }
    let (action, extra) = match &event.kind {
        EventKind::Created => ("create".to_owned(), None),
        EventKind::Started => ("start".to_owned(), None),
        EventKind::Paused => ("pause".to_owned(), None),
        EventKind::Unpaused => ("unpause".to_owned(), None),
        EventKind::Renamed { from } => ("rename".to_owned(), Some(("oldName", from.to_string()))),
        EventKind::Health(status) => (format!("health_status: {status}"), None),
        EventKind::Signalled(signal) => ("kill".to_owned(), Some(("signal", signal.to_string()))),
        EventKind::OutOfMemory => ("oom".to_owned(), None),
        EventKind::Updated => ("update".to_owned(), None),
        EventKind::Exited(exit) => ("die".to_owned(), Some(("exitCode", exit.code.to_string()))),
        EventKind::Stopped => ("stop".to_owned(), None),
        EventKind::Removed => ("destroy".to_owned(), None),
    };
    log.tell_of(&event.record, action, extra);
    if matches!(event.kind, EventKind::Exited(_)) {
        tell_of_mounts(log, &event.record, false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tell(log: &EventLog, id: u32) {
        log.tell("container", "start", id.to_string(), []);
    }

    async fn ids(reader: &mut Reader, count: usize) -> Vec<String> {
        let mut ids = Vec::new();
        while ids.len() < count {
            match reader.next().await {
                Found::Event(event) => ids.push(event.id),
                Found::Missed(missed) => ids.push(format!("missed {missed}")),
            }
        }
        ids
    }

    #[tokio::test]
    async fn a_reader_gets_what_was_and_what_comes() {
        let log = Arc::new(EventLog::default());
        tell(&log, 1);
        let mut all = log.clone().read(Some(0));
        let mut coming = log.clone().read(None);
        let mut future = log.clone().read(Some(u64::MAX));
        tell(&log, 2);
        assert_eq!(ids(&mut all, 2).await, ["1", "2"]);
        assert_eq!(ids(&mut coming, 1).await, ["2"]);
        assert_eq!(ids(&mut future, 1).await, ["2"]);
    }

    #[tokio::test]
    async fn the_oldest_are_forgotten_and_who_misses_them_is_told() {
        let log = Arc::new(EventLog::default());
        let mut slow = log.clone().read(None);
        let most = u32::try_from(limits::EVENTS).unwrap();
        (0..most + 2).for_each(|id| tell(&log, id));
        assert_eq!(ids(&mut slow, 2).await, ["missed 2", "2"]);
        // A few large ones push many small ones out.
        log.tell("container", "start", "large".into(), [("label".to_owned(), "x".repeat(limits::EVENT_BYTES - 1000))]);
        let left = log.kept.locked().events.len();
        assert!(left < 100, "{left}");
        assert_eq!(ids(&mut log.clone().read(Some(0)), left).await.last().unwrap(), "large");
    }
}
