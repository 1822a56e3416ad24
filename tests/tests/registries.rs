//! Registries as they are: with tokens, outages, rate limits, mirrors, certificates of their own, and behind slow links.

use std::{fs, path::Path, time::Duration};

use rcon_lab::{Daemon, HostOptions};
use rcon_tests::{
    Cluster, IMAGE, eventually, machine_can,
    registry::{Hub, Layout, Registry, Security, TokenRequest, TokenService, Troublemaker, response},
};

/// A host with an image, a registry on its loopback, and a proxy in front of that.
struct Scene {
    registry: Registry,
    proxy: Troublemaker,
    cluster: Cluster,
}

impl Scene {
    fn new(security: Security) -> Option<Self> {
        if !machine_can() || !Registry::is_installed() {
            return None;
        }
        let cluster = Cluster::hosts(1);
        cluster.import_image("h1");
        let registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", security);
        let proxy = Troublemaker::before(&cluster.lab, "h1", &registry.address, "127.0.0.1");
        Some(Self { registry, proxy, cluster })
    }

    /// The same with token authentication, logged in.
    fn with_tokens() -> Option<Self> {
        let scene = Self::new(Security::Tokens)?;
        scene.run(&format!("login -u {} -p {} REGISTRY", Registry::USER, Registry::PASSWORD)).unwrap();
        Some(scene)
    }

    fn tokens(&self) -> &TokenService {
        self.registry.tokens.as_ref().unwrap()
    }

    /// Runs `rconctl`; `REGISTRY` stands for the proxy's address. The error is what it printed.
    fn run(&self, arguments: &str) -> Result<String, String> {
        let logins = self.cluster.lab.directory().join("docker");
        let line = format!("DOCKER_CONFIG={} rconctl {}", logins.display(), arguments.replace("REGISTRY", &self.proxy.address));
        let finished = self.cluster.lab.run("h1", &["sh", "-c", &line]).unwrap();
        if finished.status.success() { Ok(finished.stdout) } else { Err(finished.stderr) }
    }

    fn push_as(&self, name: &str) {
        self.run(&format!("tag {IMAGE} REGISTRY/{name}")).unwrap();
        self.run(&format!("push REGISTRY/{name}")).unwrap();
    }

    fn remove_images(&self) {
        self.run("image prune --all --force").unwrap();
    }

    /// How many requests since the last call start so.
    fn count(&self, start: &str) -> usize {
        self.proxy.requests().iter().filter(|request| request.starts_with(start)).count()
    }
}

fn host_with_settings(config: &Path, settings: &str) -> Cluster {
    fs::write(config, settings).unwrap();
    let daemon = Daemon::Rcond { arguments: vec!["--config".to_owned(), config.display().to_string()] };
    Cluster::hosts_with(vec![HostOptions { daemon, ..HostOptions::default() }])
}

#[test]
fn a_login_names_no_repository_and_a_mount_names_its_source() {
    let Some(scene) = Scene::with_tokens() else { return };
    assert_eq!(scene.tokens().scopes(), [""]);
    scene.push_as("team/web:1");
    assert_eq!(scene.tokens().scopes(), ["repository:team/web:pull,push"], "one token serves the whole push");
    scene.proxy.requests();
    scene.push_as("team/copy:1");
    assert!(scene.tokens().scopes().contains(&"repository:team/copy:pull,push repository:team/web:pull".to_owned()));
    assert_eq!(scene.count("PUT /v2/team/copy/blobs/"), 0, "no blob is uploaded again");
}

#[test]
fn a_registry_whose_root_is_open_is_authorized_with_at_the_first_refusal() {
    let Some(scene) = Scene::with_tokens() else { return };
    scene.proxy.refuse("GET /v2/", 200);
    scene.push_as("team/web:1");
    scene.remove_images();
    scene.proxy.refuse("GET /v2/", 200);
    scene.run("pull REGISTRY/team/web:1").unwrap();
    assert_eq!(scene.proxy.pending_refusals(), []);
}

