//! The cluster's default for the encryption of new overlays, and the MTU that encryption leaves. Pure.

use rcon_proto::v1;
use rcon_state::{State, migrate};

use crate::assignments::Underlay;

/// Encrypts a new overlay, unless it or the cluster declines that. Returns a warning if that lowers its MTU.
pub fn apply_default(state: &State, spec: &mut v1::NetworkSpec) -> Option<String> {
    if !migrate::encrypts_overlays(state) || spec.chooses_encryption() {
        return None;
    }
    spec.set_encrypted(true);
    let (asked, lowered) = (spec.mtu, lowered_mtu(state, spec)?);
    spec.mtu = lowered;
    Some(format!("network `{}` is encrypted by default, so its MTU is {lowered} instead of {asked}", spec.name))
}

/// The largest MTU that works with encryption, if the network's fixed one is larger.
pub fn lowered_mtu(state: &State, spec: &v1::NetworkSpec) -> Option<u32> {
    let largest = Underlay::of(state).mtu_of(&v1::NetworkSpec { encrypted: true, ..Default::default() }).0;
    (spec.mtu > largest).then_some(largest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::Fixture;

    #[test]
    fn the_default_lowers_an_mtu_that_leaves_no_room_for_it() {
        let fixture = Fixture::new();
        for (mtu, expected) in [(1450, 1370), (1300, 1300), (0, 0)] {
            let mut spec = v1::NetworkSpec { mtu, ..Default::default() };
            let warning = apply_default(&fixture.state, &mut spec);
            assert_eq!((spec.encrypted, spec.mtu, warning.is_some()), (true, expected, expected != mtu));
        }
    }

    #[test]
    fn only_the_option_or_a_setting_of_the_current_format_declines_the_default() {
        let is_encrypted = |feature_level, encrypt_overlays, option: Option<bool>| {
            let mut snapshot = Fixture::new().state.snapshot();
            snapshot.cluster = snapshot.cluster.map(|cluster| v1::Cluster { feature_level, encrypt_overlays, ..cluster });
            let mut spec = v1::NetworkSpec::default();
            option.into_iter().for_each(|encrypted| spec.set_encrypted(encrypted));
            apply_default(&State::from_snapshot(snapshot).unwrap(), &mut spec);
            spec.encrypted
        };
        assert!(is_encrypted(8, true, None) && is_encrypted(7, false, None) && is_encrypted(8, false, Some(true)));
        assert!(!is_encrypted(8, false, None) && !is_encrypted(8, true, Some(false)) && !is_encrypted(7, false, Some(false)));
    }
}
