//! curl, h2load, Chromium and grpcurl as clients of nginx, busybox's CGI, websocketd and etcd. The tasks run on h2, so the proxy of h1
//! reaches them through the routing mesh, and that of h2 directly.

use std::{
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use anyhow::ensure;
use rcon_lab::{Binaries, network::GATEWAY_IPV4};
use rcon_tests::{Cluster, IMAGE, Programs, bind_program, eventually, machine_can};
use serde_json::json;

use super::{SHOP, SHOP_URL, Setup};
use crate::dashboard::browser::Browser;

const HOSTS: [&str; 2] = ["h1", "h2"];
const ON_H2: &str = "--constraint node.hostname==h2";
const ETCD: &str = "etcd.example.org";
const VERSIONS: [(&str, &str); 2] = [("--http1.1", "1.1"), ("--http2", "2")];
/// Prints the request's headers, and the hash of its body.
const ECHO: &str = "#!/bin/sh\nprintf 'Content-Type: text/plain\\r\\n\\r\\n'\nenv\nhead -c ${CONTENT_LENGTH:-0} | sha256sum\n";

/// A program at an absolute path, or where `./dev` puts it beside the build; says so if it is missing.
fn tool(path: &str) -> Option<PathBuf> {
    let program = Binaries::find().inspect_err(|error| eprintln!("SKIPPED: {error}")).ok()?.directory().with_file_name(path);
    if !program.is_file() {
        eprintln!("SKIPPED: `{}` is not installed; `./dev test` does that", program.display());
        return None;
    }
    Some(program)
}

/// Creates a service of one task on h2 that runs `command` in busybox.
fn create(setup: &Setup, name: &str, flags: &str, command: &str) {
    let line = format!("service create -d --no-resolve-image --name {name} {ON_H2} {flags} {IMAGE} {command}");
    setup.cluster.rconctl("h1").line(&line).unwrap();
}

fn start(create: impl FnOnce() -> Cluster) -> Option<Setup> {
    let setup = Setup::start(create)?;
    setup.point(SHOP, &["h1"]);
    setup.enable_acme();
    setup.import_nginx();
    setup.cluster.import_image("h2");
    setup.create_web(1, ON_H2);
    Some(setup)
}

#[test]
fn curl_and_h2load_get_redirects_paths_forwarding_headers_and_streamed_bodies_by_both_versions_of_http() {
    let Some(h2load) = tool("/usr/bin/h2load") else { return };
    let Some(setup) = start(|| Cluster::one_manager(2)) else { return };
    let (script, upload) = (setup.cluster.lab.directory().join("echo"), setup.cluster.lab.directory().join("upload"));
    fs::write(&script, ECHO).unwrap();
    // Larger than every buffer and flow control window on the way.
    fs::write(&upload, (0..1_000_000_u32).flat_map(u32::to_le_bytes).collect::<Vec<u8>>()).unwrap();
    let routes = format!("--route {SHOP}/cgi-bin:80 --route host=intranet.lan,port=80,tls=none");
    let flags = format!("{routes} --mount type=bind,readonly,src={},dst=/echo", script.display());
    create(&setup, "cgi", &flags, "sh -c 'cp /echo /www/cgi-bin/ && chmod +x /www/cgi-bin/echo && exec httpd -f -h /www'");
    setup.wait_for_page(&HOSTS, SHOP_URL);
    for host in HOSTS {
        eventually("the longer prefix is served", || {
            ensure!(setup.page(host, &format!("{SHOP_URL}cgi-bin/echo"))?.contains("REQUEST_METHOD=GET"), "nginx has answered");
            Ok(())
        });
        plain_http(&setup, host);
        for version in VERSIONS {
            routing(&setup, host, version);
            forwarding(&setup, host, version.0, &upload);
        }
        for concurrency in ["--h1 -c 8", "-c 2 -m 32"] {
            let line = format!("{} -n 400 {concurrency} --connect-to {} {SHOP_URL}", h2load.display(), setup.address(host));
            let report = setup.cluster.lab.run("fabric", &["sh", "-c", &line]).unwrap().success().unwrap();
            assert!(report.contains("400 succeeded, 0 failed") && report.contains("400 2xx"), "{report}");
        }
    }
    assert_eq!(setup.pebble.orders(), 1, "neither `tls=none` nor a client's SNI makes an order:\n{}", setup.pebble.log());
}

/// What curl's `--write-out` makes of a response.
fn write_out(setup: &Setup, host: &str, format: &str, arguments: &[&str]) -> String {
    let body = setup.cluster.lab.directory().join("body").display().to_string();
    setup.curl(host, &[&["--output", &body, "--write-out", format], arguments].concat()).unwrap()
}

fn plain_http(setup: &Setup, host: &str) {
    let redirect = write_out(setup, host, "%{http_code} %{redirect_url}", &[&format!("http://{SHOP}/a%20b?c=d")]);
    assert_eq!(redirect, format!("308 {SHOP_URL}a%20b?c=d"));
    assert_eq!(setup.page(host, "http://intranet.lan/").unwrap(), "a page");
    assert_eq!(write_out(setup, host, "%{http_code}", &["http://unknown.example.org/"]), "404");
    setup.curl(host, &["--insecure", "https://unknown.example.org/"]).unwrap_err();
}

fn routing(setup: &Setup, host: &str, (flag, version): (&str, &str)) {
    assert_eq!(write_out(setup, host, "%{http_code} %{http_version}", &[flag, SHOP_URL]), format!("200 {version}"));
    // A prefix ends at a segment boundary, and is matched after dot segments are removed.
    for path in ["cgi-binary", "cgi-bin/../page"] {
        let page = setup.curl(host, &[flag, "--path-as-is", &format!("{SHOP_URL}{path}")]).unwrap();
        assert!(page.starts_with("latest "), "{path}: {page}");
    }
    // This response never ends, so its first lines arrive only if it is streamed.
    let (root, address) = (setup.pebble.root_file(), setup.address(host));
    let curl = format!("curl -sN {flag} --noproxy '*' --cacert {} --connect-to ::{address}: {SHOP_URL}cgi-bin/ticks", root.display());
    let ticks = setup.cluster.lab.run("fabric", &["sh", "-c", &format!("{curl} | head -n 2")]).unwrap();
    assert_eq!(ticks.stdout, "tick\ntick\n");
}

fn forwarding(setup: &Setup, host: &str, flag: &str, upload: &Path) {
    let forged = ["-H", "X-Forwarded-For: 203.0.113.9", "-H", "X-Forwarded-Proto: ftp", "-H", "Forwarded: for=203.0.113.9"];
    let request = [flag, "--data-binary", &format!("@{}", upload.display()), &format!("{SHOP_URL}cgi-bin/echo?a=b")];
    let seen = setup.curl(host, &[&forged[..], &request].concat()).unwrap();
    let hash = String::from_utf8(Command::new("sha256sum").stdin(File::open(upload).unwrap()).output().unwrap().stdout).unwrap();
    let (name, client) = (format!("HTTP_HOST={SHOP}"), format!("HTTP_X_FORWARDED_FOR={GATEWAY_IPV4}"));
    for expected in [name.as_str(), &client, "HTTP_X_FORWARDED_PROTO=https", "QUERY_STRING=a=b", hash.trim()] {
        assert!(seen.lines().any(|line| line == expected), "{flag} through {host}: no `{expected}` in\n{seen}");
    }
    assert!(!seen.contains("203.0.113.9"), "{seen}");
}

#[test]
fn chromiums_websocket_and_a_grpc_stream_outlive_a_renewal_an_upgrade_and_an_update_of_another_service() {
    let tools = ["/usr/bin/certutil", "/usr/bin/websocketd", "etcd/usr/bin/etcd", "grpcurl/bin/grpcurl"].map(tool);
    let [Some(certutil), Some(websocketd), Some(etcd), Some(grpcurl)] = tools else { return };
    let Some(programs) = (Browser::is_installed() && machine_can()).then(Programs::tested) else { return };
    let Some(setup) = start(|| Cluster::one_manager_with(vec![programs.host(); 2])) else { return };
    setup.point(ETCD, &["h1"]);
    create(&setup, "chat", &format!("--route {SHOP}/chat:80 {}", bind_program(&websocketd)), "/bin/program --port=80 cat");
    let flags = format!("--route host={ETCD},port=2379,protocol=h2c {}", bind_program(&etcd));
    let urls = "--listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://127.0.0.1:2379";
    create(&setup, "etcd", &flags, &format!("/bin/program --data-dir /data/etcd {urls} --listen-peer-urls http://127.0.0.1:2380"));
    setup.wait_for_page(&HOSTS, SHOP_URL);

    let browser = open_shop(&setup, &certutil);
    let grpc = Grpc { setup: &setup, program: grpcurl };
    for host in HOSTS {
        eventually("etcd answers", || grpc.put(host, &json!({"key": "ready"})));
        let refusal = format!("{:#}", grpc.put(host, &json!({"key": "k", "lease": 1})).unwrap_err());
        assert!(refusal.contains("NotFound") && refusal.contains("requested lease not found"), "the status is lost: {refusal}");
    }
    let mut watch = grpc.watch("h1");
    let mut exchange = |word: &str| {
        let echo = format!("new Promise((done) => {{ chat.onmessage = (event) => done(event.data); chat.send('{word}'); }})");
        assert_eq!(browser.evaluate(&echo).unwrap(), word);
        // Both directions of the open stream are used: a new watch is requested on it, and reports the write.
        watch.add(word);
        grpc.put("h2", &json!({"key": word, "value": format!("{word}-written")})).unwrap();
        watch.see(&format!("{word}-written"), 1);
    };
    exchange("first");
    setup.renew(SHOP, &HOSTS);
    exchange("renewed");
    for host in HOSTS {
        setup.upgrade(&programs, host);
    }
    exchange("upgraded");
    setup.cluster.rconctl("h1").line("service update -q --no-resolve-image --update-monitor 500ms --image nginx:next web").unwrap();
    exchange("updated");
    eventually("Chromium gets the new page", || {
        let page = browser.evaluate("fetch('/', {cache: 'no-store'}).then((response) => response.text())")?;
        ensure!(page.as_str().is_some_and(|page| page.starts_with("next ")), "{page}");
        Ok(())
    });
}

/// Chromium, which trusts the lab's CA, on the shop's page at h1, with an open WebSocket in the variable `chat`.
fn open_shop<'a>(setup: &'a Setup, certutil: &Path) -> Browser<'a> {
    let (lab, root) = (&setup.cluster.lab, setup.pebble.root_file());
    let home = lab.directory().join("home");
    let store = home.join(".pki/nssdb");
    fs::create_dir_all(&store).unwrap();
    let certutil = format!("{} -d sql:{}", certutil.display(), store.display());
    let trust = format!("{certutil} -N --empty-password && {certutil} -A -n lab -t C,, -i {}", root.display());
    lab.run("fabric", &["sh", "-c", &trust]).unwrap().success().unwrap();

    let browser = Browser::start_in(lab, &home, &format!("MAP {SHOP} {}, MAP * ~NOTFOUND", setup.address("h1")));
    browser.open(&format!("http://{SHOP}/"));
    browser.see("body", "latest ");
    let facts = browser.evaluate("[location.href, isSecureContext, performance.getEntriesByType('navigation')[0].nextHopProtocol]");
    assert_eq!(facts.unwrap(), json!([SHOP_URL, true, "h2"]));
    let connect = format!(
        "new Promise((done, fail) => {{
            window.chat = new WebSocket('wss://{SHOP}/chat');
            chat.onopen = () => done(true);
            chat.onerror = () => fail(new Error('refused'));
        }})"
    );
    eventually("the WebSocket opens", || browser.evaluate(&connect));
    browser
}

