//! The peer nebula: every public host is a lighthouse and a relay. Its other settings are those of its example configuration.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use rcon_lab::{Binaries, wait};
use serde_json::{Map, Value, json};

use super::pair::{self, Pair};
use crate::bench::path::Endpoint;
use crate::bench::site::Site;

const PORT: u16 = 4242;
/// Without this rule, our nodes find a direct path to each other through nebula's interface.
const KEEP_OURS_OUT: &str =
    "table ip bench { chain input { type filter hook input priority 0; iifname \"nebula1\" udp dport 2377 drop; }; }";
/// A started nebula, until it has a tunnel to a lighthouse.
const READY: Duration = Duration::from_secs(30);

/// Its programs.
pub struct Nebula {
    directory: PathBuf,
}

impl Nebula {
    /// The one that `./dev bench` has unpacked beside the programs, or else the installed one. Prints its version.
    pub fn find() -> anyhow::Result<Self> {
        let places = [Binaries::find()?.directory().with_file_name("nebula").join("usr/bin"), "/usr/bin".into()];
        let directory = places.into_iter().find(|place| place.join("nebula").is_file()).context("it is not installed")?;
        let version = Command::new(directory.join("nebula")).arg("-version").output().context("could not start nebula")?;
        eprintln!("peer nebula: {}", String::from_utf8_lossy(&version.stdout).trim());
        Ok(Self { directory })
    }

    /// Starts it on all hosts, and waits until the two behind NAT have a tunnel to every relay. The processes end with their hosts.
    pub fn start<'a>(&self, site: &'a Site) -> anyhow::Result<Pair<'a>> {
        let (public, private) = pair::hosts(site)?;
        for host in private {
            site.lab.run(host, &["nft", KEEP_OURS_OUT])?.success()?;
        }
        self.launch(site, public, &private)?;
        Ok(Pair::new(site, private.map(endpoint)))
    }

    /// Starts it on two hosts that reach each other directly. The first is the lighthouse.
    pub fn start_direct(&self, site: &Site, hosts: [&'static str; 2]) -> anyhow::Result<[Endpoint; 2]> {
        self.launch(site, &hosts[..1], &hosts[1..])?;
        Ok(hosts.map(endpoint))
    }

    fn launch(&self, site: &Site, public: &[&'static str], private: &[&'static str]) -> anyhow::Result<()> {
        let files = site.lab.directory().join("nebula");
        fs::create_dir(&files)?;
        self.certify(&files, &["ca", "-name", "bench"])?;
        let mut lighthouses = Map::new();
        for host in public {
            lighthouses.insert(address(host), json!([format!("{}:{PORT}", site.host(host)?.address)]));
        }
        for host in public.iter().chain(private) {
            self.certify(&files, &["sign", "-name", host, "-ip", &format!("{}/24", address(host))])?;
            let file = files.join(format!("{host}.yml"));
            fs::write(&file, configuration(&files, host, &lighthouses).to_string())?;
            let log = File::create(files.join(format!("{host}.log")))?;
            let mut daemon = site.lab.command(host, self.directory.join("nebula").to_str().context("its path is not text")?)?;
            daemon.arg("-config").arg(file).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?;
        }
        for host in private {
            for lighthouse in lighthouses.keys() {
                wait::until(&format!("nebula on {host} reaches {lighthouse}"), READY, || {
                    let line = ["ping", "-I", "nebula1", "-c", "1", "-W", "1", lighthouse];
                    Ok(site.lab.run(host, &line)?.status.success().then_some(()))
                })?;
            }
        }
        Ok(())
    }

    fn certify(&self, files: &Path, arguments: &[&str]) -> anyhow::Result<()> {
        let output = Command::new(self.directory.join("nebula-cert")).args(arguments).current_dir(files).output();
        let output = output.context("could not start nebula-cert")?;
        ensure!(output.status.success(), "nebula-cert: {}", String::from_utf8_lossy(&output.stderr).trim());
        Ok(())
    }
}

fn endpoint(host: &'static str) -> Endpoint {
    Endpoint { host, namespace: "/proc/1/ns/net".to_owned(), address: address(host) }
}

/// A host's address inside nebula.
fn address(host: &str) -> String {
    format!("172.30.0.{}", host.trim_start_matches('h'))
}

/// JSON, which is YAML. `lighthouses` has the public address for each one's inner address.
fn configuration(files: &Path, host: &str, lighthouses: &Map<String, Value>) -> Value {
    let is_public = lighthouses.contains_key(&address(host));
    let used = if is_public { Map::new() } else { lighthouses.clone() };
    let addresses: Vec<&String> = used.keys().collect();
    let everything = json!([{"port": "any", "proto": "any", "host": "any"}]);
    json!({
        "pki": {"ca": files.join("ca.crt"), "cert": files.join(format!("{host}.crt")), "key": files.join(format!("{host}.key"))},
        "static_host_map": used,
        "lighthouse": {"am_lighthouse": is_public, "hosts": addresses},
        "listen": {"host": "0.0.0.0", "port": PORT},
        "punchy": {"punch": true},
        "relay": {"am_relay": is_public, "use_relays": !is_public, "relays": addresses},
        "tun": {"dev": "nebula1", "mtu": 1300},
        "firewall": {"inbound": everything, "outbound": everything},
    })
}
