//! The keys of the Compose Specification, with those of the formats 2 and 3 that it has dropped. Keys of one kind share a line.

use super::{
    Kind::{
        self, AllowList, Any, Choice, Either, Hosts, List, Named, Names, NotNull, Object, Pairs, Path, Ports, Scalar, ServiceWith, Short,
        Variables, Volume,
    },
    scalars, short,
};

const TEXT: Kind = Scalar(scalars::text);
const TEXTS: Kind = List(&TEXT);
const FLAG: Kind = Scalar(scalars::flag);
const INTEGER: Kind = Scalar(scalars::integer);
const NUMBER: Kind = Scalar(scalars::number);
const CPUS: Kind = Scalar(scalars::cpus);
const DURATION: Kind = Scalar(scalars::duration);
const SIZE: Kind = Scalar(scalars::size);
const MODE: Kind = Scalar(scalars::mode);
const EXTERNAL: Kind = Either(&FLAG, &Object(&[("name", TEXT)]));
const BACKUP: Kind = Either(&Choice(&["pause", "off"]), &Object(&[("command", Any)]));
const ROUTE: Kind = Object(&[
    ("host path protocol tls redirect", TEXT),
    ("port", INTEGER),
    ("sticky strip", FLAG),
    ("auth", NotNull(&TEXT)),
    ("allow", NotNull(&TEXTS)),
]);

pub const FILE: Kind = Object(&[
    ("version name", TEXT),
    ("include", List(&Short(short::include, &Object(&[("path env_file", List(&Path)), ("project_directory", Path)])))),
    ("services", Named(&Object(SERVICE))),
    ("jobs", Named(&ServiceWith(&[("triggers", Object(&[("manual", FLAG), ("schedule", List(&SCHEDULE))]))]))),
    ("networks", Named(&NETWORK)),
    ("volumes", Named(&VOLUME_DEFINITION)),
    ("secrets", Named(&SECRET)),
    ("configs", Named(&CONFIG)),
    ("models", Any),
]);

pub const SERVICE: &[(&str, Kind)] = &[
    ("image platform pull_policy pull_refresh_after runtime isolation container_name restart stop_signal", TEXT),
    ("hostname domainname user working_dir mac_address network_mode volume_driver umask", TEXT),
    ("cgroup cgroupns_mode cgroup_parent cpuset ipc pid uts userns_mode cpu_rt_period cpu_rt_runtime", TEXT),
    ("cap_add cap_drop group_add security_opt device_cgroup_rules tmpfs volumes_from label_file profiles", TEXTS),
    ("dns dns_opt dns_search expose links external_links", TEXTS),
    ("attach init privileged read_only stdin_open tty oom_kill_disable use_api_socket", FLAG),
    ("scale cpu_count cpu_percent cpu_shares cpu_quota cpu_period mem_swappiness oom_score_adj pids_limit", INTEGER),
    ("cpus", NUMBER),
    ("mem_limit mem_reservation memswap_limit", SIZE),
    ("shm_size", Scalar(scalars::size_as_written)),
    ("stop_grace_period", DURATION),
    ("annotations labels sysctls storage_opt", Pairs),
    ("environment", Variables),
    ("env_file", List(&Either(&TEXT, &Object(&[("path format", TEXT), ("required", FLAG)])))),
    ("command entrypoint", Short(short::words, &TEXTS)),
    ("extends", Short(short::extends, &Object(&[("service", TEXT), ("file", Path)]))),
    ("build", Short(short::build, &BUILD)),
    ("depends_on", Either(&TEXTS, &Named(&DEPENDENCY))),
    ("deploy", DEPLOY),
    ("devices", List(&Either(&TEXT, &Object(&[("source target permissions", TEXT)])))),
    ("extra_hosts", Hosts),
    ("healthcheck", HEALTH_CHECK),
    ("logging", Object(&[("driver", TEXT), ("options", Named(&TEXT))])),
    ("networks", Names(&ATTACHMENT)),
    (
        "ports",
        Ports(&Object(&[("name mode host_ip protocol app_protocol", TEXT), ("target", INTEGER), ("published", Scalar(scalars::ports))])),
    ),
    ("secrets configs", List(&Short(short::source, &Object(&[("source target uid gid", TEXT), ("mode", MODE)])))),
    ("ulimits", Named(&Either(&INTEGER, &Object(&[("soft hard", INTEGER)])))),
    ("volumes", List(&Volume(&MOUNT))),
    ("blkio_config", BLOCK_IO),
    ("gpus", Short(short::gpus, &DEVICE_REQUESTS)),
    ("pre_start", List(&ServiceWith(&[("per_replica", FLAG)]))),
    ("post_start pre_stop", List(&HOOK)),
    ("credential_spec develop models provider", Any),
];

const HOOK: Kind =
    Object(&[("command", Short(short::words, &TEXTS)), ("user working_dir", TEXT), ("privileged", FLAG), ("environment", Variables)]);

const SCHEDULE: Kind = Short(short::schedule, &Object(&[("cron timezone concurrency missed_fires", TEXT)]));

const BLOCK_IO: Kind = Object(&[
    ("weight", INTEGER),
    ("weight_device", List(&Object(&[("path", TEXT), ("weight", INTEGER)]))),
    ("device_read_bps device_read_iops device_write_bps device_write_iops", List(&Object(&[("path", TEXT), ("rate", SIZE)]))),
]);