/// grpcurl as a client of etcd.
struct Grpc<'a> {
    setup: &'a Setup,
    program: PathBuf,
}

/// An open call of `Watch`.
struct Watch {
    client: Child,
    output: PathBuf,
    count: usize,
}

impl Grpc<'_> {
    fn arguments(&self, host: &str, data: &str, method: &str) -> Vec<String> {
        let directory = self.setup.cluster.lab.directory();
        fs::write(directory.join("etcd.proto"), include_str!("etcd.proto")).unwrap();
        let (root, address) = (self.setup.pebble.root_file(), self.setup.address(host));
        let flags = format!("-cacert {} -authority {ETCD} -import-path {} -proto etcd.proto -d", root.display(), directory.display());
        flags.split(' ').chain([data, &format!("{address}:443"), method]).map(str::to_owned).collect()
    }

    fn put(&self, host: &str, request: &serde_json::Value) -> anyhow::Result<()> {
        let arguments = self.arguments(host, &request.to_string(), "etcdserverpb.KV/Put");
        let words: Vec<&str> = self.program.to_str().into_iter().chain(arguments.iter().map(String::as_str)).collect();
        self.setup.cluster.lab.run("fabric", &words)?.success()?;
        Ok(())
    }

    fn watch(&self, host: &str) -> Watch {
        let output = self.setup.cluster.lab.directory().join("watch.log");
        let file = File::create(&output).unwrap();
        let mut command = self.setup.cluster.lab.command("fabric", self.program.to_str().unwrap()).unwrap();
        command.args(self.arguments(host, "@", "etcdserverpb.Watch/Watch"));
        Watch { client: command.stdin(Stdio::piped()).stdout(file.try_clone().unwrap()).stderr(file).spawn().unwrap(), output, count: 0 }
    }
}

impl Watch {
    fn add(&mut self, key: &str) {
        writeln!(self.client.stdin.as_mut().unwrap(), "{}", json!({"create_request": {"key": key}})).unwrap();
        self.count += 1;
        self.see("created", self.count);
    }

    /// Waits until the responses contain `text` that many times.
    #[track_caller]
    fn see(&self, text: &str, times: usize) {
        eventually(&format!("the stream carries `{text}`"), || {
            let output = fs::read_to_string(&self.output)?;
            ensure!(output.matches(text).count() == times, "{output}");
            Ok(())
        });
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.client.kill();
        let _ = self.client.wait();
    }
}
