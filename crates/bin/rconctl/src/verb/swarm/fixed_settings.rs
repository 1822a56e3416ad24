//! Flags of Docker's `swarm init`, `update` and `ca` for settings that rcon does not have. The value that rcon uses anyway is accepted.

use rcon_rules::when;

/// `--dispatcher-heartbeat`
pub fn heartbeat(text: &str) -> Result<(), String> {
    let reason = "nodes send a heartbeat every second and are down after three missed ones; \
                  `rconctl service update --reschedule-after` sets how long a service waits for such a node";
    accept_if(when::duration_ms(text) == Some(1_000), reason)
}

/// `--max-snapshots`
pub fn max_snapshots(text: &str) -> Result<(), String> {
    accept_if(text == "0", "managers keep only their latest Raft snapshot; `rconctl swarm backup` writes a copy of the state")
}

/// `--snapshot-interval`
pub fn snapshot_interval(text: &str) -> Result<(), String> {
    accept_if(text == "20000", "managers take a Raft snapshot every 20000 entries")
}

/// `--external-ca`
pub fn external_ca(_: &str) -> Result<(), String> {
    let reason = "managers sign the nodes' certificates themselves; `rconctl swarm ca --rotate --ca-cert FILE --ca-key FILE` gives them your own root CA";
    accept_if(false, reason)
}

fn accept_if(is_in_force: bool, reason: &str) -> Result<(), String> {
    if is_in_force { Ok(()) } else { Err(format!("not supported: {reason}")) }
}
