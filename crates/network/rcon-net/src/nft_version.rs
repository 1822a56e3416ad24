//! The oldest `nft` that loads our rules, and the remedy for an older one. The version is read only after `nft` has refused something.

use std::process::{Command, Stdio};

/// Debian 12's, the oldest that is tested. 1.0.2 refuses raw payloads in concatenations, and 0.9.8 also the maps of published ports.
const OLDEST: [u32; 3] = [1, 0, 6];

/// What to do about the installed `nft`; `None` if it is new enough, missing, or does not tell its version.
pub(crate) fn remedy() -> Option<String> {
    let output = Command::new("nft").arg("--version").stdin(Stdio::null()).output().ok()?;
    remedy_for(&String::from_utf8_lossy(&output.stdout))
}

/// `banner` is the output of `nft --version`, such as `nftables v1.0.2 (Lester Gooch)`.
fn remedy_for(banner: &str) -> Option<String> {
    let version = banner.strip_prefix("nftables v")?.split_whitespace().next()?;
    let numbers: Vec<u32> = version.split('.').map(str::parse).collect::<Result<_, _>>().ok()?;
    (numbers[..] < OLDEST[..])
        .then(|| format!("`nft` {version} is too old: upgrade the package `nftables` to {} or newer, and restart rcond", oldest()))
}

fn oldest() -> String {
    OLDEST.map(|number| number.to_string()).join(".")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_version_that_is_too_old_is_named() {
        for old in ["0.9.8", "1.0.2", "1.0.5"] {
            let remedy = remedy_for(&format!("nftables v{old} (Lester Gooch)\n")).unwrap();
            assert!(remedy.contains(old) && remedy.contains("1.0.6 or newer"), "{remedy}");
        }
        for banner in ["nftables v1.0.6 (Lester Gooch #5)", "nftables v1.0.6.1", "nftables v1.0.10", "nftables v1.1.3", "nftables vX", ""] {
            assert_eq!(remedy_for(banner), None, "{banner}");
        }
    }

    #[test]
    fn the_package_and_the_manual_name_the_same_version() {
        assert!(include_str!("../../../../deploy/debian/control").contains(&format!("nftables (>= {})", oldest())));
        assert!(include_str!("../../../../docs/installation.md").contains(&format!("`nft` {} or newer", oldest())));
    }
}
