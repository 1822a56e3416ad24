//! The programs of one host, which are replaced below it as a package does that.

use std::{collections::BTreeSet, fs, os::unix::fs::symlink, path::Path, process::Command};

use rcon_lab::{Binaries, HostOptions};
use tempfile::TempDir;

use crate::Cluster;

/// A directory with a host's `rcond`, `rconctl` and `rcon-shim`.
pub struct Programs(TempDir);

impl Programs {
    /// Those of a build.
    pub fn of(build: &Path) -> Self {
        let programs = Self(tempfile::tempdir().unwrap());
        programs.install(build);
        programs
    }

    /// Those that are tested.
    pub fn tested() -> Self {
        Self::of(Binaries::find().unwrap().directory())
    }

    /// A host that runs them.
    pub fn host(&self) -> HostOptions {
        HostOptions { programs: Some(self.0.path().to_owned()), ..HostOptions::default() }
    }

    /// Puts those of another build in their place: each new file takes the name of the old one, which lives on for as long as it runs.
    pub fn install(&self, build: &Path) {
        let new = self.0.path().join("new");
        for name in ["rcond", "rcon-shim"] {
            fs::copy(build.join(name), &new).unwrap();
            fs::rename(&new, self.0.path().join(name)).unwrap();
        }
        symlink(build.join("rconctl"), &new).unwrap();
        fs::rename(&new, self.0.path().join("rconctl")).unwrap();
    }

    /// Upgrades a host to the same programs in other files, which is another build to whoever looks at files.
    pub fn upgrade(&self, cluster: &Cluster, host: &str) {
        self.replace(cluster, host, Binaries::find().unwrap().directory());
    }

    /// Installs the programs of a build, and restarts the host's daemon.
    pub fn replace(&self, cluster: &Cluster, host: &str, build: &Path) {
        self.install(build);
        cluster.lab.kill(host, None).unwrap();
        cluster.lab.start(host).unwrap();
    }
}

/// Flags that bind a program at `/bin/program`, with its shared libraries. That is quicker than an image of hundreds of megabytes.
pub fn bind_program(program: &Path) -> String {
    // Traefik needs the dynamic loader, which `ldd` names only for programs that have libraries.
    let linked = String::from_utf8(Command::new("ldd").arg(program).arg("/bin/sh").output().unwrap().stdout).unwrap();
    let libraries: BTreeSet<&str> = linked.split_whitespace().filter(|word| word.starts_with('/') && !word.ends_with(':')).collect();
    let binds = libraries.into_iter().map(|library| (library, library)).chain([(program.to_str().unwrap(), "/bin/program")]);
    binds.map(|(source, target)| format!("--mount type=bind,readonly,src={source},dst={target}")).collect::<Vec<_>>().join(" ")
}
