//! How Buildah is called: its arguments, its environment, and the files that stand in for the host's configuration.

use std::net::IpAddr;

use rcon_proto::v1;

/// Docker's default capabilities; Buildah's are fewer.
const CAPABILITIES: &str = r#"["AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_BIND_SERVICE", "NET_RAW",
    "SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT"]"#;

/// The name in [`Paths::private`] under which the built-in OCI runtime must be found.
pub const SHIM: &str = "shim";

/// The directories of one call.
#[derive(Debug, Clone)]
pub struct Paths {
    /// Buildah's storage, which is the build cache.
    pub storage: String,
    /// A tmpfs that only this call sees.
    pub private: String,
    /// For layers on their way.
    pub temporary: String,
}

/// The network of `RUN` steps.
#[derive(Debug, Clone, Default)]
pub struct Network {
    /// The file of a network namespace, `host` or `none`.
    pub namespace: String,
    /// Empty: the host's.
    pub nameservers: Vec<IpAddr>,
    /// The `search` line of `/etc/resolv.conf`.
    pub search: Vec<String>,
    /// Its `options` line.
    pub options: Vec<String>,
    /// The beginning of `/etc/hosts`.
    pub base_hosts: Vec<u8>,
    /// Additions to it.
    pub hosts: Vec<(IpAddr, Vec<String>)>,
}

/// One `buildah build`.
#[derive(Debug)]
pub struct Build<'a> {
    /// The request.
    pub head: &'a v1::BuildHead,
    /// [`crate::Plan::target`].
    pub target: &'a str,
    /// The rendered Dockerfile.
    pub dockerfile: &'a str,
    /// The directory of the context.
    pub context: &'a str,
    /// The file that gets the result's id.
    pub id_file: &'a str,
    /// The cgroup of `RUN` steps.
    pub cgroup: &'a str,
    /// Their network.
    pub network: &'a Network,
    /// Their limits where the request has none. Buildah's defaults may be above what the daemon can grant.
    pub ulimits: &'a [v1::Ulimit],
}

/// What one call needs.
#[derive(Default)]
pub struct Call {
    /// After the program's name.
    pub arguments: Vec<String>,
    /// Names in [`Paths::private`] with their contents. All are executable and only for root.
    pub files: Vec<(String, Vec<u8>)>,
}

impl Paths {
    /// The variables with which Buildah finds the files of [`Paths::configuration`].
    #[must_use]
    pub fn environment(&self) -> Vec<(&'static str, String)> {
        vec![
            ("HOME", self.private.clone()),
            ("TMPDIR", self.temporary.clone()),
            ("CONTAINERS_CONF", self.file("containers.conf")),
            ("CONTAINERS_STORAGE_CONF", self.file("storage.conf")),
            ("CONTAINERS_REGISTRIES_CONF", self.file("empty")),
        ]
    }

