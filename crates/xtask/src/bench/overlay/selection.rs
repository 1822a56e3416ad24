//! Which rows and peers of the overlay bench to measure. All of them take a quarter of an hour.
//!
//! `RCON_BENCH_ROWS` and `RCON_BENCH_PEERS` are comma-separated lists of row ids and peer names. An unset variable selects everything.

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

    /// Whether this peer is selected.
    pub fn has_peer(&self, name: &str) -> bool {
        self.peers.as_ref().is_none_or(|peers| peers.iter().any(|peer| peer == name))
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
}
