//! What a request costs the proxy. All proxies run on one host with the same certificate, in front of the same image of nginx.

use std::fs;
use std::net::Ipv4Addr;
use std::process::Stdio;
use std::time::Instant;

use anyhow::{Context, ensure};
use rcon_lab::Binaries;

use super::{NAME, create_web, processes, rconctl, seconds_until_served};
use crate::bench::node_scale::{cpu_seconds, resident_megabytes};
use crate::bench::site::Site;
use crate::bench::{Effort, Row};

/// The id of each row, what it says of the client, and h2load's flags. Both keep 32 requests in flight, which Caddy's default pool holds.
const LOADS: [(&str, &str, &str); 2] =
    [("https.cpu", "HTTP/1.1 on 32 connections", "--h1 -c 32"), ("https.cpu.h2", "HTTP/2 on 4 connections", "-c 4 -m 8")];

const CADDY: &str = "{
    admin off
    auto_https off
    persist_config off
}
https://NAME:PORT {
    tls DIRECTORY/cert.pem DIRECTORY/key.pem
    reverse_proxy BACKEND:80
}
";
const TRAEFIK: &str = "tls:
  certificates: [{certFile: DIRECTORY/cert.pem, keyFile: DIRECTORY/key.pem}]
http:
  routers:
    web: {rule: 'Host(`NAME`)', service: web, tls: {}}
  services:
    web: {loadBalancer: {servers: [{url: 'http://BACKEND:80'}]}}
";

/// Another proxy, with its default settings. It writes no access log, and contacts nobody.
struct Peer {
    name: &'static str,
    /// Where `./dev bench` installs it, beside the programs of the build.
    prefix: &'static str,
    port: u16,
    file: &'static str,
    configuration: &'static str,
    arguments: &'static str,
}

const PEERS: [Peer; 2] = [
    Peer {
        name: "caddy",
        prefix: "caddy",
        port: 8443,
        file: "caddy.conf",
        configuration: CADDY,
        arguments: "run --adapter caddyfile --config caddy.conf",
    },
    Peer {
        name: "traefik",
        prefix: "conda",
        port: 9443,
        file: "routes.yaml",
        configuration: TRAEFIK,
        arguments: "--global.checknewversion=false --entrypoints.https.address=:9443 --providers.file.filename=routes.yaml",
    },
];

/// A proxy that answers.
struct Proxy {
    name: &'static str,
    url: String,
    process: i32,
}

/// Measures the proxies in turns.
pub fn run(effort: Effort) -> anyhow::Result<Vec<Row>> {
    let site = Site::managers(1)?;
    let (directory, address) = (site.lab.directory(), site.host("h1")?.address);
    let make = format!(
        "cd \"$0\" && openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 -keyout key.pem -out cert.pem \
         -subj /CN={NAME} -addext subjectAltName=DNS:{NAME} -addext basicConstraints=CA:FALSE \
         && rconctl certificate create --cert cert.pem --key key.pem shop"
    );
    site.lab.run("h1", &["sh", "-c", &make, &directory.display().to_string()])?.success()?;
    create_web(&site, &format!("--route {NAME}:80"))?;
    let mut proxies = vec![Proxy::find(&site, "ours", "rcond ingress", 443)?];
    rconctl(&site, "run -d --name backend nginx")?;
    let backend = rconctl(&site, "inspect --format '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' backend")?;
    for peer in &PEERS {
        proxies.extend(peer.start(&site, &backend).inspect_err(|error| eprintln!("peer {}: no number: {error:#}", peer.name)));
    }

    let memory = proxies.iter().map(|proxy| Ok(vec![resident_megabytes(proxy.process)?])).collect::<anyhow::Result<Vec<_>>>()?;
    let mut rows = Vec::new();
    for (id, client, flags) in LOADS {
        let mut runs = vec![Vec::new(); proxies.len()];
        // The first round fills the pools.
        for round in 0..=effort.of(5, 1) {
            for (proxy, runs) in proxies.iter().zip(&mut runs) {
                let requests = if round == 0 { 1000 } else { effort.of(40_000, 4000) };
                let microseconds = proxy.microseconds_per_request(&site, address, flags, requests)?;
                runs.extend((round > 0).then_some(microseconds));
            }
        }
        rows.push(row(&proxies, (id, &format!("the proxy's CPU time for one request, {client}, median"), "µs"), &runs));
    }
    rows.push(row(&proxies, ("https.rss", "its resident memory after one request", "MB"), &memory));
    Ok(rows)
}

/// A row with an id, words and a unit, of the runs of each proxy.
fn row(proxies: &[Proxy], (id, what, unit): (&str, &str, &str), runs: &[Vec<f64>]) -> Row {
    let ours = Row::new(id, what, unit, runs[0].clone());
    proxies.iter().zip(runs).skip(1).fold(ours, |row, (peer, runs)| row.beside(peer.name, runs))
}

impl Peer {
    fn start(&self, site: &Site, backend: &str) -> anyhow::Result<Proxy> {
        let program = Binaries::find()?.directory().with_file_name(self.prefix).join("bin").join(self.name);
        ensure!(program.is_file(), "`{}` is not installed; `./dev bench` does that", program.display());
        let (program, directory) = (program.display().to_string(), site.lab.directory().display().to_string());
        let version = site.lab.run("h1", &[&program, "version"])?.success()?;
        eprintln!("peer {}: {}; {}", self.name, version.lines().next().unwrap_or_default(), self.arguments);
        let values = [("NAME", NAME), ("PORT", &self.port.to_string()), ("BACKEND", backend), ("DIRECTORY", &directory)];
        let configuration = values.iter().fold(self.configuration.to_owned(), |text, (key, value)| text.replace(key, value));
        fs::write(site.lab.directory().join(self.file), configuration)?;
        let script = format!(r#"cd "$0" && HOME=$0 XDG_DATA_HOME=$0 XDG_CONFIG_HOME=$0 exec "$1" {}"#, self.arguments);
        let mut command = site.lab.command("h1", "sh")?;
        // It ends with its host.
        command.args(["-c", &script, &directory, &program]).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        Proxy::find(site, self.name, self.name, self.port)
    }
}

impl Proxy {
    /// Waits until the process with that title serves the page on a port of h1.
    fn find(site: &Site, name: &'static str, title: &str, port: u16) -> anyhow::Result<Self> {
        let url = format!("https://{NAME}:{port}/");
        seconds_until_served(site, &site.lab.directory().join("cert.pem"), &[site.host("h1")?.address], &url, Instant::now())?;
        let process = *processes(site, "h1", title)?.first().with_context(|| format!("h1 runs no `{title}`"))?;
        Ok(Self { name, url, process })
    }

    fn microseconds_per_request(&self, site: &Site, address: Ipv4Addr, flags: &str, requests: usize) -> anyhow::Result<f64> {
        let line = format!("h2load -n {requests} {flags} --connect-to {address} {}", self.url);
        let before = cpu_seconds(&[self.process])?;
        let report = site.lab.run("fabric", &["sh", "-c", &line])?.success()?;
        let seconds = cpu_seconds(&[self.process])? - before;
        ensure!(report.contains(&format!("status codes: {requests} 2xx")), "requests to {} failed:\n{report}", self.name);
        Ok(seconds * 1e6 / requests as f64)
    }
}
