//! What this host says of itself.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
};

use rcon_proto::{
    convert, format,
    v1::{NodeDescription, Resources},
};
use rcon_types::Mtu;

/// The part of a description that the host's kernel gives.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Facts {
    /// Host name.
    pub hostname: String,
    /// Machine, e.g. `x86_64`.
    pub architecture: String,
    /// Kernel release.
    pub kernel: String,
    /// What the distribution calls itself (os-release(5)); empty where it says nothing.
    pub operating_system: String,
    /// Processors that this process may use.
    pub processors: u32,
    /// All of the host's memory.
    pub memory_bytes: u64,
}

impl Facts {
    /// Asks the kernel.
    ///
    /// # Errors
    /// When `uname` fails.
    pub fn read() -> std::io::Result<Self> {
        let names = nix::sys::utsname::uname()?;
        let text = |value: &std::ffi::OsStr| value.to_string_lossy().into_owned();
        let memory = nix::sys::sysinfo::sysinfo()?.ram_total();
        Ok(Self {
            hostname: text(names.nodename()),
            architecture: text(names.machine()),
            kernel: text(names.release()),
            operating_system: std::fs::read_to_string("/etc/os-release").map(|file| pretty_name(&file)).unwrap_or_default(),
            processors: std::thread::available_parallelism().map_or(1, |count| u32::try_from(count.get()).unwrap_or(u32::MAX)),
            memory_bytes: memory,
        })
    }

    /// The description of a node that is reached for control at `control`, for packets at `data`.
    #[must_use]
    pub fn describe(&self, control: SocketAddr, data: IpAddr, underlay: Mtu, wireguard_public_key: [u8; 32]) -> NodeDescription {
        NodeDescription {
            hostname: self.hostname.clone(),
            architecture: self.architecture.clone(),
            kernel: self.kernel.clone(),
            feature_level: format::CURRENT,
            data_address: convert::ip_bytes(data),
            underlay_mtu: underlay.0,
            wireguard_public_key: wireguard_public_key.to_vec().into(),
            control_address: control.to_string(),
            resources: Some(Resources {
                nano_cpus: u64::from(self.processors) * 1_000_000_000,
                memory_bytes: self.memory_bytes,
                generic: BTreeMap::new(),
                devices: Vec::new(),
            }),
            // Whoever has a certificate adds it.
            ..NodeDescription::default()
        }
    }
}

/// What the operator says of this host in the daemon's settings, for the scheduler.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Attributes {
    /// `engine.labels.KEY` in placement constraints.
    pub labels: BTreeMap<String, String>,
    /// How many of each named resource tasks can reserve.
    pub generic_resources: BTreeMap<String, u64>,
    /// Where the CDI devices are defined that tasks can reserve.
    pub cdi_dirs: rcon_engine::CdiDirs,
}

/// The distribution's name and version, out of its file.
fn pretty_name(os_release: &str) -> String {
    let name = os_release.lines().find_map(|line| line.strip_prefix("PRETTY_NAME="));
    name.unwrap_or_default().trim_matches(['"', '\'']).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_distribution_is_called_as_it_calls_itself() {
        assert_eq!(pretty_name("NAME=x\nPRETTY_NAME=\"Debian GNU/Linux 12 (bookworm)\"\nID=debian\n"), "Debian GNU/Linux 12 (bookworm)");
        assert_eq!(pretty_name(""), "");
    }
}
