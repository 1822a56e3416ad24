//! The files that are copied to the hosts: the user's packages, those of a release, or an archive of the programs beside this `rconctl`.

use std::{
    fs::{self, File},
    io::{self, BufRead, Read},
    path::{Path, PathBuf},
    process::Command,
};

use rcon_provision::{Format, Package, ReleaseFile, Version};
use rcon_types::{Failure, FailureKind, text::decode_lossy};
use sha2::{Digest, Sha256};

use super::{
    limits,
    release::{CHECKSUMS, Release},
};
use crate::os::Os;

const PROGRAMS: [&str; 3] = ["rcond", "rconctl", "rcon-shim"];
const NAMES_HINT: &str = "give rcon_VERSION_ARCHITECTURE.deb or rcon-VERSION-ARCHITECTURE.tar.gz, as `./dev package` builds and names them";

/// `deploy/package.sh` and all that it requires. A host runs it on the programs, and so gets the files of `./dev package` without the manual.
const PACKAGING: [(&str, &str); 18] = [
    ("LICENSE", include_str!("../../../../../../../LICENSE")),
    ("deploy/README.md", include_str!("../../../../../../../deploy/README.md")),
    ("deploy/beside-docker.sh", include_str!("../../../../../../../deploy/beside-docker.sh")),
    ("deploy/debian/control", include_str!("../../../../../../../deploy/debian/control")),
    ("deploy/debian/postinst", include_str!("../../../../../../../deploy/debian/postinst")),
    ("deploy/debian/postrm", include_str!("../../../../../../../deploy/debian/postrm")),
    ("deploy/debian/prerm", include_str!("../../../../../../../deploy/debian/prerm")),
    ("deploy/docker-socket.sh", include_str!("../../../../../../../deploy/docker-socket.sh")),
    ("deploy/needrestart.conf", include_str!("../../../../../../../deploy/needrestart.conf")),
    ("deploy/network-manager.conf", include_str!("../../../../../../../deploy/network-manager.conf")),
    ("deploy/package.sh", include_str!("../../../../../../../deploy/package.sh")),
    ("deploy/rcond.toml", include_str!("../../../../../../../deploy/rcond.toml")),
    ("deploy/systemd/modules.conf", include_str!("../../../../../../../deploy/systemd/modules.conf")),
    ("deploy/systemd/rcon-beside-docker.service", include_str!("../../../../../../../deploy/systemd/rcon-beside-docker.service")),
    ("deploy/systemd/rcond.service", include_str!("../../../../../../../deploy/systemd/rcond.service")),
    ("deploy/systemd/sysctl.conf", include_str!("../../../../../../../deploy/systemd/sysctl.conf")),
    ("deploy/systemd/sysusers.conf", include_str!("../../../../../../../deploy/systemd/sysusers.conf")),
    ("deploy/systemd/unmanaged.network", include_str!("../../../../../../../deploy/systemd/unmanaged.network")),
];

/// A package and where it is.
pub struct Payload {
    pub package: Package,
    /// For [`Format::Programs`] and for a release, it exists after [`Payload::prepare`].
    pub path: PathBuf,
    source: Option<(Release, ReleaseFile)>,
}

impl Payload {
    /// What `--package` means, at least one file. Of a directory or a release, these are the packages of the newest version in it.
    pub async fn locate(given: Option<&Path>, scratch: &Path) -> Result<Vec<Self>, Failure> {
        let has_programs = || std::env::current_exe().is_ok_and(|own| PROGRAMS.iter().all(|name| own.with_file_name(name).exists()));
        let release = match given {
            Some(given) => given.to_str().and_then(Release::at),
            None => Release::mirror()?.or_else(|| Release::own().filter(|_| !has_programs())),
        };
        let Some(release) = release else { return Self::find(given, scratch) };
        let payload = |file: ReleaseFile| Self {
            package: file.package.clone(),
            path: scratch.join(&file.name),
            source: Some((release.clone(), file)),
        };
        Ok(newest(release.packages().await?.into_iter().map(payload).collect()))
    }

