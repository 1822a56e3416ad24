//! HTTP load on published ports and routes, from a client outside the cluster. The generator is Debian's `hey`.

use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::Duration;

use crate::record::FABRIC;
use crate::{Lab, LabError, wait};

const HEY: &str = "/usr/bin/hey";
/// For each URL: 40 requests a second, each on a new connection, for half an hour at most.
const OPTIONS: &str = "-c 2 -q 20 -t 10 -z 30m -disable-keepalive";
/// The same on two connections that stay open. Neither clients nor proxies repeat a POST that was sent, so no failure is hidden.
const KEEP_ALIVE_OPTIONS: &str = "-c 2 -q 20 -t 10 -z 30m -m POST";
/// Requests for each URL that are sent after the start and before the end, so that the load covers what happens between.
const MARGIN: u64 = 10;
/// How long those may take.
const DEADLINE: Duration = Duration::from_secs(60);

/// A TCP counter of the fabric that grows with the requests.
#[derive(Clone, Copy, Debug)]
struct Progress {
    /// Its position among the numbers of `Tcp:` in `/proc/net/snmp`.
    column: usize,
    /// The most that one request adds.
    per_request: u64,
}

/// `ActiveOpens`: the connections that were opened.
const CONNECTIONS: Progress = Progress { column: 4, per_request: 1 };
/// `InSegs`: the segments that were received.
const SEGMENTS: Progress = Progress { column: 9, per_request: 4 };

/// Running load. It ends when this is dropped.
#[derive(Debug)]
pub struct Load {
    generators: Vec<Child>,
    /// The TCP counters of the client's network namespace.
    counters: String,
    progress: Progress,
}

/// What became of the requests.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct LoadReport {
    /// Requests that were answered with status 200.
    pub succeeded: u64,
    /// All others.
    pub failed: u64,
    /// The generator's lines about those.
    pub failures: Vec<String>,
}

impl Load {
    /// Checks that the generator is installed.
    ///
    /// # Errors
    /// When it is not.
    pub fn check_installed() -> Result<(), LabError> {
        let missing = LabError::Unsupported { reason: format!("there is no {HEY}"), hint: "Debian's package hey has it" };
        Path::new(HEY).is_file().then_some(()).ok_or(missing)
    }

    /// Starts load on each URL from the lab's fabric, and returns when requests flow.
    ///
    /// # Errors
    /// When the generator does not start.
    pub fn start(lab: &Lab, urls: &[String]) -> Result<Self, LabError> {
        Self::spawn(lab, urls.iter().map(|url| (OPTIONS.to_owned(), url.clone())), CONNECTIONS)
    }

    /// Starts load on the route of `name` at each address, by HTTP/1.1 with keep-alive and by HTTP/2, and returns when requests flow.
    /// The certificate is not verified.
    ///
    /// # Errors
    /// When the generator does not start.
    pub fn start_https(lab: &Lab, name: &str, addresses: &[Ipv4Addr]) -> Result<Self, LabError> {
        let both = |address: &Ipv4Addr| {
            ["", "-h2"].map(|version| (format!("{KEEP_ALIVE_OPTIONS} -host {name} {version}"), format!("https://{address}/")))
        };
        Self::spawn(lab, addresses.iter().flat_map(both), SEGMENTS)
    }

    /// Starts a generator for each pair of options and URL.
    fn spawn(lab: &Lab, targets: impl Iterator<Item = (String, String)>, progress: Progress) -> Result<Self, LabError> {
        let fabric = lab.lock()?.fabric()?;
        let mut load = Self { generators: Vec::new(), counters: format!("/proc/{fabric}/net/snmp"), progress };
        for (options, url) in targets {
            let mut command = lab.command(FABRIC, "sh")?;
            // The end of the input interrupts the generator, which then prints its report.
            command.args(["-c", &format!("{HEY} {options} \"$0\" & read -r _; kill -INT $!; wait"), &url]);
            let spawned = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
            load.generators.push(spawned.map_err(|source| LabError::Spawn { command: HEY.into(), source })?);
        }
        load.wait_for_requests()?;
        Ok(load)
    }

    /// Sends a few more requests and ends the load.
    ///
    /// # Errors
    /// When a generator has ended early or reports no request.
    pub fn stop(mut self) -> Result<LoadReport, LabError> {
        self.wait_for_requests()?;
        let mut report = LoadReport::default();
        while let Some(generator) = self.generators.pop() {
            let output = generator.wait_with_output().map_err(|source| LabError::Spawn { command: HEY.into(), source })?;
            let (text, before) = (String::from_utf8_lossy(&output.stdout), report.succeeded + report.failed);
            report.add(&text);
            if report.succeeded + report.failed == before {
                return Err(LabError::Command { command: HEY.into(), status: "no request".into(), output: text.into_owned() });
            }
        }
        Ok(report)
    }

    fn wait_for_requests(&self) -> Result<(), LabError> {
        let enough = self.count()? + MARGIN * self.progress.per_request * self.generators.len() as u64;
        wait::until("the load generator sends requests", DEADLINE, || Ok((self.count()? >= enough).then_some(())))
    }

    fn count(&self) -> Result<u64, LabError> {
        let text = fs::read_to_string(&self.counters).map_err(|error| LabError::file("read", &self.counters, error))?;
        let mut lines = text.lines().filter_map(|line| line.strip_prefix("Tcp:"));
        let count = lines.find_map(|line| line.split_whitespace().nth(self.progress.column)?.parse().ok());
        count.ok_or_else(|| LabError::Invalid(format!("`{}` has no TCP counters", self.counters)))
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        for generator in self.generators.drain(..) {
            // Closes its input. The report is not needed.
            let _ = generator.wait_with_output();
        }
    }
}

impl LoadReport {
    /// Adds a report of `hey`. It lists statuses as `[STATUS] COUNT responses` and errors as `[COUNT] TEXT`.
    fn add(&mut self, text: &str) {
        for line in text.lines().map(str::trim) {
            let Some((first, rest)) = line.strip_prefix('[').and_then(|line| line.split_once(']')) else { continue };
            let responses = rest.trim().strip_suffix(" responses");
            let count = responses.unwrap_or(first).parse::<u64>().unwrap_or(1);
            if responses.is_some() && first == "200" {
                self.succeeded += count;
            } else {
                self.failed += count;
                self.failures.push(line.to_owned());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_statuses_and_errors_count_as_failures() {
        let mut report = LoadReport::default();
        report.add(
            "Response time histogram:\n  0.001 [9]\t|■\n\nStatus code distribution:\n  [200]\t40 responses\n  [502]\t2 responses\n\n\
             Error distribution:\n  [200]\tGet \"http://10.99.0.11:8080\": connection refused\n",
        );
        assert_eq!((report.succeeded, report.failed, report.failures.len()), (40, 202, 2));
    }
}