const BUILD: Kind = Object(&[
    ("context dockerfile dockerfile_inline network target isolation", TEXT),
    ("args", Variables),
    ("labels", Pairs),
    ("extra_hosts", Hosts),
    ("additional_contexts cache_from cache_to entitlements no_cache no_cache_filter platforms privileged provenance pull", Any),
    ("sbom secrets shm_size ssh tags ulimits", Any),
]);

const DEPENDENCY: Kind =
    Object(&[("condition", Choice(&["service_started", "service_healthy", "service_completed_successfully"])), ("required restart", FLAG)]);

const HEALTH_CHECK: Kind = Object(&[
    ("test", Short(short::health_test, &TEXTS)),
    ("interval timeout start_period start_interval", DURATION),
    ("retries", INTEGER),
    ("disable", FLAG),
]);

const ATTACHMENT: Kind = Object(&[
    ("aliases link_local_ips", TEXTS),
    ("interface_name ipv4_address ipv6_address mac_address", TEXT),
    ("driver_opts", Named(&TEXT)),
    ("priority gw_priority", INTEGER),
    ("use_service_name_alias", FLAG),
]);

const MOUNT: Kind = Object(&[
    ("type", Choice(&["bind", "volume", "tmpfs", "cluster", "npipe", "image"])),
    ("source target consistency", TEXT),
    ("read_only", FLAG),
    ("bind", Object(&[("propagation recursive selinux", TEXT), ("create_host_path", FLAG)])),
    ("volume", Object(&[("subpath", TEXT), ("nocopy", FLAG), ("labels", Pairs)])),
    ("tmpfs", Object(&[("size", Scalar(scalars::size_as_number)), ("mode", MODE)])),
    ("image cluster", Any),
]);

const DEPLOY: Kind = Object(&[
    ("mode endpoint_mode", TEXT),
    ("replicas", INTEGER),
    ("labels", Pairs),
    ("update_config rollback_config", UPDATE),
    ("resources", Object(&[("limits", Object(&[("cpus", CPUS), ("memory", SIZE), ("pids", INTEGER)])), ("reservations", RESERVATIONS)])),
    ("restart_policy", Object(&[("condition", TEXT), ("delay window", DURATION), ("max_attempts", INTEGER)])),
    (
        "placement",
        Object(&[("constraints", TEXTS), ("preferences", List(&Object(&[("spread", TEXT)]))), ("max_replicas_per_node", INTEGER)]),
    ),
    (
        "x-rcon",
        Object(&[
            ("schedule", TEXT),
            ("max_concurrent", INTEGER),
            ("backup", BACKUP),
            ("allow_from allow_to", AllowList),
            ("policy_mode", Choice(&["enforce", "audit"])),
            ("routes", List(&Short(short::route, &ROUTE))),
            ("stop_drain reschedule_after update_deadline rollback_deadline", DURATION),
        ]),
    ),
]);

const UPDATE: Kind = Object(&[
    ("parallelism", INTEGER),
    ("delay monitor", DURATION),
    ("failure_action", TEXT),
    ("max_failure_ratio", NUMBER),
    ("order", Choice(&["stop-first", "start-first"])),
]);

const RESERVATIONS: Kind = Object(&[
    ("cpus", CPUS),
    ("memory", SIZE),
    ("generic_resources", List(&Object(&[("discrete_resource_spec", Object(&[("kind", TEXT), ("value", INTEGER)]))]))),
    ("devices", DEVICE_REQUESTS),
]);

const DEVICE_REQUESTS: Kind =
    List(&Object(&[("driver", TEXT), ("count", Scalar(scalars::device_count)), ("capabilities device_ids", TEXTS), ("options", Pairs)]));

const NETWORK: Kind = Object(&[
    ("name driver", TEXT),
    ("driver_opts", Named(&TEXT)),
    ("internal attachable enable_ipv4 enable_ipv6", FLAG),
    ("ipam", Object(&[("driver", TEXT), ("options", Named(&TEXT)), ("config", List(&SUBNET))])),
    ("external", EXTERNAL),
    ("labels", Pairs),
]);

const SUBNET: Kind = Object(&[("subnet ip_range gateway", TEXT), ("aux_addresses", Named(&TEXT))]);

const VOLUME_DEFINITION: Kind = Object(&[
    ("name driver", TEXT),
    ("driver_opts", Named(&TEXT)),
    ("external", EXTERNAL),
    ("labels", Pairs),
    ("x-cluster-spec", CLUSTER_VOLUME),
    (
        "x-rcon",
        Object(&[
            ("standby snapshots", NotNull(&INTEGER)),
            ("backup", BACKUP),
            ("size", Scalar(scalars::size_as_written)),
            ("interval failover_after max_loss", DURATION),
            ("failover", Choice(&["lossless", "auto", "manual"])),
        ]),
    ),
]);

/// Docker's extension for CSI volumes.
const CLUSTER_VOLUME: Kind = Object(&[
    ("group availability access_mode secrets", Any),
    ("accessibility_requirements", Object(&[("requisite preferred", List(&Object(&[("segments", Pairs)])))])),
    ("capacity_range", Object(&[("required_bytes limit_bytes", SIZE)])),
]);

const SECRET: Kind = Object(&[
    ("name environment driver template_driver", TEXT),
    ("file", Path),
    ("driver_opts", Named(&TEXT)),
    ("external", EXTERNAL),
    ("labels", Pairs),
]);

const CONFIG: Kind =
    Object(&[("name content environment template_driver", TEXT), ("file", Path), ("external", EXTERNAL), ("labels", Pairs)]);
