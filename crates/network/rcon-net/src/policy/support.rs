//! Which allow lists this host's kernel can enforce.

use std::{
    io,
    process::{Command, Stdio},
};

use rcon_netplan::policy::base;
use rcon_types::Failure;

use crate::{
    capability::{in_new_namespace, load, refused},
    firewall::shortened,
    handle::Handle,
    sysctl,
};

/// The settings of `br_netfilter`, which exist only while it is loaded.
const BRIDGE_SYSCTLS: [&str; 3] =
    ["net/bridge/bridge-nf-call-iptables", "net/bridge/bridge-nf-call-ip6tables", "net/bridge/bridge-nf-call-arptables"];

/// For each list, why this host cannot enforce it, with a remedy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PolicySupport {
    /// `allow_from`, and networks with `policy=deny`.
    pub allow_from: Result<(), Failure>,
    /// `allow_to`.
    pub allow_to: Result<(), Failure>,
}

/// Probes the kernel, which blocks for some ten milliseconds.
#[must_use]
pub fn policy_support() -> PolicySupport {
    let lacks = |what: &str, error: io::Error| refused(what, &error).hint("install the kernel's modules, and restart rcond");
    let rules = in_new_namespace(|| load(&base::script().text)).map_err(|error| lacks("nftables for network policy", error));
    let module = if has_br_netfilter() { Ok(()) } else { can_load_br_netfilter() };
    PolicySupport { allow_from: rules.clone().and(module.map_err(|error| lacks("br_netfilter", error))), allow_to: rules }
}

/// Loads the module if it is missing. That turns filtering on for all bridges, such as libvirt's, which is undone in these namespaces.
pub(super) fn load_br_netfilter(namespaces: [&Handle; 2]) -> io::Result<()> {
    if has_br_netfilter() {
        return Ok(());
    }
    modprobe(&[])?;
    namespaces.iter().try_for_each(|namespace| namespace.run(|| BRIDGE_SYSCTLS.iter().try_for_each(|key| sysctl::write(key, "0"))))
}

fn has_br_netfilter() -> bool {
    sysctl::read(BRIDGE_SYSCTLS[0]).is_some()
}

/// A dry run also succeeds for a module that is disabled.
fn can_load_br_netfilter() -> io::Result<()> {
    if sysctl::read("kernel/modules_disabled").as_deref() == Some("1") {
        return Err(io::Error::other("kernel.modules_disabled is set"));
    }
    let is_replaced = modprobe(&["--dry-run", "--verbose"])?.lines().any(|line| line.starts_with("install "));
    if is_replaced { Err(io::Error::other("an `install` line in modprobe.d replaces it")) } else { Ok(()) }
}

fn modprobe(options: &[&str]) -> io::Result<String> {
    let output = Command::new("modprobe").args(options).arg("br_netfilter").stdin(Stdio::null()).output();
    let output = output.map_err(|error| io::Error::other(format!("could not run `modprobe`: {error}")))?;
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    } else {
        Err(io::Error::other(shortened(&output.stderr)))
    }
}
