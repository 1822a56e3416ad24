//! The CDI devices that this node reports to the managers.

use rcon_engine::CdiDirs;
use rcon_proto::{devices::MAX_NODE_DEVICE_NAMES, v1};
use rcon_types::{Failure, FailureKind, device::CdiDevice};
use tracing::warn;

/// The devices that the specifications define now.
pub(super) async fn reported(dirs: &CdiDirs) -> Result<Vec<v1::CdiDevice>, Failure> {
    let dirs = dirs.clone();
    let offered = rcon_spawn::blocking(move || dirs.read().offered()).await;
    let offered = offered.map_err(|error| Failure::from_error(FailureKind::Internal, &error))?;
    let count = offered.len();
    let reported = within_limit(offered);
    if reported.len() < count {
        warn!(count, reported = reported.len(), "this host has too many CDI device names; services cannot use them all");
    }
    Ok(reported)
}

/// Keeps the devices that count by themselves before second names and groups, which refer to them.
fn within_limit(mut offered: Vec<CdiDevice>) -> Vec<v1::CdiDevice> {
    offered.sort_by_key(|device| !device.parts.is_empty());
    let mut names = 0;
    let fitting = offered.into_iter().take_while(|device| {
        names += 1 + device.parts.len();
        names <= MAX_NODE_DEVICE_NAMES
    });
    fitting.map(Into::into).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_that_is_too_long_loses_its_groups_first() {
        let names: Vec<String> = (0..MAX_NODE_DEVICE_NAMES - 1).map(|number| format!("a/b={number}")).collect();
        let group = CdiDevice { name: "a/b=all".to_owned(), parts: names.clone() };
        let singles = names.iter().map(|name| CdiDevice { name: name.clone(), parts: Vec::new() });
        let reported = within_limit([group].into_iter().chain(singles).collect());
        assert_eq!(reported.into_iter().map(|device| device.name).collect::<Vec<_>>(), names);
    }
}