    fn find(given: Option<&Path>, scratch: &Path) -> Result<Vec<Self>, Failure> {
        let Some(directory) = given.filter(|path| path.is_dir()) else { return Ok(vec![Self::choose(given, scratch)?]) };
        let mut found = Vec::new();
        for entry in fs::read_dir(directory).map_err(|error| unusable(directory, error))? {
            let entry = entry.map_err(|error| unusable(directory, error))?;
            if entry.file_name().to_str().and_then(Package::of_file_name).is_some() {
                found.push(Self::choose(Some(&entry.path()), scratch)?);
            }
        }
        if found.is_empty() {
            return Err(unusable(directory, "it has no package of rcon").hint(NAMES_HINT));
        }
        let found = newest(found);
        verify(&directory.join(CHECKSUMS), &found)?;
        Ok(found)
    }

    /// The file of `--package`, or an archive that will be made in `directory`.
    fn choose(file: Option<&Path>, directory: &Path) -> Result<Self, Failure> {
        let Some(path) = file else {
            if Os::CURRENT == Os::Mac {
                let failure =
                    Failure::new(FailureKind::InvalidArgument, "the hosts need programs for Linux, and this rconctl is for macOS");
                return Err(failure.hint("give --package; `./dev package` builds one on Linux"));
            }
            let package = Package::new(Format::Programs, rcon_version::VERSION, std::env::consts::ARCH);
            let package =
                package.ok_or_else(|| Failure::new(FailureKind::Internal, "the version of this rconctl is not that of a package"))?;
            return Ok(Self { package, path: directory.join("programs.tar"), source: None });
        };
        check_size(path).map_err(|error| unusable(path, error))?;
        let package = of_control_file(path).or_else(|| Package::of_file_name(path.file_name()?.to_str()?));
        let package = package.ok_or_else(|| unusable(path, "it is neither the package nor the tarball of rcon").hint(NAMES_HINT))?;
        Ok(Self { package, path: path.to_owned(), source: None })
    }

    /// Downloads the package or makes the archive, if it is not there yet.
    pub async fn prepare(&self) -> Result<(), Failure> {
        if let Some((release, file)) = self.source.as_ref().filter(|_| !self.path.exists()) {
            return release.download(file, &self.path).await;
        }
        if self.package.format != Format::Programs || self.path.exists() {
            return Ok(());
        }
        let packed = std::env::current_exe().and_then(|own| pack(own.parent().unwrap_or(Path::new("/")), &self.path));
        packed.and_then(|()| check_size(&self.path)).map_err(|error| {
            Failure::new(FailureKind::FailedPrecondition, error.to_string())
                .during("could not pack the programs beside this rconctl")
                .hint("install rcond and rcon-shim into the directory of rconctl, or give --package")
        })
    }
}

fn newest(mut payloads: Vec<Payload>) -> Vec<Payload> {
    let version = payloads.iter().map(|payload| payload.package.version.clone()).max_by(Version::compare);
    payloads.retain(|payload| Some(&payload.package.version) == version.as_ref());
    payloads
}

/// Compares packages with a list of checksums, if that exists.
fn verify(list: &Path, payloads: &[Payload]) -> Result<(), Failure> {
    let mut text = Vec::new();
    match File::open(list).and_then(|file| file.take(limits::MAX_CHECKSUMS_BYTES).read_to_end(&mut text)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        read => read.map_err(|error| unusable(list, error))?,
    };
    let listed = ReleaseFile::list(&decode_lossy(&text));
    for Payload { path, .. } in payloads {
        let digest = sha256(path).map_err(|error| unusable(path, error))?;
        if !listed.iter().any(|file| path.ends_with(&file.name) && file.sha256 == digest) {
            let hint = format!("download both files again, or remove {CHECKSUMS} if it belongs to other files");
            return Err(unusable(path, format!("the {CHECKSUMS} beside it does not list it with its checksum, {digest}")).hint(hint));
        }
    }
    Ok(())
}

fn sha256(path: &Path) -> io::Result<String> {
    let (mut file, mut digest) = (io::BufReader::new(File::open(path)?), Sha256::new());
    while let length @ 1.. = file.fill_buf()?.len() {
        digest.update(file.buffer());
        file.consume(length);
    }
    Ok(hex::encode(digest.finalize()))
}

fn unusable(path: &Path, why: impl ToString) -> Failure {
    Failure::new(FailureKind::InvalidArgument, why.to_string()).during(format!("could not use `{}`", path.display()))
}

fn check_size(path: &Path) -> io::Result<()> {
    let metadata = fs::metadata(path)?;
    if !metadata.is_file() || metadata.len() > limits::MAX_PACKAGE_BYTES {
        return Err(io::Error::other(format!("it is not a regular file of at most {} GiB", limits::MAX_PACKAGE_BYTES >> 30)));
    }
    File::open(path).map(drop)
}

