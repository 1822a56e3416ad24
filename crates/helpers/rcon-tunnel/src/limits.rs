//! Every constant that bounds or paces the datapath.

use std::{ops::RangeInclusive, time::Duration};

pub(crate) use rcon_udp::{MAX_RUNS, MAX_UDP_PAYLOAD, MAX_UDP_SEGMENTS, RECEIVE_SLOT, RECEIVE_SLOTS};

/// How often the timers of all peers are looked at. WireGuard's own are whole seconds.
pub(crate) const TICK: Duration = Duration::from_millis(100);

/// How long a thread may sleep in the kernel before it looks whether it must end.
pub(crate) const STOP_CHECK: Duration = Duration::from_millis(100);

/// Age at which the side that initiated a session replaces it (REKEY_AFTER_TIME, WireGuard paper §6.1), traffic or not, so that
/// a session is there when traffic comes.
pub(crate) const REKEY_INITIATOR: Duration = Duration::from_secs(120);

/// The other side's turn, should the first not have done so.
pub(crate) const REKEY_RESPONDER: Duration = Duration::from_secs(140);

/// When a handshake message that has had no effect is sent once more, and how often: until the protocol has made the next.
pub(crate) const HANDSHAKE_AGAIN: Duration = Duration::from_millis(400);
pub(crate) const HANDSHAKE_REPEATS: u32 = 12;

/// Age at which a session ends, whatever comes (REJECT_AFTER_TIME, the same section).
pub(crate) const SESSION_LIFE: Duration = Duration::from_secs(180);

/// How long messages of an earlier session may still be on their way when keys have changed.
pub(crate) const STRAGGLERS: Duration = Duration::from_secs(10);

/// Seconds between signs of life to each peer, so that no address translation on the way forgets where it is (WireGuard recommends 25).
pub(crate) const KEEPALIVE_S: u16 = 25;

/// Handshake messages a second above which strangers must prove their address by a cookie; each peer adds to it.
pub(crate) const HANDSHAKES_PER_SECOND: u64 = 100;

/// Lanes of peers: a power of two, at most 256. Each costs a socket, and a queue for each thread on the TAPs that its peers are behind.
pub(crate) const PEER_LANES: u32 = 8;

/// Stations of all networks that have their lanes on the TAPs; frames for more wait in the common one.
pub(crate) const STEERED_STATIONS: u32 = 1 << 16;

/// The range of the limit on a lane's bytes in flight: from two large frames to 1.5 ms at 20 Gbit/s. With the reserve for peers that are down, which
/// has the same maximum, and the multicast of all threads, it stays below the send buffer, so that no send blocks.
pub(crate) const IN_FLIGHT_BYTES: RangeInclusive<usize> = 128 << 10..=4 << 20;
/// Bytes that the kernel holds for a neighbour that does not answer: a little more than the default of `unres_qlen_bytes` (arp(7)).
pub(crate) const UNRESOLVED_PEER_BYTES: usize = 256 << 10;
/// Bytes of broadcast and multicast that a thread still sends to a lane that is full.
pub(crate) const MULTICAST_BURST_BYTES: usize = 640 << 10;
/// How often a thread looks whether a full lane has room again.
pub(crate) const FULL_LANE_POLL: Duration = Duration::from_millis(1);

/// Bytes of a send buffer that a thread takes before it asks how many are in flight.
pub(crate) const SENT_BETWEEN_LOOKS: usize = 64 << 10;
/// What a datagram takes of it beyond its bytes, at about the most.
pub(crate) const DATAGRAM_OVERHEAD: usize = 1 << 10;

/// Bytes of sealed messages that are gathered before they are sent: one 64 KiB frame in segments, with room for a second start.
pub(crate) const SEND_BUFFER: usize = 160 << 10;

/// Bytes for one frame from a TAP: virtio header, Ethernet with tags, 64 KiB.
pub(crate) const FRAME_BUFFER: usize = 10 + 22 + (64 << 10);

/// Receives of one system call while the kernel merges: fewer, so that a batch stays in the cache.
pub(crate) const RECEIVE_SLOTS_MERGED: usize = 4;
/// What counts as large: bytes in each receive, on average.
pub(crate) const MERGED_RECEIVE: usize = 16 << 10;

/// Frames taken from one queue of a TAP before the next one has its turn.
pub(crate) const FRAMES_PER_TURN: usize = 64;
/// Bytes taken from one queue, likewise.
pub(crate) const BYTES_PER_TURN: usize = 512 << 10;
/// Bytes of bulk data after which a thread looks for new frames, which may be those of a sparse flow: one full frame of TCP.
pub(crate) const BULK_BYTES_PER_TURN: usize = 48 << 10;
/// Bytes from which a frame counts as bulk data: more than one packet at the usual MTU.
pub(crate) const LARGE_FRAME: usize = 2 << 10;

/// Bytes of a thread's backlog for one lane: the most that a TCP sender has in flight by default (`tcp_wmem`). Only what is used becomes resident.
pub(crate) const BACKLOG_BYTES: usize = 4 << 20;
/// Frames of a backlog.
pub(crate) const BACKLOG_FRAMES: usize = 4096;
/// Most time that counts for frames in a backlog between two readings of the clock.
pub(crate) const LONGEST_CLOCK_STEP: Duration = Duration::from_millis(10);

/// The time slice of the datapath's threads: about what one turn takes.
pub(crate) const TIME_SLICE: Duration = Duration::from_micros(300);
/// How much lower the nice value of a receiving thread is: three times the weight of a sending one.
pub(crate) const RECEIVER_NICE_STEPS: i32 = 5;

/// Most threads that send.
pub(crate) const MAX_SENDERS: usize = 8;
/// Most threads that receive; each may come to use 4 MiB.
pub(crate) const MAX_RECEIVERS: usize = 4;

/// A peer that sends nothing for so long while something is sent to it may not get that at all.
pub(crate) const ANSWER: Duration = Duration::from_millis(500);

/// How long a smaller path MTU is believed (RFC 1191 §6.3 recommends ten minutes).
pub(crate) const PATH_MTU_LIFE: Duration = Duration::from_secs(600);

/// Control connections at the same time.
pub(crate) const MAX_CONNECTIONS: usize = 16;

/// How long the rest of a control message may take.
pub(crate) const MESSAGE_DEADLINE: Duration = Duration::from_secs(10);

/// Most bytes of a private key's file.
pub(crate) const MAX_KEY_FILE: u64 = 4096;

/// The state file is rewritten when one in this many of its stations has changed.
pub(crate) const STATIONS_PER_CHANGE: usize = 32;
