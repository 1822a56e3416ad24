//! Running containers gives Docker's results. The expected values were taken from Docker Engine 20.10.

mod copies;
mod inputs;
mod mounts;
mod signals;
mod workloads;

use rcon_tests::{Cluster, machine_can};

/// Shell functions for the lines of [`Host::shell`].
const PRELUDE: &str = r#"run() { rconctl run --rm --pull never --network none "$@"; }
start() { name=$1; shift; rconctl run -d --pull never --network none --name "$name" "$@" >/dev/null; }"#;

/// One host with the image `busybox`, and a working directory in which `rootfs` holds that image's files.
struct Host(Cluster);

impl Host {
    fn new() -> Option<Self> {
        let host = machine_can().then(|| Self(Cluster::hosts(1)))?;
        host.0.import_image("h1");
        Some(host)
    }

    /// Runs lines of shell on the host, stops at the first failure, and returns their output.
    #[track_caller]
    fn shell(&self, lines: &str) -> String {
        let script = format!("{PRELUDE}\ncd {}\n{lines}", self.0.lab.directory().display());
        self.0.lab.run("h1", &["sh", "-ec", &script]).unwrap().success().unwrap().trim_end().replace('\r', "")
    }

    /// Asserts what each line prints.
    #[track_caller]
    fn check(&self, cases: &[(&str, &str)]) {
        for (line, expected) in cases {
            assert_eq!(self.shell(line), *expected, "{line}");
        }
    }

    /// Asserts that each line fails with a message that contains the text.
    #[track_caller]
    fn check_refused(&self, cases: &[(&str, &str)]) {
        for (line, expected) in cases {
            let message = self.shell(&format!("! {line} 2>&1"));
            assert!(message.contains(expected), "{line}: {message}");
        }
    }
}
