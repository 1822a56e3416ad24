//! `start`: how long it takes to run a program that does nothing, in a new container and in one that is there; fifty containers at once;
//! and the memory that all of it needs.
//!
//! The peer `runc` runs the same root file system on the same host: the floor, since an engine also keeps records, logs and images. A
//! Docker Engine and podman do what we do, each on a host of its own.

use anyhow::Context;

use super::contest::{Contender, in_turns, in_turns_after, row};
use super::engine::{Engine, idler};
use super::site::{IMAGE, Site};
use super::{Effort, Row, memory};

/// Containers that are started at once.
const BURST: usize = 50;

/// Measures on one host that is in no cluster, and on hosts of the peers.
pub fn run(effort: Effort) -> anyhow::Result<Vec<Row>> {
    let site = Site::beside_peers()?;
    let mut rows = vec![memory::idle_agent(&site)?];
    let engines = Engine::all(&site)?;
    let runc = Runc::new(&site)?;
    rows.push(none(&site, &engines, &runc, effort)?);
    rows.push(exec(&site, &engines, &runc, effort)?);
    rows.extend(burst(&site, &engines, effort)?);
    Ok(rows)
}

/// Every engine with the same arguments, ours first.
pub fn everybody(engines: &[Engine], arguments: &str, after: &str) -> Vec<Contender> {
    let command = |client: &str, arguments: &str| arguments.replace("ENGINE", client);
    let of = |engine: &Engine| Contender {
        name: engine.name,
        host: engine.host,
        line: command(&engine.client, arguments),
        after: command(&engine.client, after),
    };
    engines.iter().map(of).collect()
}

fn none(site: &Site, engines: &[Engine], runc: &Runc, effort: Effort) -> anyhow::Result<Row> {
    let mut all = everybody(engines, &format!("ENGINE run --rm --network none {IMAGE} true"), "");
    all.push(runc.contender("run --bundle once peer"));
    let runs = in_turns(site, effort.of(40, 5), &all)?;
    Ok(row(("start.none", &format!("`rconctl run --rm --network none {IMAGE} true`, whole command, median"), "ms"), &all, &runs, |ms| ms))
}

fn exec(site: &Site, engines: &[Engine], runc: &Runc, effort: Effort) -> anyhow::Result<Row> {
    for engine in engines {
        engine.run(site, &format!("run -d --network none --name long {}", idler()))?;
    }
    runc.keep_one(site)?;
    let mut all = everybody(engines, "ENGINE exec long true", "");
    all.push(runc.contender("exec long true"));
    let runs = in_turns(site, effort.of(40, 5), &all)?;
    for engine in engines {
        engine.run(site, "rm -f long")?;
    }
    site.lab.run("h1", &["sh", "-c", &runc.line("delete --force long")])?.success()?;
    Ok(row(("exec.true", "`rconctl exec CONTAINER true`, whole command, median", "ms"), &all, &runs, |ms| ms))
}

fn burst(site: &Site, engines: &[Engine], effort: Effort) -> anyhow::Result<Vec<Row>> {
    let idler = idler();
    let start = format!(
        "for ((n = 0; n < {BURST}; n++)); do ENGINE run -d --network none {idler} & done; wait; \
         (($(ENGINE ps -q | wc -l) == {BURST}))"
    );
    let all = everybody(engines, &start, "ENGINE rm -f $(ENGINE ps -aq)");
    let runs = in_turns_after(site, 0, effort.of(5, 1), &all)?;
    let what = format!("{BURST} containers started at once, until all of them run");
    let burst = row(("start.burst50", &what, "containers/s"), &all, &runs, |ms| BURST as f64 / ms * 1e3);
    // Several, so that what they share counts for none of them.
    for everybody in everybody(engines, &format!("for n in 1 2 3 4 5; do ENGINE run -d --network none {idler}; done"), "") {
        site.lab.run(everybody.host, &["sh", "-c", &everybody.line])?.success()?;
    }
    Ok(vec![burst, memory::shims(site)?])
}

/// A bare OCI runtime on our host.
struct Runc {
    directory: String,
}

impl Runc {
    /// Makes its bundles: one whose process ends at once, one whose process stays.
    fn new(site: &Site) -> anyhow::Result<Self> {
        let version = site.lab.run("h1", &["runc", "--version"])?.success()?;
        eprintln!("peer: {}, with the configuration of `runc spec`", version.lines().next().unwrap_or_default());
        let directory = site.lab.directory().join("runc");
        for (name, arguments) in [("once", &["true"][..]), ("long", &["sleep", "100000"])] {
            let bundle = directory.join(name);
            std::fs::create_dir_all(&bundle)?;
            site.lab.run("h1", &["runc", "spec", "--bundle", &bundle.display().to_string()])?.success()?;
            let path = bundle.join("config.json");
            let mut config: serde_json::Value = serde_json::from_slice(&std::fs::read(&path)?)?;
            config["process"]["terminal"] = false.into();
            config["process"]["args"] = serde_json::json!(arguments);
            config["root"]["path"] = site.rootfs().to_str().into();
            std::fs::write(&path, serde_json::to_vec(&config)?)?;
        }
        Ok(Self { directory: directory.to_str().context("the lab's path is not text")?.to_owned() })
    }

    fn line(&self, arguments: &str) -> String {
        format!("cd {} && runc {arguments}", self.directory)
    }

    fn contender(&self, arguments: &str) -> Contender {
        Contender { name: "runc", host: "h1", line: self.line(arguments), after: String::new() }
    }

    fn keep_one(&self, site: &Site) -> anyhow::Result<()> {
        let line = self.line("run --detach --bundle long long </dev/null >/dev/null 2>&1");
        site.lab.run("h1", &["sh", "-c", &line])?.success()?;
        Ok(())
    }
}