/// Recognises a Debian package under any name, where this machine has dpkg.
fn of_control_file(path: &Path) -> Option<Package> {
    let shown =
        Command::new("dpkg-deb").args(["--show", "--showformat=${Package}_${Version}_${Architecture}.deb", "--"]).arg(path).output();
    Package::of_file_name(&String::from_utf8_lossy(&shown.ok()?.stdout))
}

fn pack(programs: &Path, to: &Path) -> io::Result<()> {
    let mut archive = tar::Builder::new(File::create(to)?);
    archive.mode(tar::HeaderMode::Deterministic);
    archive.sparse(false);
    for name in PROGRAMS {
        let path = programs.join(name);
        let added = archive.append_path_with_name(&path, format!("programs/{name}"));
        added.map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))?;
    }
    for (name, text) in PACKAGING {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(1);
        archive.append_data(&mut header, name, text.as_bytes())?;
    }
    archive.finish()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn the_archive_has_all_that_its_script_needs_to_make_both_packages() {
        if Command::new("dpkg-deb").arg("--version").output().is_err() {
            eprintln!("SKIPPED: there is no dpkg-deb");
            return;
        }
        let temporary = tempfile::tempdir().unwrap();
        let directory = temporary.path();
        for name in PROGRAMS {
            fs::write(directory.join(name), "#!/bin/sh\n# GLIBC_2.34\n").unwrap();
            fs::set_permissions(directory.join(name), fs::Permissions::from_mode(0o755)).unwrap();
        }
        pack(directory, &directory.join("upload")).unwrap();
        let script = "tar -xf upload && sh deploy/package.sh programs 1.2 . >made && mv rcon_1.2_*.deb renamed && head -n 1 made";
        let output = Command::new("sh").args(["-c", script]).env("RCON_STRIP", "true").current_dir(directory).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        for (name, format) in [(String::from_utf8_lossy(&output.stdout).trim(), Format::Tarball), ("renamed", Format::Deb)] {
            let package = Payload::choose(Some(&directory.join(name)), directory).unwrap().package;
            assert_eq!(Some(package), Package::new(format, "1.2", std::env::consts::ARCH));
        }
        let exemption = r#"dpkg-deb -R renamed root && file=$(grep needrestart/conf.d/ root/DEBIAN/conffiles) &&
            perl -e '$nrconf{override_rc} = {other => 1}; do $ARGV[0]; %all = %{$nrconf{override_rc}};
                for $unit ("rcond.service", "other", "rcond2.service") { print map { $all{$_} } grep { $unit =~ $_ } keys %all }' "./root$file""#;
        let output = Command::new("sh").args(["-c", exemption]).current_dir(directory).output().unwrap();
        assert_eq!(output.stdout, b"01", "needrestart spares only rcond: {output:?}");
        assert!(["upload", "missing", "programs"].into_iter().all(|name| Payload::choose(Some(&directory.join(name)), directory).is_err()));
    }

    #[test]
    fn a_directory_offers_the_packages_of_its_newest_version() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = temporary.path();
        fs::write(directory.join("LICENSES.txt"), "").unwrap();
        assert!(Payload::find(Some(directory), directory).is_err());
        let newest = ["rcon-0.10-x86_64.tar.gz", "rcon_0.10_arm64.deb"].map(|name| directory.join(name));
        for path in newest.iter().chain([&directory.join("rcon_0.9_amd64.deb")]) {
            fs::write(path, "").unwrap();
        }
        let mut found: Vec<PathBuf> = Payload::find(Some(directory), directory).unwrap().into_iter().map(|payload| payload.path).collect();
        found.sort();
        assert_eq!(found, newest);
    }

    #[test]
    fn the_packages_of_a_directory_must_match_its_checksums() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = temporary.path();
        let is_usable_with = |name: &str, content: &str| {
            fs::write(directory.join(name), content).unwrap();
            Payload::find(Some(directory), directory).is_ok()
        };
        let digest = hex::encode(Sha256::digest("whole"));
        assert!(is_usable_with("rcon_1_arm64.deb", "damaged"));
        assert!(!is_usable_with(CHECKSUMS, &format!("\u{feff}{digest}  rcon_1_arm64.deb\r\n{digest}  rcon_1_amd64.deb\r\n")));
        assert!(is_usable_with("rcon_1_arm64.deb", "whole"));
        assert!(!is_usable_with("rcon-1-x86_64.tar.gz", "whole"));
    }
}
