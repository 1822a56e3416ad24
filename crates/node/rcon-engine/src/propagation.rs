//! The propagation that a bind mount gets. Pure.

use std::path::Path;

use rcon_types::mount::{BindMount, Propagation, Recursion};

/// As in Docker, the default is `rslave` for a source that contains the data directory or lies in it. A private copy would keep the root
/// file systems and volumes of other containers mounted after the host has unmounted them.
pub(crate) fn effective(bind: &BindMount, data_dir: &Path) -> Propagation {
    let source = Path::new(&bind.source);
    let overlaps = source.starts_with(data_dir) || data_dir.starts_with(source);
    // A later mount would be writable, which `bind-recursive=readonly` rules out.
    let is_default = bind.propagation == Propagation::default() && bind.recursion != Recursion::ReadOnly;
    if overlaps && is_default { Propagation::RSlave } else { bind.propagation }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bind_above_or_below_the_data_directory_follows_the_host_by_default() {
        let of = |bind: BindMount| effective(&bind, Path::new("/var/lib/rcond"));
        let bind = |source: &str| BindMount { source: source.into(), ..BindMount::default() };
        for source in ["/", "/var/lib/", "/var/lib/rcond", "/var/lib/rcond/volumes"] {
            assert_eq!(of(bind(source)), Propagation::RSlave, "{source}");
        }
        for source in ["/srv", "/var/lib/rcond2", "/var/li"] {
            assert_eq!(of(bind(source)), Propagation::RPrivate, "{source}");
        }
        assert_eq!(of(BindMount { propagation: Propagation::RShared, ..bind("/") }), Propagation::RShared);
        assert_eq!(of(BindMount { recursion: Recursion::ReadOnly, ..bind("/") }), Propagation::RPrivate);
    }
}
