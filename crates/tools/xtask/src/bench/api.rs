//! `api`: Docker's own clients against rcon's socket and against a Docker Engine, each on a host of its own.

use std::fs;

use anyhow::{Context, ensure};
use rcon_lab::{Binaries, DockerEngine, rootfs};

use super::contest::{Contender, in_turns, in_turns_after, row};
use super::site::{IMAGE, Site};
use super::{Effort, Row};

const SERVICES: usize = 10;
const ATTACH_BYTES: u64 = 1 << 30;

/// An engine's name, host and socket.
struct Side(&'static str, &'static str, String);

/// Measures both alternately.
pub fn run(effort: Effort) -> anyhow::Result<Vec<Row>> {
    let tools = Binaries::find()?.directory().with_file_name("conda").join("bin");
    ensure!(tools.join("docker-compose").is_file(), "Docker's clients are not in `{}`; `./dev bench` installs them", tools.display());
    let site = Site::beside_peers()?;
    let engine = DockerEngine::start_with_networks(&site.lab, "h2")?;
    let mut sides = vec![Side("rcon", "h1", "/run/rcond/docker.sock".into())];
    match &engine {
        Some(engine) => sides.push(Side("docker", "h2", engine.socket().display().to_string())),
        None => eprintln!("peer docker: not installed"),
    }
    let directory = site.lab.directory();
    let bench =
        Clients { site: &site, sides, prefix: format!("PATH={}:$PATH DOCKER_CONFIG={}/client", tools.display(), directory.display()) };
    rootfs::make(&site.rootfs(), "")?;
    bench.on_each(&format!("tar -C {} -c . | docker import - {IMAGE}", site.rootfs().display()))?;
    for version in bench.on_each("docker version -f 'CLI {{.Client.Version}}, server {{.Server.Version}}'; docker-compose version")? {
        eprintln!("{}", version.replace('\n', "; "));
    }
    Ok(vec![bench.start(effort)?, bench.compose(effort)?, bench.attach(effort)?, bench.list(effort)?])
}

struct Clients<'a> {
    site: &'a Site,
    sides: Vec<Side>,
    /// The variables that select the clients.
    prefix: String,
}

impl Clients<'_> {
    fn contenders(&self, line: &str) -> Vec<Contender> {
        let contender = |Side(name, host, socket): &Side| Contender {
            name,
            host,
            line: format!("export {} SOCKET={socket} DOCKER_HOST=unix://{socket}; {line}", self.prefix),
            after: String::new(),
        };
        self.sides.iter().map(contender).collect()
    }

    fn on_each(&self, line: &str) -> anyhow::Result<Vec<String>> {
        let run = |contender: Contender| {
            let output = self.site.lab.run(contender.host, &["bash", "-c", &contender.line])?.success();
            Ok(output.with_context(|| format!("{}: {line}", contender.name))?.trim_end().to_owned())
        };
        self.contenders(line).into_iter().map(run).collect()
    }

    fn start(&self, effort: Effort) -> anyhow::Result<Row> {
        let all = self.contenders(&format!("docker run --rm {IMAGE} true"));
        let runs = in_turns(self.site, effort.of(30, 3), &all)?;
        Ok(row(("api.run", &format!("`docker run --rm {IMAGE} true`, whole command, median"), "ms"), &all, &runs, |ms| ms))
    }

    fn compose(&self, effort: Effort) -> anyhow::Result<Row> {
        let file = self.site.lab.directory().join("compose.yaml");
        let service = |n: usize| format!("  s{n}: {{image: {IMAGE}, pull_policy: never, command: sleep 100000, stop_signal: SIGKILL}}\n");
        fs::write(&file, format!("name: bench\nservices:\n{}", (0..SERVICES).map(service).collect::<String>()))?;
        let compose = format!("docker-compose --progress quiet -f {}", file.display());
        let all = self.contenders(&format!("{compose} up --wait && {compose} down"));
        let runs = in_turns_after(self.site, 1, effort.of(5, 1), &all)?;
        Ok(row(("api.compose10", "Compose's `up --wait` and `down` of 10 services, median", "s"), &all, &runs, |ms| ms / 1e3))
    }

    fn attach(&self, effort: Effort) -> anyhow::Result<Row> {
        let pipe = format!("head -c {ATTACH_BYTES} /dev/zero | docker run --rm -i --network none --log-driver none {IMAGE} cat");
        let all = self.contenders(&format!("(($({pipe} | wc -c) == {ATTACH_BYTES}))"));
        let runs = in_turns_after(self.site, 0, effort.of(3, 1), &all)?;
        let rate = |ms: f64| ATTACH_BYTES as f64 / 1e3 / ms;
        Ok(row(("api.attach", "1 GiB through `docker run -i … cat` and back, without a log, median", "MB/s"), &all, &runs, rate))
    }

    fn list(&self, effort: Effort) -> anyhow::Result<Row> {
        let (count, curl) = (effort.of(1000, 50), "curl -sSf --unix-socket $SOCKET");
        let body = format!(r#"{{"Image": "{IMAGE}", "Cmd": ["true"], "Labels": {{"app": "bench"}}}}"#);
        let create = format!("'http://localhost/containers/create?name=c[1-{count}]'");
        self.on_each(&format!("{curl} -H 'Content-Type: application/json' -d '{body}' {create} >/dev/null"))?;
        let listed = self.on_each("docker ps -aq | wc -l")?;
        ensure!(listed.iter().all(|listed| *listed == count.to_string()), "{listed:?} containers instead of {count}");
        let all = self.contenders(&format!("{curl} 'http://localhost/containers/json?all=1' >/dev/null"));
        let runs = in_turns(self.site, effort.of(30, 3), &all)?;
        let what = format!("`GET /containers/json?all=1` with {count} containers, whole `curl` command, median");
        Ok(row(("api.list1000", &what, "ms"), &all, &runs, |ms| ms))
    }
}