#[test]
fn every_request_of_a_push_and_a_pull_outlasts_a_transient_failure() {
    let Some(scene) = Scene::with_tokens() else { return };
    let refuse = |requests: &[(&str, u16)]| {
        scene.tokens().fail(2);
        scene.proxy.refuse("GET /v2/", 502);
        for (request, status) in requests {
            scene.proxy.refuse(&request.replace(' ', " /v2/team/web/"), *status);
        }
    };
    refuse(&[("HEAD blobs", 429), ("POST blobs", 503), ("PUT blobs", 500), ("PUT manifests", 504)]);
    scene.push_as("team/web:1");
    scene.remove_images();
    refuse(&[("HEAD manifests", 408), ("GET manifests", 429), ("GET blobs", 503)]);
    scene.run("pull REGISTRY/team/web:1").unwrap();
    assert_eq!(scene.proxy.pending_refusals(), []);
}

#[test]
fn an_outage_of_the_token_service_is_not_reported_as_a_denial() {
    let Some(scene) = Scene::with_tokens() else { return };
    scene.tokens().fail(u32::MAX);
    let complaint = scene.run("pull REGISTRY/team/web:1").unwrap_err();
    assert!(complaint.contains("503") && complaint.contains("token service") && !complaint.contains("denied"), "{complaint}");
}

#[test]
fn an_unchanged_image_costs_no_download_of_its_manifest() {
    let Some(scene) = Scene::new(Security::None) else { return };
    scene.push_as("web:1");
    scene.remove_images();
    scene.run("pull REGISTRY/web:1").unwrap();
    assert_eq!(scene.count("GET /v2/web/manifests/"), 1);
    assert!(scene.run("pull REGISTRY/web:1").unwrap().contains("up to date"));
    assert_eq!(scene.proxy.requests(), ["GET /v2/", "HEAD /v2/web/manifests/1"]);

    scene.proxy.refuse("HEAD", 405);
    scene.run("pull REGISTRY/web:1").unwrap();
    assert_eq!(scene.count("GET /v2/web/manifests/"), 1, "a registry without HEAD is asked by GET");
}

#[test]
fn a_registry_shaped_like_docker_hub_serves_anonymous_pulls_within_its_limit() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let cluster = Cluster::hosts(1);
    let (h1, hub) = (cluster.rconctl("h1"), Hub::start(&cluster.lab, "h1"));
    let name = format!("{}/library/web", hub.front.address);
    assert_eq!(h1.run(&["run", "--rm", "--network", "none", &name]).unwrap(), "the second page");
    assert_eq!(hub.tokens().requests(), [TokenRequest::Anonymous]);
    assert_eq!(hub.remaining(), 98, "the index and one manifest");
    assert_eq!(hub.cdn.requests().len(), 8, "two hops for the configuration and for each layer");

    hub.set_remaining(0);
    assert!(h1.run(&["pull", &name]).unwrap().contains("up to date"));
    h1.run(&["rmi", &name]).unwrap();
    let complaint = h1.fail(&["pull", &name]).unwrap();
    assert!(complaint.contains("pull rate limit") && complaint.contains("21600 s") && complaint.contains("log in"), "{complaint}");
    hub.set_remaining(100);
    assert!(h1.fail(&["pull", &format!("{}/team/private", hub.front.address)]).unwrap().contains("denied"));
}

