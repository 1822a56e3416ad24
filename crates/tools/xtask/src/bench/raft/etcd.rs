//! Three members of etcd on the managers' hosts, with its default settings and TLS between all.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::Duration;

use anyhow::Context;
use rcon_lab::{Binaries, wait};

use crate::bench::site::Site;

const HOSTS: [&str; 3] = ["h1", "h2", "h3"];
const CLIENT_PORT: u16 = 2379;
const PEER_PORT: u16 = 2380;
const ELECTED: Duration = Duration::from_secs(30);

/// The members. They end with the lab at the latest.
pub struct Etcd {
    members: Vec<Child>,
    /// HOST:PORT where the leader serves clients.
    pub leader: String,
}

/// Returns when one of them leads. Each shows its host's certificate to clients, and asks them for one of the same cluster.
pub fn start(site: &Site) -> anyhow::Result<Etcd> {
    // `./dev bench` unpacks the package of Debian unstable, or else that of this release unless it is installed.
    let binaries = Binaries::find()?;
    let unpacked = ["etcd-unstable", "etcd"].map(|name| binaries.directory().with_file_name(name).join("usr/bin/etcd"));
    let program = unpacked.iter().find(|file| file.is_file()).and_then(|file| file.to_str()).unwrap_or("etcd");
    let version = Command::new(program).arg("--version").output().context("could not start etcd")?;
    eprintln!("peer etcd: {}", String::from_utf8_lossy(&version.stdout).lines().next().unwrap_or_default());
    let hosts = HOSTS.iter().map(|host| site.host(host)).collect::<anyhow::Result<Vec<_>>>()?;
    let cluster: Vec<String> = hosts.iter().map(|host| format!("{}=https://{}:{PEER_PORT}", host.name, host.address)).collect();
    let mut etcd = Etcd { members: Vec::new(), leader: String::new() };
    let mut logs: Vec<(PathBuf, String)> = Vec::new();
    for host in &hosts {
        let (directory, identity) = (site.lab.directory().join(format!("etcd-{}", host.name)), host.data_dir.join("identity"));
        let [clients, peers] = [CLIENT_PORT, PEER_PORT].map(|port| format!("https://{}:{port}", host.address));
        let mut command = site.lab.command(&host.name, program)?;
        command.args(["--name", &host.name, "--initial-cluster", &cluster.join(",")]).arg("--data-dir").arg(&directory);
        command.args(["--listen-client-urls", &clients, "--advertise-client-urls", &clients, "--client-cert-auth"]);
        command.args(["--listen-peer-urls", &peers, "--initial-advertise-peer-urls", &peers, "--peer-auto-tls"]);
        // The gateway would connect with a certificate that has no host name.
        command.arg("--enable-grpc-gateway=false");
        for (flag, file) in [("--cert-file", "node.crt"), ("--key-file", "node.key"), ("--trusted-ca-file", "roots.crt")] {
            command.arg(flag).arg(identity.join(file));
        }
        let log = directory.with_extension("log");
        etcd.members.push(command.stderr(File::create(&log)?).spawn()?);
        logs.push((log, format!("{}:{CLIENT_PORT}", host.address)));
    }
    etcd.leader = wait::until("etcd has a leader that serves clients", ELECTED, || {
        let leads =
            |log: &PathBuf| fs::read_to_string(log).is_ok_and(|text| text.contains("became leader") && text.contains("serving client"));
        Ok(logs.iter().find(|(log, _)| leads(log)).map(|(_, address)| address.clone()))
    })?;
    Ok(etcd)
}

impl Drop for Etcd {
    fn drop(&mut self) {
        for member in &mut self.members {
            // It may have ended by itself.
            let _ = member.kill();
            let _ = member.wait();
        }
    }
}
