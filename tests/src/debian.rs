//! Hosts of a lab that systemd boots, each from a Debian of its own: where packages and units are tried as they are on a machine.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::ensure;
use rcon_lab::{Binaries, Daemon, HostOptions, Lab, LabName, LabOptions, debian, registry_guard};

use crate::condition::eventually_within;

/// A package is installed in some seconds, and services are stopped in some more.
const COMMAND_DEADLINE: Duration = Duration::from_secs(120);

/// systemd-nspawn takes control groups for its own affair, which on a machine they are not.
const WRITABLE_CGROUPS: &str =
    r#"awk '$5 ~ "^/sys/fs/cgroup" {print $5}' /proc/self/mountinfo | while read -r point; do mount -o remount,bind,rw "$point"; done"#;

/// Tells the labs of one test program apart.
static LABS: AtomicU32 = AtomicU32::new(0);

/// Hosts with nothing of rcon on them; gone when dropped.
#[derive(Debug)]
pub struct Debian {
    /// What they are in.
    pub lab: Lab,
    /// What they run in, each; ended with the lab.
    running: Vec<Child>,
}

impl Debian {
    /// That many of them; nothing where this machine cannot, which it says.
    pub fn boot(count: usize) -> Option<Self> {
        Self::boot_with(count, Vec::new())
    }

    /// The same, followed by virtual machines that boot a Debian of their own.
    pub fn boot_with(count: usize, machines: Vec<HostOptions>) -> Option<Self> {
        let tree = match Binaries::find().and_then(|binaries| debian::tree(&binaries)) {
            Ok(tree) if Path::new("/usr/bin/systemd-nspawn").exists() => tree,
            outcome => {
                let reason = outcome.err().map_or("`systemd-nspawn` is not installed".into(), |error| error.to_string());
                eprintln!("SKIPPED: there is no Debian to boot: {reason}; `./dev test --only package` installs what is missing");
                return None;
            }
        };
        let name = LabName::new(&format!("debian-{}-{}", std::process::id(), LABS.fetch_add(1, Ordering::Relaxed))).unwrap();
        let hosts = [vec![HostOptions { daemon: Daemon::Nothing, ..HostOptions::default() }; count], machines].concat();
        let all = hosts.len();
        let mut debian =
            Self { running: Vec::new(), lab: Lab::up(&LabOptions { hosts, temporary: true, ..LabOptions::new(name, 0) }).unwrap() };
        for number in 1..=count {
            debian.start(&format!("h{number}"), &tree);
        }
        for number in 1..=all {
            let host = format!("h{number}");
            eventually_within(COMMAND_DEADLINE, &format!("{host} has booted"), || {
                let state = debian.run(&host, "systemctl is-system-running || true")?;
                ensure!(state == "running" || state == "degraded", "{state}");
                Ok(())
            });
            debian.run(&host, WRITABLE_CGROUPS).unwrap();
        }
        Some(debian)
    }

    /// A directory that host and machine both see, by different paths: this is the machine's, the host's is `/shared`.
    pub fn shared(&self, host: &str) -> PathBuf {
        self.lab.directory().join(format!("{host}-shared"))
    }

    /// The system of a host lies over the one tree that all have.
    fn start(&mut self, host: &str, tree: &Path) {
        let place = self.lab.directory().join(format!("{host}-system"));
        for part in ["changes/etc", "work", "root", "data"] {
            fs::create_dir_all(place.join(part)).unwrap();
        }
        fs::write(place.join("changes/etc/hostname"), format!("{host}\n")).unwrap();
        registry_guard::install(&place.join("changes")).unwrap();
        fs::create_dir_all(self.shared(host)).unwrap();
        let (place, tree, shared) = (place.display(), tree.display(), self.shared(host));
        let line = format!(
            "mount -t overlay overlay -o lowerdir={tree},upperdir={place}/changes,workdir={place}/work {place}/root
             exec systemd-nspawn --boot --register=no --keep-unit --console=pipe --capability=all --machine={host} --directory={place}/root \
                --bind={place}/data:/var/lib/rcond --bind={}:/shared",
            shared.display()
        );
        let log = File::create(self.lab.directory().join(format!("{host}-console.log"))).unwrap();
        let mut command = self.lab.command(host, "sh").unwrap();
        // Settings of the network are the host's own. All others are the machine's, and systemd would write some of them at each boot.
        command.args(["-ec", &line]).env("SYSTEMD_NSPAWN_API_VFS_WRITABLE", "network").env("SYSTEMD_SECCOMP", "0");
        self.running.push(command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());
    }

    /// Runs a line of shell on a host, in its system, and gives what it printed.
    ///
    /// # Errors
    /// When it fails, with all it said.
    pub fn run(&self, host: &str, line: &str) -> anyhow::Result<String> {
        let enter = "init=$(pgrep -o -x systemd) && exec nsenter --target $init --all -- \
                     env -i PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root DEBIAN_FRONTEND=noninteractive sh -ec \"$1\"";
        let finished = self.lab.run_within(host, &["sh", "-c", enter, "sh", line], COMMAND_DEADLINE)?;
        let (out, err) = (finished.stdout.trim(), finished.stderr.trim());
        ensure!(finished.status.success(), "`{line}` on {host}: {}: {out}\n{err}", finished.status);
        Ok(out.to_owned())
    }
}

impl Drop for Debian {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for host in self.lab.status().into_iter().flat_map(|status| status.hosts) {
                let log = self.run(
                    &host.name,
                    "journalctl -u rcond --no-pager | tail -n 100; systemctl status rcond --no-pager | head -n 30 || true",
                );
                eprintln!("== rcond on {}:\n{}", host.name, log.unwrap_or_else(|error| format!("{error:#}")));
            }
        }
        if let Err(error) = Lab::down(self.lab.name()) {
            eprintln!("the lab did not go: {error}");
        }
        for mut ended in self.running.drain(..) {
            // Whatever it ended with.
            let _ = ended.wait();
        }
    }
}
