//! Images of Debian's nginx, made of its program and libraries without a registry.

use std::fs;
use std::path::{Path, PathBuf};

use crate::{Binaries, Lab, LabError, rootfs};

/// Names the program, where it is neither beside the programs of the build nor installed.
pub const VARIABLE: &str = "RCON_NGINX";
/// Flags of `service create` that keep traffic from a task until nginx answers.
pub const HEALTH_CHECK: &str =
    "--health-cmd 'wget -qO- 127.0.0.1/health' --health-interval 10s --health-start-period 1m --health-start-interval 100ms";

/// Every page is the image's tag and the container's host name.
const CONFIGURATION: &str = r#"daemon off;
user root;
pid /tmp/nginx.pid;
events {}
http {
    access_log /dev/stdout;
    server {
        listen 80;
        location / { return 200 "TAG $hostname\n"; }
        location /health { access_log off; return 200; }
    }
}
"#;

/// Debian's nginx on this machine.
#[derive(Debug)]
pub struct Nginx(PathBuf);

impl Nginx {
    /// The tags that can be imported. They share their layer and differ in their page.
    pub const TAGS: [&str; 2] = ["latest", "next"];

    /// Finds the program. `./dev` unpacks the package beside the programs of the build, since installing it would start a server.
    ///
    /// # Errors
    /// When there is none.
    pub fn find() -> Result<Self, LabError> {
        let unpacked = Binaries::find()?.directory().with_file_name("nginx").join("usr/sbin/nginx");
        let places = std::env::var_os(VARIABLE).map(PathBuf::from).into_iter().chain([unpacked, "/usr/sbin/nginx".into()]);
        places.filter(|path| path.is_file()).map(Self).next().ok_or(LabError::Unsupported {
            reason: "there is no nginx".into(),
            hint: "`./dev test` downloads Debian's package; `RCON_NGINX` names another program",
        })
    }

    /// A shell command that imports `nginx:TAG` with `client`, which is `rconctl` or `docker`. Makes the root file system on first use.
    ///
    /// # Errors
    /// When that cannot be made.
    pub fn import_command(&self, lab: &Lab, client: &str, tag: &str) -> Result<String, LabError> {
        let root = lab.directory().join("nginx");
        if !root.exists() {
            self.make_root(&root)?;
        }
        let command = format!(r#"CMD ["nginx", "-e", "stderr", "-c", "/etc/{tag}.conf"]"#);
        // As in the official image: SIGQUIT lets requests finish. Docker's import refuses that instruction.
        let signal = if client == "rconctl" { "-c 'STOPSIGNAL SIGQUIT'" } else { "" };
        Ok(format!("tar -C {} -c . | {client} import -c '{command}' {signal} - nginx:{tag}", root.display()))
    }

    /// Imports all of [`Nginx::TAGS`] on a host with `client`.
    ///
    /// # Errors
    /// With what the client said.
    pub fn import(&self, lab: &Lab, host: &str, client: &str) -> Result<(), LabError> {
        Self::TAGS.iter().try_for_each(|tag| lab.run(host, &["sh", "-c", &self.import_command(lab, client, tag)?])?.success().map(drop))
    }

    pub(crate) fn into_program(self) -> PathBuf {
        self.0
    }

    fn make_root(&self, root: &Path) -> Result<(), LabError> {
        rootfs::make(root, "")?;
        rootfs::add_program(root, &self.0, Path::new("bin/nginx"))?;
        let fill = || -> std::io::Result<()> {
            // Debian's build keeps its temporary files there.
            fs::create_dir_all(root.join("var/lib/nginx"))?;
            Self::TAGS.iter().try_for_each(|tag| fs::write(root.join(format!("etc/{tag}.conf")), CONFIGURATION.replace("TAG", tag)))
        };
        fill().map_err(|error| LabError::file("fill", root, error))
    }
}