    /// The files that every call needs. `runtime` is an OCI runtime other than the built-in one.
    #[must_use]
    pub fn configuration(&self, runtime: Option<&str>) -> Vec<(String, Vec<u8>)> {
        // JSON's strings are TOML's.
        let toml = |text: &str| serde_json::Value::from(text).to_string();
        let shell = |text: &str| format!("'{}'", text.replace('\'', r"'\''"));
        let containers = format!(
            "[containers]\ndefault_capabilities = {CAPABILITIES}\ndefault_sysctls = []\nbase_hosts_file = {}\n\
             [engine]\ncgroup_manager = \"cgroupfs\"\nhelper_binaries_dir = [{}]\n\
             [network]\nnetwork_backend = \"netavark\"\nnetwork_config_dir = {}\n",
            toml(&self.file("hosts")),
            toml(&self.private),
            toml(&self.file("networks")),
        );
        let storage =
            format!("[storage]\ndriver = \"overlay\"\ngraphroot = {}\nrunroot = {}\n", toml(&self.storage), toml(&self.file("run")));
        let runtime = runtime.map_or_else(|| format!("{} oci", shell(&self.file(SHIM))), shell);
        let files = [
            ("containers.conf", containers),
            ("storage.conf", storage),
            ("policy.json", r#"{"default": [{"type": "insecureAcceptAnything"}]}"#.to_owned()),
            ("empty", String::new()),
            ("runtime", format!("#!/bin/sh\nexec {runtime} --root {} \"$@\"\n", shell(&self.file("oci")))),
            // Buildah does not start without this program, and has no use for it in a namespace that it is given.
            ("netavark", "#!/bin/sh\necho 'rcon sets up the network of a build' >&2\nexit 1\n".to_owned()),
        ];
        files.map(|(name, text)| (name.to_owned(), text.into_bytes())).into()
    }

    /// Copies an image into the storage, from a directory of the `dir` transport.
    #[must_use]
    pub fn import(&self, directory: &str) -> Call {
        Call { arguments: vec!["pull".to_owned(), "--quiet".to_owned(), self.policy(), format!("dir:{directory}")], files: Vec::new() }
    }

    /// Writes the layers of an image that an OCI layout has no file for. The layout is the working directory, as that transport takes
    /// no path with a colon.
    #[must_use]
    pub fn export(&self, id: &str) -> Call {
        let arguments = vec!["push".to_owned(), "--quiet".to_owned(), self.policy(), id.to_owned(), "oci:/proc/self/cwd".to_owned()];
        Call { arguments, files: Vec::new() }
    }

    /// Builds. Secrets are among the files, and in no argument.
    #[must_use]
    pub fn build(&self, build: &Build<'_>) -> Call {
        let Build { head, network, .. } = build;
        let mut call = Call { arguments: Vec::new(), files: vec![("Dockerfile".to_owned(), build.dockerfile.into())] };
        let fixed = "build --layers --format=docker --pull=never --force-rm --isolation=oci --identity-label=false --http-proxy=false";
        call.arguments.extend(fixed.split(' ').map(str::to_owned).chain([self.policy()]));
        // It warns of each `ARG` without a value.
        call.option("log-level", ["error"]);
        call.option("default-mounts-file", [self.file("empty")]);
        // The client has applied `.dockerignore`.
        call.option("ignorefile", [self.file("empty")]);
        call.option("runtime", [self.file("runtime")]);
        call.option("file", [self.file("Dockerfile")]);
        call.option("iidfile", [build.id_file]);
        call.option("cgroup-parent", [build.cgroup]);
        call.option("target", [build.target]);
        call.option("platform", [&head.platform]);
        call.option("no-cache", [head.no_cache]);
        call.option("build-arg", head.build_args.iter().map(|(name, value)| format!("{name}={value}")));
        for (number, (id, data)) in head.secrets.iter().enumerate() {
            let name = format!("secret-{number}");
            call.option("secret", [format!("id={id},src={}", self.file(&name))]);
            call.files.push((name, data.to_vec()));
        }
        call.files.push(("hosts".to_owned(), network.base_hosts.clone()));
        call.option("network", [&network.namespace]);
        call.option("dns", &network.nameservers);
        call.option("dns-search", &network.search);
        call.option("dns-option", &network.options);
        call.option(
            "add-host",
            network.hosts.iter().flat_map(|(address, names)| names.iter().map(move |name| format!("{name}:{address}"))),
        );
        call.limit(head, build.ulimits);
        call.arguments.push(build.context.to_owned());
        call
    }

    fn policy(&self) -> String {
        format!("--signature-policy={}", self.file("policy.json"))
    }

    fn file(&self, name: &str) -> String {
        format!("{}/{name}", self.private)
    }
}

impl Call {
    /// Removes images from the storage, and with each the ancestors that nothing else uses.
    #[must_use]
    pub fn remove_images(ids: &[String]) -> Self {
        Self { arguments: [&["rmi".to_owned(), "--force".to_owned()], ids].concat(), files: Vec::new() }
    }

    /// Adds an option once for each value that is not empty.
    fn option<T: ToString>(&mut self, name: &str, values: impl IntoIterator<Item = T>) {
        let values = values.into_iter().map(|value| value.to_string()).filter(|value| !value.is_empty());
        self.arguments.extend(values.map(|value| format!("--{name}={value}")));
    }

    fn limit(&mut self, head: &v1::BuildHead, defaults: &[v1::Ulimit]) {
        let limits = head.resources.clone().unwrap_or_default();
        self.option("memory", limits.memory_bytes.filter(|bytes| *bytes > 0));
        self.option("memory-swap", limits.memory_swap_bytes.filter(|bytes| *bytes != 0));
        self.option("cpu-shares", limits.cpu_shares);
        self.option("cpu-period", limits.cpu_period_us);
        self.option("cpu-quota", limits.cpu_quota_us);
        self.option("cpuset-cpus", limits.cpuset_cpus);
        self.option("cpuset-mems", limits.cpuset_mems);
        self.option("shm-size", head.shm_size_bytes.filter(|bytes| *bytes > 0));
        let defaults = defaults.iter().filter(|default| head.ulimits.iter().all(|asked| asked.name != default.name));
        self.option("ulimit", defaults.chain(&head.ulimits).map(|limit| format!("{}={}:{}", limit.name, limit.soft, limit.hard)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_a_private_file_and_a_requested_ulimit_replaces_the_default() {
        let ulimit = |name: &str, value| v1::Ulimit { name: name.to_owned(), soft: value, hard: value };
        let head = v1::BuildHead {
            secrets: [("token".to_owned(), "hunter2".into())].into(),
            ulimits: vec![ulimit("nofile", 64)],
            ..Default::default()
        };
        let call = Paths { storage: "/s".into(), private: "/p".into(), temporary: "/t".into() }.build(&Build {
            head: &head,
            target: "",
            dockerfile: "FROM scratch",
            context: "/c",
            id_file: "/id",
            cgroup: "/rcon/build",
            network: &Network { namespace: "none".into(), ..Network::default() },
            ulimits: &[ulimit("nofile", 1024), ulimit("nproc", -1)],
        });
        let line = call.arguments.join(" ");
        assert!(line.ends_with("--secret=id=token,src=/p/secret-0 --network=none --ulimit=nproc=-1:-1 --ulimit=nofile=64:64 /c"), "{line}");
        assert!(!line.contains("hunter2") && !line.contains("--target"), "{line}");
        assert!(call.files.contains(&("secret-0".to_owned(), b"hunter2".to_vec())));
    }
}
