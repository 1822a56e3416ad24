//! What `rcond` is told: flags over the file over the defaults.

use std::{
    fmt::Display,
    fs, io,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    str::FromStr,
    time::Duration,
};

use anyhow::{Context, bail};
use clap::{Parser, ValueEnum};
use rcon_engine::CdiDirs;
use rcon_image::RegistrySettings;
use rcon_membership::host::Attributes;
use rcon_operations::{BuildSettings, ImageCollection};
use rcon_types::{
    ByteSize,
    text::{FILE_LIMIT_BYTES, decode, decode_lossy, read_bytes},
};
use serde::{Deserialize, Deserializer, de::Error};

use crate::{attributes, logging::LogFormat};

/// Not `rcon`, which a host may have for a user of that name, who would become root.
const DEFAULT_SOCKET_GROUP: &str = "rcon-admin";
const DEFAULT_FILE: &str = "/etc/rcond/rcond.toml";
const DEFAULT_CDI_SPEC_DIRS: [&str; 2] = ["/etc/cdi", "/var/run/cdi"];

/// The rcon daemon, which runs on every node
#[derive(Debug, Parser)]
#[command(name = "rcond", version = rcon_version::VERSION, about, args_override_self = true)]
pub struct Flags {
    /// Configuration file
    #[arg(long, default_value = DEFAULT_FILE)]
    config: PathBuf,
    /// Directory of images, containers, volumes and cluster state
    #[arg(long)]
    data_dir: Option<PathBuf>,
    /// Directory of sockets and other state that does not survive a reboot
    #[arg(long)]
    run_dir: Option<PathBuf>,
    /// Unix group that may use the local socket besides root; rcon-admin by default, if the host has that group
    #[arg(long)]
    socket_group: Option<String>,
    /// Serve the Docker Engine API on docker.sock in the run directory; on by default
    #[arg(long, value_name = "BOOL")]
    docker_api: Option<bool>,
    /// Serve a read-only Docker Engine API to this unix group, on docker-ro.sock in the run directory
    #[arg(long, value_name = "GROUP")]
    docker_read_only_group: Option<String>,
    /// Parent cgroup of all containers
    #[arg(long)]
    cgroup_parent: Option<PathBuf>,
    /// OCI runtime to use instead of the built-in one
    #[arg(long)]
    runtime: Option<PathBuf>,
    /// Largest context of a build, uncompressed, such as 4g
    #[arg(long, value_name = "SIZE")]
    build_context_limit: Option<ByteSize>,
    /// Size that the build cache is reduced to after a build, such as 10g
    #[arg(long, value_name = "SIZE")]
    build_cache_limit: Option<ByteSize>,
    /// Run containers in a user namespace: default, or USER[:GROUP] with ids in /etc/subuid and /etc/subgid
    #[arg(long, value_name = "USER")]
    userns_remap: Option<String>,
    /// Storage driver for the root file systems of containers
    #[arg(long, value_enum)]
    storage_driver: Option<StorageSetting>,
    /// Raft heartbeat interval in milliseconds
    #[arg(long)]
    heartbeat_ms: Option<u64>,
    /// Minimum Raft election timeout in milliseconds
    #[arg(long)]
    election_min_ms: Option<u64>,
    /// Maximum Raft election timeout in milliseconds
    #[arg(long)]
    election_max_ms: Option<u64>,
    /// Default host address of published ports; all addresses if not set
    #[arg(long, value_name = "ADDRESS")]
    publish_address: Option<IpAddr>,
    /// MTU of bridge networks that set none; by default the smaller of 1500 and the default route's
    #[arg(long, value_name = "BYTES")]
    bridge_mtu: Option<rcon_networking::local::BridgeMtu>,
    /// Serve Prometheus metrics at /metrics on this address
    #[arg(long, value_name = "ADDRESS:PORT")]
    metrics_address: Option<SocketAddr>,
    /// Encrypt overlay packets in batches with SIMD, if the CPU supports it; off by default
    #[arg(long, value_name = "BOOL")]
    batch_cipher: Option<bool>,
    /// Log the requests for routes to ingress/access.log in the data directory; off by default
    #[arg(long, value_name = "BOOL")]
    access_log: Option<bool>,
    /// Label of this host, `engine.labels.KEY` in the constraints of services; may be repeated
    #[arg(long = "label", value_name = "KEY=VALUE")]
    labels: Vec<String>,
    /// Countable resource of this host that services can reserve, such as gpu=2; may be repeated
    #[arg(long = "generic-resource", value_name = "NAME=COUNT")]
    generic_resources: Vec<String>,
    /// Directory of CDI specifications, instead of /etc/cdi and /var/run/cdi; may be repeated
    #[arg(long = "cdi-spec-dir", value_name = "DIRECTORY")]
    cdi_spec_dirs: Vec<PathBuf>,
    /// Log format
    #[arg(long, value_enum, default_value_t)]
    pub log_format: LogFormat,
}

