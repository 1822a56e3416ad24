//! Which rows and peers of the overlay bench to measure.
//!
//! `RCON_BENCH_ROWS` and `RCON_BENCH_PEERS` are comma-separated lists of row ids and peer names. By default all rows are measured, each
//! beside its [`DEFAULT_PEERS`]. Peers that are named are measured in all rows that they apply to.

/// The peers that the targets of each measurement refer to. The others are `batch`, `gotatun` and `veth`.
const DEFAULT_PEERS: [(&str, &[&str]); 9] = [
    ("overlay.enc.tcp1", &["vxlan-wireguard-go", "wireguard-go", "nebula", "floor"]),
    ("overlay.enc.tcp4", WITH_VXLAN),
    ("overlay.enc.nic.tcp1", WITH_VXLAN),
    ("overlay.enc.udp64", WITH_VXLAN),
    ("overlay.enc.udp512", WITH_VXLAN),
    ("overlay.enc.rtt", &["vxlan-wireguard-go", "vxlan-boringtun", "boringtun"]),
    ("overlay.enc.rtt.load", &["vxlan-wireguard-go", "boringtun"]),
    ("overlay.enc.rr", &["vxlan-wireguard-go", "vxlan-boringtun", "boringtun"]),
    ("overlay.plain.tcp1", &["docker", "kernel-vxlan"]),
];
const WITH_VXLAN: &[&str] = &["vxlan-wireguard-go", "vxlan-boringtun", "vxlan-gotatun"];

/// The rows and peers to measure.
#[derive(Debug, Default)]
pub struct Selection {
    rows: Option<Vec<String>>,
    peers: Option<Vec<String>>,
}

impl Selection {
    /// What the environment selects.
    pub fn from_environment() -> Self {
        let list = |name| std::env::var(name).ok().map(|text| text.split(',').map(str::to_owned).collect());
        Self { rows: list("RCON_BENCH_ROWS"), peers: list("RCON_BENCH_PEERS") }
    }

    /// Whether any of these rows is selected, by its id or by the part of that before a dot.
    pub fn has_any_row(&self, ids: &[&str]) -> bool {
        let matches = |id: &str, wanted: &str| id.strip_prefix(wanted).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
        self.rows.as_ref().is_none_or(|rows| rows.iter().any(|wanted| ids.iter().any(|id| matches(id, wanted))))
    }

    /// Whether this peer is selected for any measurement.
    pub fn has_peer(&self, name: &str) -> bool {
        DEFAULT_PEERS.iter().any(|(id, _)| self.compares(id, name))
    }

    /// Whether this peer is selected for the measurement `id`.
    pub fn compares(&self, id: &str, name: &str) -> bool {
        match &self.peers {
            Some(peers) => peers.iter().any(|peer| peer == name),
            None => DEFAULT_PEERS.iter().any(|(row, peers)| *row == id && peers.contains(&name)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_is_selected_by_its_id_or_by_whole_parts_of_it() {
        let selection = Selection { rows: Some(vec!["overlay.enc.rtt".into(), "overlay.enc.udp".into()]), peers: Some(vec![]) };
        assert!(selection.has_any_row(&["overlay.enc.rr", "overlay.enc.rtt.load.p50"]));
        assert!(!selection.has_any_row(&["overlay.enc.udp64"]) && !selection.has_peer("floor"));
        assert!(Selection::default().has_any_row(&["overlay.enc.rr"]) && Selection::default().has_peer("floor"));
    }

    #[test]
    fn a_peer_is_in_its_default_rows_unless_it_is_named() {
        let (default, named) = (Selection::default(), Selection { rows: None, peers: Some(vec!["nebula".into(), "batch".into()]) });
        assert!(default.compares("overlay.enc.tcp1", "nebula") && !default.compares("overlay.enc.rr", "nebula"));
        assert!(named.compares("overlay.enc.rr", "nebula") && !named.compares("overlay.enc.tcp1", "floor"));
        assert!(named.has_peer("batch") && !default.has_peer("batch"));
    }
}