#[test]
fn a_name_that_redirects_gets_anonymous_tokens_and_its_login_stays_with_it() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let cluster = Cluster::hosts(1);
    let (h1, hub) = (cluster.rconctl("h1"), Hub::start(&cluster.lab, "h1"));
    let alias = Troublemaker::before(&cluster.lab, "h1", &hub.front.address, "127.0.0.1");
    let target = hub.front.address.clone();
    alias.intercept(move |request, _| Some(response(307, &[&format!("Location: http://{target}{}", request.split_once(' ')?.1)], b"")));
    let logins = cluster.lab.directory().join("docker");
    fs::create_dir(&logins).unwrap();
    // The registry's account, in base64.
    fs::write(logins.join("config.json"), format!(r#"{{"auths": {{"{}": {{"auth": "YW5uOnNlY3JldA=="}}}}}}"#, alias.address)).unwrap();
    let logins = logins.to_str().unwrap();

    h1.run(&["--config", logins, "pull", &format!("{}/library/web", alias.address)]).unwrap();
    for command in [vec!["pull", &format!("{}/team/private", alias.address)], vec!["login", "-u", "ann", "-p", "wrong", &alias.address]] {
        let complaint = h1.fail(&[&["--config", logins][..], &command[..]].concat()).unwrap();
        assert!(complaint.contains("gets no credentials"), "{complaint}");
    }
    assert!(hub.tokens().requests().iter().all(|request| *request == TokenRequest::Anonymous));
}

#[test]
fn a_front_end_that_fails_head_requests_and_redirects_writes_serves_a_push_and_a_pull() {
    let Some(scene) = Scene::new(Security::None) else { return };
    let target = scene.registry.address.clone();
    scene.proxy.intercept(move |request, _| match request.split_once(' ')? {
        ("HEAD", _) => Some(response(500, &[], b"")),
        ("PUT", path) => Some(response(307, &[&format!("Location: http://{target}{path}")], b"")),
        _ => None,
    });
    scene.push_as("web:1");
    scene.remove_images();
    scene.run("pull REGISTRY/web:1").unwrap();

    scene.proxy.intercept(|request, _| Some(response(302, &[&format!("Location: {}", request.split_once(' ')?.1)], b"")));
    assert!(scene.run("pull REGISTRY/web:1").unwrap_err().contains("redirects more than 10 times"));
}

#[test]
fn a_pull_waits_for_a_cache_that_answers_after_more_than_half_a_minute() {
    let Some(scene) = Scene::new(Security::None) else { return };
    scene.push_as("web:1");
    let id = scene.run(&format!("image inspect --format '{{{{.Id}}}}' {IMAGE}")).unwrap();
    scene.remove_images();
    let cache = Troublemaker::before(&scene.cluster.lab, "h1", &scene.registry.address, "127.0.0.1");
    cache.delay(Duration::from_secs(32));
    let target = cache.address.clone();
    scene.proxy.intercept(move |request, _| {
        let path = request.strip_prefix("GET ").filter(|path| path.contains("/blobs/") && !path.contains(id.trim()))?;
        Some(response(307, &[&format!("Location: http://{target}{path}")], b""))
    });
    scene.run("pull REGISTRY/web:1").unwrap();
    assert_eq!(cache.requests().len(), 1);
}

#[test]
fn a_plain_layer_is_pushed_compressed_once_and_the_image_stays_as_it_is_stored() {
    let Some(scene) = Scene::new(Security::None) else { return };
    let shell = |line: &str| scene.cluster.lab.run("h1", &["sh", "-c", line]).unwrap().success().unwrap();
    shell("tar -C / -c etc/passwd | rconctl import - plain");
    scene.run("tag plain REGISTRY/plain").unwrap();
    let saved = || scene.run("save plain | sha256sum").unwrap();
    let before = saved();
    scene.run("push REGISTRY/plain").unwrap();
    let manifest = shell(&format!("skopeo inspect --raw --tls-verify=false docker://{}/plain", scene.registry.address));
    assert!(manifest.contains("layer.v1.tar+gzip"), "{manifest}");

    scene.proxy.requests();
    scene.run("push REGISTRY/plain").unwrap();
    assert!(scene.run("pull REGISTRY/plain").unwrap().contains("up to date"));
    assert!(!scene.proxy.requests().iter().any(|request| request.contains("/blobs/") && !request.starts_with("HEAD")));
    assert_eq!(saved(), before);
    scene.remove_images();
    let told = scene.run("pull --platform linux/s390x REGISTRY/plain").unwrap();
    assert!(told.contains("WARNING") && told.contains("(linux/s390x)"), "{told}");
    let quiet = scene.run("pull --quiet --platform linux/s390x REGISTRY/plain 2>&1 >/dev/null").unwrap();
    assert!(quiet.starts_with("WARNING") && quiet.lines().count() == 1, "{quiet}");
}

#[test]
fn another_node_gets_a_pushed_image_by_its_digest_without_the_registry() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    // Only h1 can reach it.
    let registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::None);
    let (h1, name) = (cluster.rconctl("h1"), format!("{}/plain", registry.address));
    cluster.lab.run("h1", &["sh", "-c", &format!("tar -C / -c etc/passwd | rconctl import - {name}")]).unwrap().success().unwrap();
    h1.run(&["push", &name]).unwrap();
    let pinned = h1.run(&["image", "inspect", "--format", "{{index .RepoDigests 0}}", &name]).unwrap();
    cluster.rconctl("h2").run(&["pull", &pinned]).unwrap();
}