/// Storage driver for the root file systems of containers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StorageSetting {
    /// OverlayFS, on any backing file system
    #[default]
    #[value(alias = "overlay2")]
    #[serde(alias = "overlay2")]
    Overlayfs,
    /// btrfs snapshots; the data directory must be on btrfs
    Btrfs,
    /// A ZFS dataset per container; the data directory must be on ZFS
    Zfs,
    /// btrfs if the data directory is on btrfs, otherwise overlayfs
    Auto,
}

/// The file, every line of it optional.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    data_dir: Option<PathBuf>,
    run_dir: Option<PathBuf>,
    socket_group: Option<String>,
    docker_api: Option<bool>,
    docker_read_only_group: Option<String>,
    cgroup_parent: Option<PathBuf>,
    #[serde(default, deserialize_with = "unless_empty")]
    runtime: Option<PathBuf>,
    userns_remap: Option<String>,
    storage_driver: Option<StorageSetting>,
    heartbeat_ms: Option<u64>,
    election_min_ms: Option<u64>,
    election_max_ms: Option<u64>,
    #[serde(default)]
    registry_mirrors: Vec<String>,
    #[serde(default)]
    insecure_registries: Vec<String>,
    #[serde(default, deserialize_with = "unless_empty")]
    registry_certificates: Option<PathBuf>,
    #[serde(default, deserialize_with = "unless_empty")]
    build_context_limit: Option<ByteSize>,
    #[serde(default, deserialize_with = "unless_empty")]
    build_cache_limit: Option<ByteSize>,
    image_gc_high_percent: Option<u8>,
    image_gc_low_percent: Option<u8>,
    image_gc_min_age_s: Option<u64>,
    #[serde(default, deserialize_with = "unless_empty")]
    publish_address: Option<IpAddr>,
    bridge_mtu: Option<rcon_networking::local::BridgeMtu>,
    #[serde(default, deserialize_with = "unless_empty")]
    metrics_address: Option<SocketAddr>,
    batch_cipher: Option<bool>,
    access_log: Option<bool>,
    #[serde(default)]
    labels: Vec<String>,
    #[serde(default)]
    generic_resources: Vec<String>,
    cdi_spec_dirs: Option<Vec<PathBuf>>,
}

/// An empty string leaves a setting unset.
fn unless_empty<'de, D: Deserializer<'de>, T: FromStr<Err: Display>>(deserializer: D) -> Result<Option<T>, D::Error> {
    let text = String::deserialize(deserializer)?;
    (!text.is_empty()).then(|| text.parse().map_err(D::Error::custom)).transpose()
}

/// What the agent runs with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// What survives a reboot.
    pub data_dir: PathBuf,
    /// What does not.
    pub run_dir: PathBuf,
    /// Who may use the local socket besides root.
    pub socket_group: Option<String>,
    /// Whether the Docker Engine API is served.
    pub docker_api: bool,
    /// Who may use the host's read-only socket of that API; without a group there is none.
    pub docker_read_only_group: Option<String>,
    /// Parent of the containers' control groups, from the root of each hierarchy.
    pub cgroup_parent: PathBuf,
    /// Another OCI runtime than the built-in one.
    pub runtime: Option<PathBuf>,
    /// Whose subordinate ids the users of containers have on the host; none: the host's own users.
    pub userns_remap: Option<String>,
    /// Who keeps the root file systems of containers.
    pub storage_driver: StorageSetting,
    /// Raft heartbeat, shortest and longest election timeout, in milliseconds.
    pub raft_timing_ms: [u64; 3],
    /// How registries are spoken to.
    pub registries: RegistrySettings,
    /// When old images of tasks are removed.
    pub image_collection: ImageCollection,
    /// The limits of builds.
    pub builds: BuildSettings,
    /// Where ports are published for which no address is asked; none: at all addresses.
    pub publish_address: Option<IpAddr>,
    /// The MTU of bridge networks that set none; `None` follows the host's default route.
    pub bridge_mtu: Option<rcon_networking::local::BridgeMtu>,
    /// Where metrics are served; none: nowhere.
    pub metrics_address: Option<SocketAddr>,
    /// Whether the tunnel may use our own code of the cipher beside ring's.
    pub batch_cipher: bool,
    /// Whether the proxy for routes writes an access log.
    pub access_log: bool,
    /// The host's labels and generic resources.
    pub attributes: Attributes,
}

