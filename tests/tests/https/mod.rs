//! Routes and their certificates, with Pebble as the CA and with real clients outside the cluster. No lab has a path to a public CA.

mod acme;
mod certificate_job;
mod certificates;
mod changes;
mod clients;
mod in_flight;
mod options;
mod other_proxies;
mod outages;
mod proxy;
mod readiness;
mod routes;

use std::net::Ipv4Addr;

use anyhow::{Context, ensure};
use rcon_lab::{Nginx, Pebble, nginx::HEALTH_CHECK, process};
use rcon_tests::{Cluster, Programs, eventually, machine_can};

/// The name of the route that [`Setup::create_web`] makes.
pub const SHOP: &str = "shop.example.org";
/// Its page: the image's tag and the container's host name.
pub const SHOP_URL: &str = "https://shop.example.org/";

/// A cluster beside a CA and a DNS server.
pub struct Setup {
    pub pebble: Pebble,
    pub cluster: Cluster,
    nginx: Nginx,
}

impl Setup {
    /// Makes a cluster and starts the CA, of which the cluster knows nothing yet. `None`, said aloud, if this machine lacks something.
    pub fn start(create: impl FnOnce() -> Cluster) -> Option<Self> {
        let found = machine_can().then(|| Pebble::find().and_then(|_| Nginx::find()))?;
        let nginx = found.inspect_err(|error| eprintln!("SKIPPED: {error}")).ok()?;
        let cluster = create();
        let pebble = Pebble::start(&cluster.lab, Pebble::NINETY_DAYS).unwrap();
        Some(Self { pebble, cluster, nginx })
    }

    /// Tells the cluster to order its certificates from the lab's CA.
    pub fn enable_acme(&self) {
        self.cluster.rconctl("h1").line(&format!("swarm update {}", self.pebble.flags())).unwrap();
    }

    /// Points a name to these hosts.
    pub fn point(&self, name: &str, hosts: &[&str]) {
        self.pebble.set_addresses(name, &self.addresses(hosts)).unwrap();
    }

    pub fn addresses(&self, hosts: &[&str]) -> Vec<Ipv4Addr> {
        hosts.iter().map(|host| self.address(host)).collect()
    }

    pub fn address(&self, host: &str) -> Ipv4Addr {
        self.cluster.lab.status().unwrap().hosts.into_iter().find(|known| known.name == host).unwrap().address
    }

    /// Imports `nginx` and `nginx:next` on h1.
    pub fn import_nginx(&self) {
        self.nginx.import(&self.cluster.lab, "h1", "rconctl").unwrap();
    }

    /// Creates the service `web` of nginx with the route [`SHOP`], and waits for its tasks.
    pub fn create_web(&self, replicas: usize, flags: &str) {
        let h1 = self.cluster.rconctl("h1");
        let common = format!("--name web --replicas {replicas} --route {SHOP}:80 --stop-drain 5s {HEALTH_CHECK}");
        h1.line(&format!("service create -d --no-resolve-image {common} {flags} nginx")).unwrap();
        h1.wait_for_tasks("web", replicas);
    }

    /// Runs curl outside the cluster. Whatever the URL names, it connects to `host`, and it trusts only the lab's CA.
    pub fn curl(&self, host: &str, arguments: &[&str]) -> anyhow::Result<String> {
        let (root, connect) = (self.pebble.root_file().display().to_string(), format!("::{}:", self.address(host)));
        let curl = ["curl", "-sS", "--noproxy", "*", "--max-time", "20", "--cacert", &root, "--connect-to", &connect];
        self.cluster.lab.run("fabric", &[&curl[..], arguments].concat())?.success().with_context(|| format!("through {host}"))
    }

    /// The body of a successful response.
    pub fn page(&self, host: &str, url: &str) -> anyhow::Result<String> {
        self.curl(host, &["--fail-with-body", url])
    }

    /// Waits until a URL answers through each of these hosts.
    #[track_caller]
    pub fn wait_for_page(&self, hosts: &[&str], url: &str) {
        for host in hosts {
            eventually(&format!("{host} serves {url}"), || self.page(host, url));
        }
    }

    /// The serial number of the certificate that a host presents for a name, which must be valid.
    pub fn serial(&self, host: &str, name: &str) -> anyhow::Result<String> {
        let script = r#"openssl s_client -connect "$1:443" -servername "$2" -verify_hostname "$2" -CAfile "$0" -verify_return_error |
            openssl x509 -noout -serial"#;
        let (root, address) = (self.pebble.root_file().display().to_string(), self.address(host).to_string());
        Ok(self.cluster.lab.run("fabric", &["sh", "-c", script, &root, &address, name])?.success()?)
    }

    /// Renews the certificate of a name, and waits until these hosts present the new one.
    #[track_caller]
    pub fn renew(&self, name: &str, hosts: &[&str]) {
        let old = self.serial(hosts[0], name).unwrap();
        self.cluster.rconctl("h1").run(&["certificate", "renew", name]).unwrap();
        for host in hosts {
            eventually(&format!("{host} presents a new certificate"), || {
                ensure!(self.serial(host, name)? != old, "it is still {old}");
                Ok(())
            });
        }
    }

    /// The process ids of `rcond ingress` on a host. After an upgrade, the old one runs until its connections have ended.
    pub fn proxies(&self, host: &str) -> Vec<i32> {
        let init = self.cluster.lab.status().unwrap().hosts.into_iter().find(|known| known.name == host).unwrap().pid.unwrap();
        let running = process::in_pid_namespace_of(init).unwrap();
        running.iter().filter(|process| process.is_called("rcond ingress")).map(|process| process.pid).collect()
    }

    /// Upgrades `rcond` on a host that runs `programs`, and waits until a new proxy runs and the node is back.
    #[track_caller]
    pub fn upgrade(&self, programs: &Programs, host: &str) {
        let old = self.proxies(host);
        programs.upgrade(&self.cluster, host);
        eventually(&format!("{host} runs a new proxy"), || {
            ensure!(self.proxies(host).iter().any(|proxy| !old.contains(proxy)), "it runs only {old:?}");
            let nodes = self.cluster.rconctl("h1").nodes()?;
            ensure!(nodes.iter().all(|node| node.status == "Ready"), "{nodes:?}");
            Ok(())
        });
    }
}
