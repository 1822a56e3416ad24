//! Signals to this command while it stands for a process elsewhere.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};

/// What is watched for: numbers are those of `kill -l`, which are the same on all machines that Linux has these names for.
const WATCHED: [(&str, SignalKind); 6] = [
    ("HUP", SignalKind::hangup()),
    ("INT", SignalKind::interrupt()),
    ("QUIT", SignalKind::quit()),
    ("TERM", SignalKind::terminate()),
    ("USR1", SignalKind::user_defined1()),
    ("USR2", SignalKind::user_defined2()),
];

/// A signal that came.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Came(Option<(&'static str, SignalKind)>);

impl Came {
    /// Its name without SIG; none where it only says that the window has another size.
    pub fn name(self) -> Option<&'static str> {
        self.0.map(|(name, _)| name)
    }

    /// What a command exits with that this signal ends.
    pub fn exit_code(self) -> u8 {
        self.0.map_or(0, |(_, kind)| 128 + u8::try_from(kind.as_raw_value()).unwrap_or(0))
    }
}

/// All that are watched for.
pub struct Signals {
    resized: Signal,
    others: Vec<(&'static str, SignalKind, Signal)>,
}

impl Signals {
    /// From now on these signals end this command no more.
    pub fn watch() -> io::Result<Self> {
        let others = WATCHED.into_iter().map(|(name, kind)| Ok((name, kind, signal(kind)?)));
        Ok(Self { resized: signal(SignalKind::window_change())?, others: others.collect::<io::Result<_>>()? })
    }

    /// The next one.
    pub async fn next(&mut self) -> Came {
        std::future::poll_fn(|context| {
            for (name, kind, signal) in &mut self.others {
                if signal.poll_recv(context).is_ready() {
                    return std::task::Poll::Ready(Came(Some((*name, *kind))));
                }
            }
            self.resized.poll_recv(context).map(|_| Came(None))
        })
        .await
    }
}
