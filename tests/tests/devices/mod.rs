//! CDI devices, with stand-ins for GPUs in a specification directory of each test's own.

mod comparison;
mod containers;
mod services;

use std::{fs, os::unix::fs::PermissionsExt, path::PathBuf};

use rcon_lab::{Daemon, HostOptions};
use serde_json::{Value, json};
use tempfile::TempDir;

/// Logs its stage. As NVIDIA's hooks do, it finds the root file system through the state on its standard input.
const HOOK: &str = r#"#!/bin/sh
state=$(cat)
echo "$1 $MARK" >> "$2"
if [ "$1" = createContainer ]; then
    bundle=$(echo "$state" | sed 's/.*"bundle":"\([^"]*\)".*/\1/')
    root=$(sed 's/.*"root":{"path":"\([^"]*\)".*/\1/' "$bundle/config.json")
    echo linked > "${root:?}/by-hook"
fi
"#;

/// A vendor's files: a library, a hook, and a directory for specifications.
struct Vendor(TempDir);

impl Vendor {
    fn new() -> Self {
        let vendor = Self(tempfile::tempdir().unwrap());
        fs::create_dir(vendor.path("cdi")).unwrap();
        fs::write(vendor.path("library"), "driver\n").unwrap();
        fs::write(vendor.path("hook"), HOOK).unwrap();
        fs::set_permissions(vendor.path("hook"), fs::Permissions::from_mode(0o755)).unwrap();
        vendor
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn host(&self) -> HostOptions {
        let arguments = vec!["--cdi-spec-dir".to_owned(), self.path("cdi").display().to_string()];
        HostOptions { daemon: Daemon::Rcond { arguments }, ..HostOptions::default() }
    }

    fn write(&self, file: &str, specification: &Value) {
        fs::write(self.path("new"), specification.to_string()).unwrap();
        fs::rename(self.path("new"), self.path("cdi").join(file)).unwrap();
    }

    /// Defines `vendor.com/gpu=0` and so on, each also as `GPU-0`, and `all`. Each is the host's `/dev/zero` under another path.
    fn install(&self, count: usize) {
        let node = |number: usize| json!({"path": format!("/dev/gpu{number}"), "hostPath": "/dev/zero"});
        let device = |name: String, nodes: Vec<Value>| json!({"name": name, "containerEdits": {"deviceNodes": nodes}});
        let singles =
            (0..count).flat_map(|number| [number.to_string(), format!("GPU-{number}")].map(|name| device(name, vec![node(number)])));
        let devices: Vec<Value> = singles.chain([device("all".to_owned(), (0..count).map(node).collect())]).collect();
        let hook = |stage: &str| json!({"hookName": stage, "path": self.path("hook"), "args": ["hook", stage, self.path("log")], "env": ["MARK=ran"]});
        let mut hooks: Vec<Value> = ["prestart", "createRuntime", "createContainer", "poststart", "poststop"].map(hook).into();
        hooks.push(json!({"hookName": "startContainer", "path": "/bin/sh", "args": ["sh", "-c", "echo started > /dev/shm/by-hook"]}));
        let common = json!({
            "env": ["VENDOR=cdi"],
            "additionalGids": [44],
            // The major number 60 is for local use, and has no driver: an open that the cgroup allows fails with ENXIO.
            "deviceNodes": [{"path": "/dev/vendor/control", "type": "c", "major": 60, "minor": 1, "fileMode": 0o640, "gid": 44, "permissions": "r"}],
            "mounts": [{"hostPath": self.path("library"), "containerPath": "/usr/lib/libvendor.so", "options": ["ro", "nosuid", "nodev", "rbind", "rprivate"]}],
            "hooks": hooks,
        });
        self.write("gpu.json", &json!({"cdiVersion": "0.7.0", "kind": "vendor.com/gpu", "devices": devices, "containerEdits": common}));
    }

    /// What the hooks have logged since the last call.
    fn take_log(&self) -> String {
        let log = fs::read_to_string(self.path("log")).unwrap_or_default();
        fs::write(self.path("log"), "").unwrap();
        log.replace('\n', ", ")
    }
}

/// Prints what the edits of `vendor.com/gpu` have done to a container.
const LOOK: &str = "stat -c '%n %t:%T %a %u:%g' /dev/gpu* /dev/vendor/*; head -c 2 /dev/gpu1 | wc -c; echo $VENDOR; id -G; \
                    cat /usr/lib/libvendor.so /by-hook /dev/shm/by-hook; \
                    for open in '</dev/vendor/control' '>/dev/vendor/control' '>>/usr/lib/libvendor.so'; do sh -c \": $open\" 2>&1 | sed 's/.*: //'; done";
