//! The events of this host as a stream.

use std::{sync::Arc, time::Duration};

use rcon_compat::event::Filter;
use rcon_proto::v1;
use rcon_session::events::{EventLog, Found};
use rcon_types::{Failure, FailureKind};
use tokio::{sync::mpsc, time::sleep};
use tokio_stream::wrappers::ReceiverStream;

use super::Messages;

/// Events that may wait for a slow client; the rest waits in the log.
const WAITING: usize = 16;

/// Begins to send what was asked for; ends at the time that was named, if one was.
pub fn stream(log: Arc<EventLog>, asked: v1::EventsRequest, now_ms: u64) -> Result<Messages<v1::HostEvent>, Failure> {
    let filter = Filter::parse(&asked.filters)?;
    let (sender, receiver) = mpsc::channel(WAITING);
    let mut reader = log.read(asked.since_ms);
    let until_ms = asked.until_ms.unwrap_or(u64::MAX);
    rcon_spawn::task(async move {
        // What is kept is read without waiting, also when the end is past.
        let mut end = std::pin::pin!(sleep(Duration::from_millis(until_ms.saturating_sub(now_ms).min(u64::from(u32::MAX)))));
        loop {
            let found = tokio::select! {
                biased;
                found = reader.next() => found,
                () = &mut end => return,
                () = sender.closed() => return,
            };
            let message = match found {
                Found::Event(event) if event.time_ns / 1_000_000 > until_ms => return,
                Found::Event(event) if !filter.fits(&event) => continue,
                Found::Event(event) => Ok(event),
                Found::Missed(missed) => {
                    let failure =
                        Failure::new(FailureKind::ResourceExhausted, format!("{missed} events were dropped before they could be sent"));
                    Err(failure.hint("the client reads events too slowly; run it again with --since"))
                }
            };
            let is_last = message.is_err();
            if sender.send(message).await.is_err() || is_last {
                return;
            }
        }
    });
    Ok(Box::pin(ReceiverStream::new(receiver)))
}