impl Config {
    /// The configuration that the flags, and the file they name, ask for.
    ///
    /// # Errors
    /// When the file cannot be read or understood, a path is not absolute, or the timing cannot work.
    pub fn load(flags: &Flags) -> anyhow::Result<Self> {
        let file = match fs::File::open(&flags.config).and_then(read_toml) {
            Ok(text) => toml::from_str(&text).with_context(|| format!("configuration file `{}` is malformed", flags.config.display()))?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                if flags.config.as_os_str() != DEFAULT_FILE {
                    tracing::warn!(path = %flags.config.display(), "the configuration file does not exist; using the defaults");
                }
                File::default()
            }
            Err(error) => return Err(error).with_context(|| format!("could not read configuration file `{}`", flags.config.display())),
        };
        let path = |flag: &Option<PathBuf>, file: Option<PathBuf>, default: &str| flag.clone().or(file).unwrap_or_else(|| default.into());
        let cdi_dirs = Some(flags.cdi_spec_dirs.clone()).filter(|dirs| !dirs.is_empty()).or(file.cdi_spec_dirs);
        let builds = BuildSettings::default();
        let collection = ImageCollection::default();
        let high_percent = file.image_gc_high_percent.unwrap_or(collection.high_percent);
        let config = Self {
            data_dir: path(&flags.data_dir, file.data_dir, "/var/lib/rcond"),
            run_dir: path(&flags.run_dir, file.run_dir, "/run/rcond"),
            socket_group: socket_group(flags.socket_group.clone().or(file.socket_group), group_exists),
            docker_api: flags.docker_api.or(file.docker_api).unwrap_or(true),
            docker_read_only_group: flags.docker_read_only_group.clone().or(file.docker_read_only_group).filter(|group| !group.is_empty()),
            cgroup_parent: path(&flags.cgroup_parent, file.cgroup_parent, "/rcon"),
            runtime: flags.runtime.clone().or(file.runtime),
            userns_remap: flags.userns_remap.clone().or(file.userns_remap).filter(|user| !user.is_empty()),
            storage_driver: flags.storage_driver.or(file.storage_driver).unwrap_or_default(),
            raft_timing_ms: [
                flags.heartbeat_ms.or(file.heartbeat_ms).unwrap_or(100),
                flags.election_min_ms.or(file.election_min_ms).unwrap_or(400),
                flags.election_max_ms.or(file.election_max_ms).unwrap_or(800),
            ],
            registries: RegistrySettings {
                mirrors: file.registry_mirrors,
                insecure: file.insecure_registries,
                certificates: file.registry_certificates.unwrap_or_else(|| "/etc/docker/certs.d".into()),
            },
            builds: BuildSettings {
                context_bytes: flags.build_context_limit.or(file.build_context_limit).map_or(builds.context_bytes, |size| size.0),
                cache_bytes: flags.build_cache_limit.or(file.build_cache_limit).map_or(builds.cache_bytes, |size| size.0),
            },
            image_collection: ImageCollection {
                high_percent,
                low_percent: file.image_gc_low_percent.unwrap_or(collection.low_percent.min(high_percent)),
                min_age: file.image_gc_min_age_s.map_or(collection.min_age, Duration::from_secs),
            },
            bridge_mtu: flags.bridge_mtu.or(file.bridge_mtu),
            publish_address: flags.publish_address.or(file.publish_address),
            metrics_address: flags.metrics_address.or(file.metrics_address),
            batch_cipher: flags.batch_cipher.or(file.batch_cipher).unwrap_or(false),
            access_log: flags.access_log.or(file.access_log).unwrap_or(false),
            attributes: Attributes {
                labels: attributes::labels(file.labels.iter().chain(&flags.labels))?,
                generic_resources: attributes::generic_resources(file.generic_resources.iter().chain(&flags.generic_resources))?,
                cdi_dirs: CdiDirs(cdi_dirs.unwrap_or_else(|| DEFAULT_CDI_SPEC_DIRS.map(PathBuf::from).into())),
            },
        };
        config.check()?;
        Ok(config)
    }

    fn check(&self) -> anyhow::Result<()> {
        let paths = [("data_dir", &self.data_dir), ("run_dir", &self.run_dir), ("cgroup_parent", &self.cgroup_parent)];
        for (name, path) in paths.into_iter().chain(self.attributes.cdi_dirs.0.iter().map(|path| ("cdi_spec_dirs", path))) {
            if !path.is_absolute() {
                bail!("{name} `{}` is not an absolute path", path.display());
            }
        }
        self.registries.check().map_err(anyhow::Error::msg)?;
        let ImageCollection { high_percent, low_percent, .. } = self.image_collection;
        if high_percent > 100 || low_percent > high_percent {
            bail!("image_gc_high_percent ({high_percent}) must be at most 100, and at least image_gc_low_percent ({low_percent})");
        }
        let [heartbeat, shortest, longest] = self.raft_timing_ms;
        if heartbeat == 0 || shortest < heartbeat.saturating_mul(2) || longest <= shortest {
            bail!(
                "invalid Raft timing (heartbeat {heartbeat} ms, election timeout {shortest} to {longest} ms): the election timeout must be at least two heartbeats, and its maximum above its minimum"
            );
        }
        Ok(())
    }
}

