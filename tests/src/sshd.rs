//! Debian's real sshd on a lab host, and a client outside the cluster.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use rcon_lab::{Binaries, Finished, Lab};

use crate::{Terminal, eventually};

/// The lab's fabric, as the laptop of an administrator whose key opens `root` on one host. The server ends with the lab.
pub struct Laptop<'a> {
    lab: &'a Lab,
    home: PathBuf,
    sshd: PathBuf,
}

impl<'a> Laptop<'a> {
    /// Starts sshd on `host`, which the laptop's configuration of ssh also calls `gateway`. `None`, said aloud, without OpenSSH.
    pub fn with_access_to(lab: &'a Lab, host: &str) -> Option<Self> {
        Self::without_server(lab, host).inspect(|laptop| laptop.start_server(host))
    }

    /// The same for hosts that run their own sshd. The public key is `key.pub` in [`Laptop::home`].
    pub fn without_server(lab: &'a Lab, gateway: &str) -> Option<Self> {
        let programs = Binaries::find().unwrap().directory().to_owned();
        let packages = [programs.with_file_name("sshd"), PathBuf::from("/")];
        let Some(package) = packages.iter().find(|root| root.join("usr/sbin/sshd").is_file() && Path::new("/usr/bin/ssh").is_file()) else {
            eprintln!("SKIPPED: there is no OpenSSH; `./dev test` downloads Debian's");
            return None;
        };
        let laptop = Self { lab, home: lab.directory().join("laptop"), sshd: package.join("usr/sbin/sshd") };
        laptop.configure(package, &programs, &laptop.address(gateway));
        Some(laptop)
    }

    /// Starts sshd on a further host. The host sees the machine's files, so its logins cannot write to the machine's system.
    pub fn start_server(&self, host: &str) {
        // The machine has no user for sshd's privilege separation, and its root has login scripts of its own.
        let script = r#"for system in /usr /etc /var/lib /var/cache; do mount --rbind $system $system; mount -o remount,bind,ro $system; done
            mkdir -p /run/sshd; mount --bind "$1/passwd" /etc/passwd; exec "$2" -f "$1/sshd_config" -E "$1/sshd.log""#;
        let (home, sshd) = (self.home.display().to_string(), self.sshd.display().to_string());
        self.lab.run(host, &["unshare", "--mount", "sh", "-ec", script, "sh", &home, &sshd]).unwrap().success().unwrap();
        // A rebooted host has a new MAC address. Waiting for the old one to expire, and then for TCP's backoff, can take over a minute.
        self.run(&format!("ip neighbour flush to {}", self.address(host))).unwrap();
        eventually("ssh logs in", || self.run(&format!("ssh {} true", self.address(host))));
    }

    fn address(&self, host: &str) -> String {
        self.lab.status().unwrap().hosts.into_iter().find(|known| known.name == host).unwrap().address.to_string()
    }

    fn configure(&self, package: &Path, programs: &Path, address: &str) {
        let home = self.home.display();
        fs::create_dir_all(self.home.join("bin")).unwrap();
        for key in ["host_key", "key"] {
            let made = Command::new("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(self.home.join(key)).status();
            assert!(made.unwrap().success());
        }
        let mut server = format!(
            "HostKey {home}/host_key\nAuthorizedKeysFile {home}/key.pub\nStrictModes no\nPidFile none\nPasswordAuthentication no\n\
             SetEnv PATH={}:/usr/bin:/bin\n",
            programs.display()
        );
        // Newer releases of OpenSSH have these as programs of their own.
        for (setting, program) in [("SshdSessionPath", "sshd-session"), ("SshdAuthPath", "sshd-auth")] {
            let path = package.join("usr/lib/openssh").join(program);
            if path.is_file() {
                server += &format!("{setting} {}\n", path.display());
            }
        }
        // The default key exchange takes most of the CPU time of a login.
        let client = format!(
            "Host gateway\nHostName {address}\nHost *\nIdentityFile {home}/key\nIdentitiesOnly yes\nBatchMode yes\n\
             UserKnownHostsFile {home}/known_hosts\nStrictHostKeyChecking accept-new\nKexAlgorithms curve25519-sha256\n"
        );
        let passwd = format!("root:*:0:0::{home}:/bin/sh\nsshd:*:65534:65534::/run/sshd:/usr/sbin/nologin\n");
        // ssh takes its home from the user database, not from HOME.
        let wrapper = format!("#!/bin/sh\nexec /usr/bin/ssh -F {home}/ssh_config \"$@\"\n");
        for (name, text) in [("sshd_config", server), ("ssh_config", client), ("passwd", passwd), ("bin/ssh", wrapper)] {
            fs::write(self.home.join(name), text).unwrap();
        }
        fs::set_permissions(self.home.join("bin/ssh"), fs::Permissions::from_mode(0o755)).unwrap();
    }

    /// The home directory, in which commands run.
    pub fn home(&self) -> &Path {
        &self.home
    }

    /// Runs a shell command, whatever comes of it.
    pub fn finish(&self, line: &str) -> Finished {
        self.lab.run("fabric", &["sh", "-c", &self.script(line)]).unwrap()
    }

    /// Runs a shell command and gives what it printed; its failure is an error with all it said.
    pub fn run(&self, line: &str) -> anyhow::Result<String> {
        Ok(self.finish(line).success()?.trim_end().to_owned())
    }

    /// As [`Laptop::run`], for a command that may take longer than usual.
    pub fn run_within(&self, line: &str, deadline: Duration) -> anyhow::Result<String> {
        Ok(self.lab.run_within("fabric", &["sh", "-c", &self.script(line)], deadline)?.success()?.trim_end().to_owned())
    }

    /// Runs a command at a terminal.
    pub fn terminal(&self, line: &str) -> Terminal {
        Terminal::run(self.lab, "fabric", &["sh", "-c", &self.script(&format!("exec {line}"))])
    }

    fn script(&self, line: &str) -> String {
        let others = "RCON_HOST RCON_CONTEXT RCON_CONFIG XDG_CONFIG_HOME DOCKER_HOST DOCKER_CONFIG SSH_AUTH_SOCK";
        format!("unset {others}; export HOME={}; cd; PATH=$HOME/bin:$PATH; {line}", self.home.display())
    }
}
