//! The programs of one host, which are replaced below it as a package does that.

use std::{collections::BTreeSet, fs, os::unix::fs::FileExt, path::Path, process::Command};

use rcon_lab::{Binaries, HostOptions};
use tempfile::TempDir;

use crate::Cluster;

/// How `rcond` has its number in it (`rcon_proto::levels`).
const LEVEL: &str = r"rcon feature level: (\d{3})";

/// A directory with a host's `rcond` and `rcon-shim`.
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

    /// Those that are tested, claiming another feature level.
    pub fn at_level(level: u32) -> Self {
        let programs = Self::tested();
        programs.change_level(|_| level);
        programs
    }

    /// A host that runs them.
    pub fn host(&self) -> HostOptions {
        HostOptions { programs: Some(self.0.path().to_owned()), ..HostOptions::default() }
    }

    /// Puts those of another build in their place: each new file takes the name of the old one, which lives on for as long as it runs.
    pub fn install(&self, build: &Path) {
        for name in ["rcond", "rcon-shim"] {
            let new = self.0.path().join(format!("{name}.new"));
            fs::copy(build.join(name), &new).unwrap();
            fs::rename(&new, self.0.path().join(name)).unwrap();
        }
    }

    /// Upgrades a host to tomorrow's build, in which the cluster can do more: today's with another number.
    pub fn upgrade_to_next_level(&self, cluster: &Cluster, host: &str) {
        self.install(Binaries::find().unwrap().directory());
        self.change_level(|level| level + 1);
        cluster.lab.kill(host, None).unwrap();
        cluster.lab.start(host).unwrap();
    }

    /// Upgrades a host to the same programs in other files, which is another build to whoever looks at files.
    pub fn upgrade(&self, cluster: &Cluster, host: &str) {
        self.install(Binaries::find().unwrap().directory());
        cluster.lab.kill(host, None).unwrap();
        cluster.lab.start(host).unwrap();
    }

    /// Patches an `rcond` that was just installed, and does not run yet.
    fn change_level(&self, change: impl FnOnce(u32) -> u32) {
        let path = self.0.path().join("rcond");
        let program = fs::read(&path).unwrap();
        let level = regex::bytes::Regex::new(LEVEL).unwrap();
        let place = level.captures(&program).expect("rcond has its feature level as text").get(1).unwrap().range();
        let next = change(std::str::from_utf8(&program[place.clone()]).unwrap().parse().unwrap());
        let file = fs::OpenOptions::new().write(true).open(&path).unwrap();
        file.write_all_at(format!("{next:03}").as_bytes(), place.start as u64).unwrap();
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