#[test]
fn all_tags_of_a_repository_are_pulled() {
    let Some(scene) = Scene::with_tokens() else { return };
    scene.push_as("team/web:1");
    scene.push_as("team/web:2");
    scene.remove_images();
    scene.run("pull --all-tags REGISTRY/team/web").unwrap();
    assert_eq!(scene.run("images --format '{{.Tag}}'").unwrap(), "1\n2\n");
    assert!(scene.run("pull --all-tags REGISTRY/team/web:1").unwrap_err().contains("no tag"));
}

#[test]
fn a_layer_that_takes_longer_than_any_timeout_is_pushed_in_one_request() {
    let Some(scene) = Scene::with_tokens() else { return };
    let layer = scene.cluster.lab.directory().join("layer");
    fs::create_dir(&layer).unwrap();
    let prepare = format!("head -c 3500000 /dev/urandom > {0}/file && tar -C {0} -c . | rconctl import - large", layer.display());
    scene.cluster.lab.run("h1", &["sh", "-c", &prepare]).unwrap().success().unwrap();
    // The layer crosses the loopback twice, so it takes at least 35 s.
    let shape = "ip link set lo mtu 1500 && tc qdisc add dev lo root tbf rate 1600kbit burst 16kb latency 400ms";
    if !scene.cluster.lab.run("h1", &["sh", "-c", shape]).unwrap().status.success() {
        return eprintln!("SKIPPED: this kernel has no tbf queueing discipline");
    }
    scene.run("tag large REGISTRY/team/large").unwrap();
    scene.run("push REGISTRY/team/large").unwrap();
    assert_eq!(scene.count("PUT /v2/team/large/blobs/"), 2, "the layer and the configuration");
}

#[test]
fn a_pull_goes_on_to_the_next_mirror_when_one_lacks_a_blob() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let config = directory.path().join("rcond.toml");
    let cluster = host_with_settings(&config, "");
    let registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::None);
    let (from, to) = (Layout::make(&cluster.lab).image("base"), format!("docker://{}/library/web", registry.address));
    cluster.lab.run("h1", &["skopeo", "copy", "--quiet", "--dest-tls-verify=false", &from, &to]).unwrap().success().unwrap();
    let lacking = Troublemaker::before(&cluster.lab, "h1", &registry.address, "127.0.0.1");
    fs::write(&config, format!("registry_mirrors = [\"http://{}\", \"http://{}\"]", lacking.address, registry.address)).unwrap();
    cluster.lab.kill("h1", None).unwrap();
    cluster.lab.start("h1").unwrap();
    let h1 = cluster.rconctl("h1");
    eventually("the daemon answers", || h1.run(&["info"]));

    lacking.refuse("GET /v2/library/web/blobs/", 404);
    h1.run(&["pull", "web"]).unwrap();
    assert_eq!(lacking.pending_refusals(), []);
}

#[test]
fn a_self_signed_registry_that_wants_a_client_certificate_takes_the_files_of_its_directory() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let settings = format!("registry_certificates = \"{}\"", directory.path().display());
    let cluster = host_with_settings(&directory.path().join("rcond.toml"), &settings);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    let registry = Registry::start(&cluster.lab, "h1", "10.99.0.11:5443", Security::ClientCertificate);
    let (name, certificates) = (format!("{}/web", registry.address), directory.path().join(&registry.address));
    fs::create_dir(&certificates).unwrap();
    let install = |file: &str| fs::copy(registry.authority.as_ref().unwrap().with_file_name(file), certificates.join(file)).unwrap();
    h1.run(&["tag", IMAGE, &name]).unwrap();

    let complaint = h1.fail(&["push", &name]).unwrap();
    assert!(complaint.contains("unknown authority") && complaint.contains("ca.crt"), "{complaint}");
    install("ca.crt");
    assert!(!h1.fail(&["push", &name]).unwrap().contains("unknown authority"));
    install("client.cert");
    install("client.key");
    h1.run(&["push", &name]).unwrap();
}