/// The configured group, where an empty one means root alone. The default is the group that the package creates, on a host that has it.
fn socket_group(configured: Option<String>, exists: impl Fn(&str) -> bool) -> Option<String> {
    configured.or_else(|| exists(DEFAULT_SOCKET_GROUP).then(|| DEFAULT_SOCKET_GROUP.to_owned())).filter(|group| !group.is_empty())
}

fn group_exists(name: &str) -> bool {
    matches!(nix::unistd::Group::from_name(name), Ok(Some(_)))
}

/// A comment may be in any encoding, also after a value.
fn read_toml(file: fs::File) -> io::Result<String> {
    let bytes = read_bytes(file, FILE_LIMIT_BYTES)?;
    let has_valid_values =
        |text: &String| toml::from_str::<toml::Table>(text).is_ok_and(|table| !table.to_string().contains(char::REPLACEMENT_CHARACTER));
    decode(&bytes).or_else(|error| Some(decode_lossy(&bytes)).filter(has_valid_values).ok_or_else(|| io::Error::other(error)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(file: impl AsRef<[u8]>, flags: &[&str]) -> anyhow::Result<Config> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("rcond.toml");
        fs::write(&path, file).unwrap();
        let path = path.display().to_string();
        let arguments = ["rcond", "--config", &path].into_iter().chain(flags.iter().copied());
        Config::load(&Flags::try_parse_from(arguments).unwrap())
    }

    #[test]
    fn flags_win_over_the_file_and_the_file_over_defaults() {
        let config = load("data_dir = \"/a\"\nrun_dir = \"/b\"", &["--run-dir", "/c"]).unwrap();
        assert_eq!((config.data_dir, config.run_dir), (PathBuf::from("/a"), PathBuf::from("/c")));
        assert_eq!(config.raft_timing_ms, [100, 400, 800]);
    }

    #[test]
    fn the_thresholds_of_image_collection_are_percentages_in_order() {
        let thresholds =
            |file: &str| load(file, &[]).ok().map(|config| config.image_collection).map(|gc| (gc.high_percent, gc.low_percent));
        assert_eq!(thresholds(""), Some((85, 75)));
        assert_eq!(thresholds("image_gc_high_percent = 60"), Some((60, 60)));
        assert_eq!(thresholds("image_gc_high_percent = 101"), None);
        assert_eq!(thresholds("image_gc_low_percent = 90"), None);
    }

    #[test]
    fn the_socket_has_the_group_of_the_package_unless_the_settings_say_otherwise() {
        let group = |configured: Option<&str>, exists: bool| socket_group(configured.map(String::from), |_| exists);
        assert_eq!(group(None, true).as_deref(), Some("rcon-admin"));
        assert_eq!(group(Some("docker"), true).as_deref(), Some("docker"));
        assert_eq!((group(None, false), group(Some(""), true)), (None, None));
    }

    #[test]
    fn cdi_directories_replace_the_default_ones() {
        let dirs = |file: &str, flags: &[&str]| load(file, flags).map(|config| format!("{:?}", config.attributes.cdi_dirs.0)).ok();
        assert_eq!(dirs("", &[]).as_deref(), Some(r#"["/etc/cdi", "/var/run/cdi"]"#));
        assert_eq!(dirs("cdi_spec_dirs = []", &[]).as_deref(), Some("[]"));
        assert_eq!(
            dirs(r#"cdi_spec_dirs = ["/a"]"#, &["--cdi-spec-dir", "/b", "--cdi-spec-dir", "/c"]).as_deref(),
            Some(r#"["/b", "/c"]"#)
        );
        assert_eq!(dirs(r#"cdi_spec_dirs = ["cdi"]"#, &[]), None);
    }

    #[test]
    fn the_batch_cipher_is_off_unless_the_file_or_a_flag_turns_it_on() {
        for (file, flags, expected) in [
            ("", &[][..], false),
            ("batch_cipher = true", &[], true),
            ("", &["--batch-cipher=true"], true),
            ("batch_cipher = true", &["--batch-cipher=false"], false),
        ] {
            assert_eq!(load(file, flags).unwrap().batch_cipher, expected, "{file} {flags:?}");
        }
    }

    #[test]
    fn labels_and_generic_resources_come_from_the_file_and_from_flags() {
        let file = "labels = [\"zone=a\", \"disk=ssd\"]\ngeneric_resources = [\"gpu=2\"]";
        let attributes = load(file, &["--label", "zone=b", "--generic-resource", "fpga=1"]).unwrap().attributes;
        assert_eq!(attributes.labels, [("disk".into(), "ssd".into()), ("zone".into(), "b".into())].into());
        assert_eq!(attributes.generic_resources, [("fpga".into(), 1), ("gpu".into(), 2)].into());
    }

    #[test]
    fn every_commented_line_of_the_shipped_file_works_when_uncommented() {
        let is_setting = |line: &&str| line.split_once(" = ").is_some_and(|(key, _)| !key.contains([' ', '`']));
        let shipped = include_str!("../../../../deploy/rcond.toml");
        let settings: Vec<&str> = shipped.lines().filter_map(|line| line.strip_prefix("# ")).filter(is_setting).collect();
        for line in &settings {
            load(line, &[]).unwrap_or_else(|error| panic!("{line}: {error:#}"));
        }
        load(settings.join("\n"), &[]).unwrap();

        // serde's message for an unknown key lists all settings.
        let unknown = format!("{:#}", load("unknown = 1", &[]).unwrap_err());
        for key in unknown.split_once("expected one of").unwrap().1.split('`').skip(1).step_by(2) {
            assert!(settings.iter().any(|line| line.starts_with(&format!("{key} = "))), "`{key}` is not in deploy/rcond.toml");
        }
    }

    #[test]
    fn the_file_is_read_however_an_editor_saved_it() {
        let expected = load("run_dir = \"/b\"", &[]).unwrap();
        let utf16: Vec<u8> = "\u{feff}run_dir = \"/b\"\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [&utf16[..], b"\xef\xbb\xbfrun_dir = \"/b\"\r\n", b"# caf\xe9\nrun_dir = \"/b\" # caf\xe9"] {
            assert_eq!(load(bytes, &[]).unwrap(), expected, "{}", bytes.escape_ascii());
        }
        assert!(format!("{:#}", load(b"run_dir = \"/caf\xe9\"", &[]).unwrap_err()).contains("line 1 is not valid UTF-8"));
        assert!(format!("{:#}", load("#".repeat(FILE_LIMIT_BYTES + 1), &[]).unwrap_err()).contains("limit"));
    }

    #[test]
    fn a_configuration_that_cannot_work_is_refused() {
        for (file, flags) in [
            ("data_dri = \"/a\"", &[][..]),
            ("data_dir = \"a\"", &[]),
            ("build_cache_limit = \"much\"", &[]),
            ("registry_mirrors = [\"mirror.lan\"]", &[]),
            ("", &["--heartbeat-ms", "0"]),
            ("", &["--heartbeat-ms", "300"]),
            ("", &["--election-max-ms", "400"]),
        ] {
            assert!(load(file, flags).is_err(), "{file} {flags:?}");
        }
    }
}
