//! The peer: keepalived with its default timers and equal priorities, on the hosts of the cluster.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use anyhow::{Context, ensure};
use rcon_lab::Binaries;
use rcon_lab::network::INTERFACE;

use super::{HOSTS, hosts_with};
use crate::bench::services::seconds_until;
use crate::bench::site::Site;

/// The address that it moves.
pub const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 101);

/// One daemon on each host. They end with their hosts at the latest.
pub struct Keepalived(Vec<(&'static str, Child)>);

/// Finds the program, unpacked by `./dev` or installed, and prints its version or a `SKIPPED` line.
pub fn find_or_skip() -> anyhow::Result<Option<PathBuf>> {
    let trees = [Binaries::find()?.directory().with_file_name("keepalived"), PathBuf::from("/")];
    let Some(program) = trees.into_iter().map(|tree| tree.join("usr/sbin/keepalived")).find(|path| path.is_file()) else {
        eprintln!("SKIPPED: there is no keepalived; `./dev bench` fetches Debian's package");
        return Ok(None);
    };
    let output = Command::new(&program).arg("--version").output()?;
    let text = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "`{}` does not run: {text}", program.display());
    eprintln!("peer keepalived: {}", text.lines().next().unwrap_or_default());
    Ok(Some(program))
}

impl Keepalived {
    /// Starts it on `master`, and on the other hosts once that has the address.
    pub fn start(site: &Site, program: &Path, master: &str) -> anyhow::Result<Self> {
        let program = program.to_str().context("its path is not text")?;
        let file = site.lab.directory().join("keepalived.conf");
        let instance = format!("interface {INTERFACE}\nvirtual_router_id 51\nvirtual_ipaddress {{\n{ADDRESS}\n}}");
        std::fs::write(&file, format!("vrrp_instance plug {{\n{instance}\n}}\n"))?;
        let mut hosts = HOSTS;
        hosts.sort_by_key(|host| *host != master);
        let mut daemons = Vec::new();
        for host in hosts {
            let mut command = site.lab.command(host, program)?;
            command.args(["--dont-fork", "--no-syslog", "--vrrp", "--use-file"]).arg(&file);
            daemons.push((host, command.stdin(Stdio::null()).stdout(Stdio::null()).spawn()?));
            seconds_until("keepalived has its address", Instant::now(), || Ok(hosts_with(site, ADDRESS)? == [master]))?;
        }
        Ok(Self(daemons))
    }

    /// Stops it on the hosts that are still on, where it removes its address.
    pub fn stop(self, site: &Site, lost: &str) -> anyhow::Result<()> {
        for (host, mut daemon) in self.0 {
            if host != lost {
                site.lab.run(host, &["sh", "-c", "kill $(cat /run/keepalived.pid)"])?.success()?;
            }
            daemon.wait()?;
        }
        Ok(())
    }
}
