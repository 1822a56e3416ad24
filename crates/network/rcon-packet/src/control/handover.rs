//! What a tunnel tells its successor besides the descriptors: the sessions with its peers.

use std::{fmt, net::SocketAddr, str::FromStr};

use rcon_types::NodeId;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::PublicKey;

/// A peer as the tunnel knew it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandedPeer {
    /// Which node.
    pub node: NodeId,
    /// Where it was last, which it has proved.
    pub endpoint: Option<SocketAddr>,
    /// The sessions that still serve.
    pub sessions: Vec<HandedSession>,
    /// Whether its path may close without keepalives.
    #[serde(default)]
    pub needs_keepalives: bool,
}

/// A WireGuard session. Whoever hands it over has stopped using it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandedSession {
    /// The index in the packets that come.
    pub receiving_index: u32,
    /// The index in the packets that go.
    pub sending_index: u32,
    /// What comes is opened with it.
    pub receiving_key: SessionKey,
    /// What goes is sealed with it.
    pub sending_key: SessionKey,
    /// The next counter to send with.
    pub next_sending: u64,
    /// The counter after the highest that has come.
    pub next_receiving: u64,
    /// Which of the 64 counters before that have come, the latest in the lowest bit.
    pub recent: u64,
    /// Whether packets are sealed with it; the others only serve for what is still on its way.
    pub seals: bool,
    /// How long it still serves, in milliseconds.
    pub left_ms: u64,
}

/// A key of a session; no log shows it.
#[derive(Clone, PartialEq, Eq)]
pub struct SessionKey(pub [u8; 32]);

impl fmt::Debug for SessionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SessionKey(…)")
    }
}

impl Serialize for SessionKey {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // 32 bytes have one form in text, whatever they are.
        serializer.collect_str(&PublicKey(self.0))
    }
}

impl<'de> Deserialize<'de> for SessionKey {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        PublicKey::from_str(&text).map(|key| Self(key.0)).map_err(|_| serde::de::Error::custom("a session's key has 64 hexadecimal digits"))
    }
}
