//! Images of real servers for tests, built from Debian's programs and busybox without a registry.
//!
//! They follow the official images in paths, variables and stop signals, so the same command lines and Compose files work with both.

use std::fs;
use std::io;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::{Binaries, Lab, LabError, Nginx, command, rootfs};

/// The Redis server. Debian's `redis-server` is a link to this program of `redis-tools`, a package that starts no service.
const REDIS_SERVER: &str = "/usr/bin/redis-check-rdb";

/// A server that can be imported as an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Workload {
    /// `nginx`: serves `/usr/share/nginx/html` on port 80 and reads `/etc/nginx/conf.d/*.conf`. Any user can run it.
    Nginx,
    /// `redis`, with `redis-cli` and a volume at `/data`.
    Redis,
    /// `postgres`, with `psql`, `pg_isready`, `pgbench` and `pg_basebackup`. It needs `POSTGRES_PASSWORD` or `POSTGRES_PASSWORD_FILE`.
    Postgres,
}

/// A workload whose programs this machine has.
#[derive(Clone, Debug)]
pub struct WorkloadImage {
    workload: Workload,
    server: PathBuf,
}

impl Workload {
    /// The name of its image.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Nginx => "nginx",
            Self::Redis => "redis",
            Self::Postgres => "postgres",
        }
    }

    /// Finds its programs, or prints a `SKIPPED` line.
    #[must_use]
    pub fn find_or_skip(self) -> Option<WorkloadImage> {
        let server = match self {
            Self::Nginx => Nginx::find().ok().map(Nginx::into_program),
            Self::Redis => Some(PathBuf::from(REDIS_SERVER)).filter(|path| path.is_file()),
            Self::Postgres => find_postgres(),
        };
        if server.is_none() {
            eprintln!("SKIPPED: there is no {}; `./dev test` fetches Debian's package", self.name());
        }
        server.map(|server| WorkloadImage { workload: self, server })
    }

    const fn instructions(self) -> &'static [&'static str] {
        match self {
            Self::Nginx => &[r#"CMD ["nginx", "-g", "daemon off;"]"#, "EXPOSE 80", "STOPSIGNAL SIGQUIT"],
            Self::Redis => &[r#"CMD ["redis-server", "--protected-mode", "no"]"#, "EXPOSE 6379", "VOLUME /data", "WORKDIR /data"],
            Self::Postgres => &[
                r#"ENTRYPOINT ["/bin/postgres-entrypoint"]"#,
                r#"CMD ["postgres"]"#,
                "ENV PGDATA=/var/lib/postgresql/data",
                "EXPOSE 5432",
                "VOLUME /var/lib/postgresql/data",
                "STOPSIGNAL SIGINT",
            ],
        }
    }
}

impl WorkloadImage {
    /// Imports it on a host under [`Workload::name`]. Builds the root file system on first use.
    ///
    /// # Errors
    /// When that cannot be built, or `rconctl import` fails.
    pub fn import(&self, lab: &Lab, host: &str) -> Result<(), LabError> {
        let name = self.workload.name();
        let root = lab.directory().join(format!("workload-{name}"));
        if !root.exists() {
            self.build(&root)?;
        }
        let changes: Vec<String> = self.workload.instructions().iter().map(|line| format!("-c '{line}'")).collect();
        let line = format!("tar -C {} -c . | rconctl import {} - {name}", root.display(), changes.join(" "));
        lab.run(host, &["sh", "-c", &line])?.success().map(drop)
    }

    fn build(&self, root: &Path) -> Result<(), LabError> {
        rootfs::make(root, "")?;
        let failed = |error| LabError::file("fill", root, error);
        match self.workload {
            Workload::Nginx => {
                rootfs::add_program(root, &self.server, Path::new("bin/nginx"))?;
                configure_nginx(root).map_err(failed)
            }
            Workload::Redis => {
                rootfs::add_program(root, &self.server, Path::new("bin/redis-server"))?;
                rootfs::add_program(root, Path::new("/usr/bin/redis-cli"), Path::new("bin/redis-cli"))?;
                fs::create_dir(root.join("data")).map_err(failed)
            }
            Workload::Postgres => {
                add_postgres(root, &self.server)?;
                // The official image has it; Debian's busybox does not.
                rootfs::add_program(root, Path::new("/usr/bin/flock"), Path::new("bin/flock"))?;
                configure_postgres(root).map_err(failed)
            }
        }
    }
}

fn configure_nginx(root: &Path) -> io::Result<()> {
    for directory in ["etc/nginx/conf.d", "usr/share/nginx/html", "var/log/nginx"] {
        fs::create_dir_all(root.join(directory))?;
    }
    make_shared_directory(&root.join("var/lib/nginx"))?;
    symlink("/dev/stdout", root.join("var/log/nginx/access.log"))?;
    symlink("/dev/stderr", root.join("var/log/nginx/error.log"))?;
    fs::write(root.join("etc/nginx/nginx.conf"), include_str!("nginx.conf"))?;
    fs::write(root.join("etc/nginx/conf.d/default.conf"), "server {\n    listen 80;\n    root /usr/share/nginx/html;\n}\n")?;
    fs::write(root.join("usr/share/nginx/html/index.html"), "Welcome to nginx!\n")
}

/// Where the files of a Debian package may be: unpacked by `./dev` under `name`, or installed.
fn package_trees(name: &str) -> impl Iterator<Item = PathBuf> {
    let unpacked = Binaries::find().ok().map(|binaries| binaries.directory().with_file_name(name));
    unpacked.into_iter().chain([PathBuf::from("/")])
}

/// `usr/lib/postgresql/VERSION/bin/postgres`, installed or where `./dev` unpacks the packages.
fn find_postgres() -> Option<PathBuf> {
    let versions = package_trees("postgresql").filter_map(|tree| fs::read_dir(tree.join("usr/lib/postgresql")).ok()).flatten().flatten();
    versions.map(|version| version.path().join("bin/postgres")).find(|server| server.is_file())
}

/// Copies the programs to Debian's paths, relative to which they find their modules and data files.
fn add_postgres(root: &Path, server: &Path) -> Result<(), LabError> {
    let ancestors: Vec<&Path> = server.ancestors().collect();
    let (installation, usr) = (ancestors[2], ancestors[5]);
    let version = installation.file_name().unwrap_or_default();
    let inside = Path::new("usr/lib/postgresql").join(version);
    for module in ["lib/plpgsql.so", "lib/dict_snowball.so"] {
        rootfs::add_program(root, &installation.join(module), &inside.join(module))?;
    }
    for program in ["bin/postgres", "bin/initdb", "bin/psql", "bin/pg_isready", "bin/pg_basebackup", "bin/pgbench"] {
        rootfs::add_program(root, &installation.join(program), &inside.join(program))?;
        symlink(Path::new("/").join(&inside).join(program), root.join(program)).map_err(|error| LabError::file("link", program, error))?;
    }
    let share = root.join("usr/share/postgresql");
    fs::create_dir_all(&share).map_err(|error| LabError::file("make", &share, error))?;
    command::run(Command::new("cp").arg("-a").arg(usr.join("share/postgresql").join(version)).arg(&share)).map(drop)
}

fn configure_postgres(root: &Path) -> io::Result<()> {
    for (file, entry) in [("etc/passwd", "postgres:x:999:999::/var/lib/postgresql:/bin/sh\n"), ("etc/group", "postgres:x:999:\n")] {
        fs::write(root.join(file), fs::read_to_string(root.join(file))? + entry)?;
    }
    for directory in ["var/lib/postgresql/data", "usr/share/zoneinfo"] {
        fs::create_dir_all(root.join(directory))?;
    }
    make_shared_directory(&root.join("var/run/postgresql"))?;
    let entrypoint = root.join("bin/postgres-entrypoint");
    fs::write(&entrypoint, include_str!("postgres.sh"))?;
    fs::set_permissions(entrypoint, fs::Permissions::from_mode(0o755))
}

fn make_shared_directory(path: &Path) -> io::Result<()> {
    fs::create_dir_all(path)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o1777))
}
