//! The environment that makes a lab's daemons refuse registries outside the lab. It is no flag or setting, because an older `rcond`
//! would not start with one that it does not know.

use std::{fs, path::Path};

use crate::error::LabError;

/// Loopback, the fabric, the addresses beyond its gateway, and the private and public addresses of sites.
const NETWORKS: &str =
    "localhost,127.0.0.0/8,::1/128,10.99.0.0/16,fd00:99::/64,198.51.100.0/24,2001:db8:100::/64,192.168.0.0/16,203.0.113.0/24";

/// A DNS label has at most 63 bytes (RFC 1035, section 2.3.4), so resolvers reject this name without a query. The error quotes it.
const REFUSING_PROXY: &str = "http://this-registry-is-outside-the-lab-whose-daemons-refuse-such-registries";

/// For this build's `rcond`, which checks each request to a registry against these networks.
pub(crate) const RCOND: [(&str, &str); 1] = [("RCON_LAB_NETWORKS", NETWORKS)];

/// For a Docker Engine or an older `rcond`: all but the lab's networks are behind a proxy that cannot exist.
pub const OTHER_DAEMONS: [(&str, &str); 3] = [("HTTP_PROXY", REFUSING_PROXY), ("HTTPS_PROXY", REFUSING_PROXY), ("NO_PROXY", NETWORKS)];

/// Guards the `rcond` that systemd starts in the system at `root`, whichever release is installed there.
///
/// # Errors
/// When systemd's configuration cannot be written.
pub fn install(root: &Path) -> Result<(), LabError> {
    let directory = root.join("etc/systemd/system.conf.d");
    let variables: Vec<String> = RCOND.iter().chain(&OTHER_DAEMONS).map(|(name, value)| format!("{name}={value}")).collect();
    let text = format!("[Manager]\nDefaultEnvironment={}\n", variables.join(" "));
    let written = fs::create_dir_all(&directory).and_then(|()| fs::write(directory.join("lab.conf"), text));
    written.map_err(|error| LabError::file("write to", &directory, error))
}
