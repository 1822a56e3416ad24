//! The options of routes, from a Compose file to curl and Chromium. The tasks run on h2, so the proxy of h1 reaches them through the mesh.

use std::{collections::BTreeSet, fs};

use anyhow::ensure;
use rcon_lab::{HostOptions, network::GATEWAY_IPV4};
use rcon_tests::{Cluster, Docker, IMAGE, eventually, machine_can};

use super::{Setup, outages::power_on, routes::wait_for_status};
use crate::{dashboard::browser::Browser, nat::cluster_of};

const HOSTS: [&str; 2] = ["h1", "h2"];
const ADMIN: &str = "https://app.example.net/admin";
/// The open routes that lead to the port and the paths of the protected ones.
const BYPASSES: &str = "--unprotect '*.plain.test/admin' --unprotect '*.plain.test/office' \
    --unprotect app.example.net/api/admin --unprotect app.example.net/api/office";
/// With the passwords `first` and `second`.
const USERS: [&str; 2] = [
    "ann:$2y$04$abcdefghijklmnopqrstuuvybHXQqehXl2NdtAhT6BAmwe6EZ8HOi\n",
    "ann:$2y$04$abcdefghijklmnopqrstuu0m4FNu/b0Ul0dVXpD5yXn5kdSneXCgS\n",
];
const NGINX: &str = r#"daemon off;
user root;
pid /tmp/nginx.pid;
events {}
http {
    access_log off;
    server {
        listen 80;
        listen 443 ssl;
        ssl_protocols TLSv1.2 TLSv1.3;
        ssl_certificate /site/task.crt;
        ssl_certificate_key /site/task.key;
        location /task { return 200 $hostname; }
        location / { return 200 "$scheme $request_uri [$http_x_forwarded_prefix]"; }
    }
}
"#;
const COMPOSE: &str = r#"
services:
  web:
    image: nginx
    command: nginx -e stderr -c /site/nginx.conf
    volumes: [".:/site:ro"]
    deploy:
      replicas: 2
      placement: {constraints: [node.hostname==h2]}
      x-rcon:
        routes:
          - {host: "*.example.net", port: 443, protocol: https}
          - {host: app.example.net, port: 80, sticky: true}
          - {host: app.example.net, path: /admin, port: 80, auth: users}
          - {host: app.example.net, path: /office, port: 80, allow: [192.0.2.0/24, "2001:db8::/32"]}
          - app.example.net/api:80,strip
          - {host: www.example.org, redirect: app.example.net}
          - {host: mail.example.org, port: 443, tls: passthrough}
          - "*.plain.test:80,tls=none,sticky"
secrets:
  users: {file: users}
"#;

#[test]
fn every_option_works_on_each_ingress_node_and_lasts_through_a_rollback_and_a_reboot() {
    let Some(setup) = Setup::start(|| Cluster::one_manager(2)) else { return };
    let site = Site::deploy(&setup);
    HOSTS.into_iter().for_each(|host| site.check(host, "ann:first"));
    eventually("all routes serve", || {
        let states = site.shell("rconctl route ls --format '{{.State}}{{.Error}}'")?;
        ensure!(states.lines().eq(["serving"; 8]), "{states}");
        Ok(())
    });
    site.rotate_passwords();
    site.open_and_roll_back();
    site.stay_on_a_task();
    site.stand_behind_a_load_balancer();
    setup.cluster.lab.off("h1").unwrap();
    power_on(&setup, "h1");
    site.check("h1", "ann:second");
    site.shell("rconctl service create -d --no-resolve-image --replicas 0 --name staff --route app.example.net/staff:80,allow=::1 nginx")
        .unwrap();
    let opens_staff = |command: &str| {
        site.refuses(
            command,
            "app.example.net/staff would no longer be protected by `allow`: the route app.example.net of service `site_web`",
        );
        site.shell(&format!("{command} --unprotect app.example.net/staff")).unwrap();
    };
    opens_staff("rconctl service rm staff");
    let staff = "services: {staff: {image: nginx, deploy: {replicas: 0, x-rcon: {routes: ['app.example.net/staff:80,allow=::1']}}}}";
    fs::write(format!("{}/staff.yaml", site.directory), staff).unwrap();
    site.shell("rconctl stack deploy -d --resolve-image never -c compose.yaml -c staff.yaml site").unwrap();
    opens_staff("rconctl stack rollback -d site");
}

/// The stack `site`, with the directory of its files.
struct Site<'a> {
    setup: &'a Setup,
    directory: String,
}

impl<'a> Site<'a> {
    fn deploy(setup: &'a Setup) -> Self {
        let directory = setup.cluster.lab.directory().join("site");
        fs::create_dir(&directory).unwrap();
        for (name, text) in
            [("nginx.conf", NGINX), ("compose.yaml", COMPOSE), ("users", "ann:plain"), ("first", USERS[0]), ("second", USERS[1])]
        {
            fs::write(directory.join(name), text).unwrap();
        }
        let site = Self { setup, directory: directory.display().to_string() };
        for (name, host, curve) in [("wildcard", "*.example.net", "P-256"), ("task", "mail.example.org", "P-521")] {
            let key = format!("-newkey ec -pkeyopt ec_paramgen_curve:{curve} -nodes -keyout {name}.key");
            let names = format!("-subj /CN={name} -addext 'subjectAltName=DNS:{host}' -addext basicConstraints=CA:FALSE");
            site.shell(&format!("openssl req -x509 -days 90 {key} {names} -out {name}.crt")).unwrap();
        }
        site.shell(&format!("cat wildcard.crt task.crt {} >roots", setup.pebble.root_file().display())).unwrap();
        for name in ["www.example.org", "mail.example.org", "app.example.net"] {
            setup.point(name, &["h1"]);
        }
        setup.enable_acme();
        setup.import_nginx();
        site.shell("rconctl certificate create --cert wildcard.crt --key wildcard.key wildcard").unwrap();
        let deploy = "rconctl stack deploy -d --resolve-image never -c compose.yaml site";
        site.refuses(deploy, "line 1 of the htpasswd file");
        site.shell("cp first users").unwrap();
        site.refuses(deploy, "would lead to the same port and path as app.example.net/admin");
        site.refuses(deploy, BYPASSES);
        site.shell(&format!("{deploy} {BYPASSES}")).unwrap();
        setup.cluster.rconctl("h1").wait_for_tasks("site_web", 2);
        site
    }

    fn shell(&self, script: &str) -> anyhow::Result<String> {
        Ok(self.setup.cluster.lab.run("h1", &["sh", "-c", &format!("cd {} && {script}", self.directory)])?.success()?)
    }

    #[track_caller]
    fn refuses(&self, command: &str, reason: &str) {
        let message = self.shell(&format!("! {command} 2>&1")).unwrap();
        assert!(message.contains(reason), "{message}");
    }

    /// The body, the status and the target of any redirect.
    fn get(&self, host: &str, arguments: &[&str]) -> anyhow::Result<String> {
        let roots = format!("{}/roots", self.directory);
        self.setup.curl(host, &[&["--cacert", &roots, "-w", " %{http_code}%{redirect_url}"], arguments].concat())
    }

    #[track_caller]
    fn see(&self, host: &str, arguments: &[&str], end: &str) {
        eventually(&format!("{host} answers {arguments:?} with `{end}`"), || {
            let response = self.get(host, arguments)?;
            ensure!(response.ends_with(end), "{response}");
            Ok(())
        });
    }

    fn check(&self, host: &str, login: &str) {
        eventually(&format!("{host} protects both paths"), || {
            let responses = [self.get(host, &[ADMIN])?, self.get(host, &["https://app.example.net/office"])?];
            assert!(responses.iter().all(|response| !response.ends_with("200")), "{responses:?}");
            ensure!(responses[0].ends_with("401") && responses[1].ends_with("403"), "{responses:?}");
            Ok(())
        });
        self.see(host, &["https://any.example.net/a"], "https /a [] 200");
        self.see(host, &["http://two.labels.example.net/"], "404");
        self.see(host, &["https://app.example.net/a"], "http /a [] 200");
        self.see(host, &["https://app.example.net/api/a?b"], "http /a?b [/api] 200");
        self.see(host, &["-u", login, ADMIN], "http /admin [] 200");
        self.see(host, &["https://www.example.org/a?b"], "308https://app.example.net/a?b");
        let of_task = format!("{}/task.crt", self.directory);
        self.see(host, &["--cacert", &of_task, "https://mail.example.org/a"], "https /a [] 200");
    }

    fn rotate_passwords(&self) {
        self.refuses("rconctl secret rm site_users", "in use by route app.example.net/admin of service `site_web`");
        self.refuses("rconctl secret update site_users nginx.conf", "is the `auth` of app.example.net/admin");
        self.shell("rconctl secret update site_users second").unwrap();
        for host in HOSTS {
            self.see(host, &["-u", "ann:second", ADMIN], "200");
            self.see(host, &["-u", "ann:first", ADMIN], "401");
        }
    }

    fn open_and_roll_back(&self) {
        let docker = Docker::rcon(&self.setup.cluster.lab, "h1");
        let routes = || self.shell("rconctl service inspect --format '{{json .Spec.Routes}}' site_web").unwrap();
        let (before, mut service) = (routes(), docker.get("/services/site_web").unwrap());
        service["Spec"]["Labels"]["by"] = "docker".into();
        let target = format!("/services/site_web/update?version={}", service["Version"]["Index"]);
        assert_eq!(docker.request("POST", &target, &service["Spec"]).unwrap().status, 200);
        assert_eq!(routes(), before);

        // The flag names the protected route, so it needs no `--unprotect`.
        self.shell("rconctl service update -d --route-add app.example.net/admin:80 site_web").unwrap();
        self.see("h2", &[ADMIN], "200");
        self.shell("rconctl service rollback -d site_web").unwrap();
        self.see("h2", &[ADMIN], "401");
        assert_eq!(routes(), before);
    }

    fn stay_on_a_task(&self) {
        let task = |host: &str, client: usize| {
            let jar = format!("{}/cookies-{client}", self.directory);
            self.get(host, &["-f", "-b", &jar, "-c", &jar, "https://app.example.net/task"]).unwrap()
        };
        let mut tasks = vec![task("h1", 0)];
        eventually("new clients reach both tasks", || {
            tasks.push(task("h1", tasks.len()));
            ensure!(tasks.first() != tasks.last(), "{tasks:?}");
            Ok(())
        });
        let clients = [0, tasks.len() - 1];
        let stay = |expected: [&String; 2]| {
            for (client, expected) in clients.into_iter().zip(expected) {
                HOSTS.repeat(3).into_iter().for_each(|host| assert_eq!(&task(host, client), expected, "through {host}"));
            }
        };
        self.shell("rconctl service scale -d site_web=3").unwrap();
        self.setup.cluster.rconctl("h1").wait_for_tasks("site_web", 3);
        stay(clients.map(|client| &tasks[client]));
        self.stay_with_chromium();
        self.shell("rconctl service update -q --force --replicas 2 --update-monitor 0 site_web").unwrap();
        let moved = clients.map(|client| task("h1", client));
        assert!(moved.iter().all(|task| !tasks.contains(task)), "{moved:?}");
        stay(moved.each_ref());
    }

    /// Cookies ignore the port, so two ports stand for two addresses of one name.
    fn stay_with_chromium(&self) {
        if !Browser::is_installed() {
            return;
        }
        let [h1, h2] = HOSTS.map(|host| self.setup.address(host));
        let rules = format!("MAP a.plain.test:8001 {h1}:80, MAP a.plain.test:8002 {h2}:80, MAP * ~NOTFOUND");
        let browser = Browser::start_in(&self.setup.cluster.lab, self.directory.as_ref(), &rules);
        let mut tasks = BTreeSet::new();
        for port in [8001, 8002] {
            browser.open(&format!("http://a.plain.test:{port}/{port}"));
            browser.see("body", &format!("http /{port}"));
            let fetch = "Promise.all([...Array(12).keys()].map((number) => fetch(`/task?${number}`).then((response) => response.text())))";
            tasks.extend(browser.evaluate(fetch).unwrap().as_array().unwrap().iter().map(ToString::to_string));
        }
        assert_eq!(tasks.len(), 1, "{tasks:?}");
    }

    fn stand_behind_a_load_balancer(&self) {
        let forwarded = ["-H", "X-Forwarded-For: 192.0.2.7", "https://app.example.net/office"];
        self.see("h1", &forwarded, "403");
        self.shell(&format!("rconctl swarm update --trusted-proxy {GATEWAY_IPV4} --default-certificate wildcard")).unwrap();
        self.see("h1", &forwarded, "200");
        let health = format!("https://{}/.well-known/rcon/health", self.setup.address("h1"));
        self.see("h1", &["-k", &health], "200");
        self.shell("rconctl node update --availability drain h1").unwrap();
        self.see("h1", &["-k", &health], "503");
        self.see("h2", &["-k", &health], "200");
    }
}

/// One node with the service `web`, whose route is open.
fn open_route() -> Option<Cluster> {
    let cluster = machine_can().then(|| cluster_of(vec![HostOptions::default()]))?;
    let flags = "--name web --stop-grace-period 1s --update-monitor 500ms --rollback-monitor 500ms --route a.test:80,tls=none";
    cluster.rconctl("h1").line(&format!("service create -d --no-resolve-image {flags} {IMAGE} httpd -f -h /www")).unwrap();
    wait_for_status(&cluster, "h1", "a.test", "200");
    Some(cluster)
}

#[test]
fn a_manual_rollback_opens_a_route_only_if_it_names_it_and_an_automatic_one_never() {
    let Some(cluster) = open_route() else { return };
    let h1 = cluster.rconctl("h1");
    let protect = "--route-add=a.test:80,tls=none,allow=192.0.2.1";
    h1.run(&["service", "update", "-q", protect, "web"]).unwrap();
    let refusal = h1.fail(&["service", "rollback", "-q", "web"]).unwrap();
    assert!(refusal.contains("a.test would no longer be protected by `allow`") && refusal.contains("`--unprotect a.test`"), "{refusal}");
    wait_for_status(&cluster, "h1", "a.test", "403");
    h1.line("service rollback -q --unprotect a.test web").unwrap();
    wait_for_status(&cluster, "h1", "a.test", "200");

    let failing = ["service", "update", "-q", protect, "--entrypoint=/absent", "--update-failure-action=rollback", "web"];
    let automatic = h1.fail(&failing).unwrap();
    for output in [automatic, h1.line("service inspect --pretty web").unwrap()] {
        assert!(output.contains("service `web` keeps the protection of a.test"), "{output}");
    }
    wait_for_status(&cluster, "h1", "a.test", "403");
}

#[test]
fn the_health_check_of_routes_fails_when_the_host_shuts_down() {
    let Some(cluster) = open_route() else { return };
    let shell = |script: &str| cluster.lab.run("h1", &["sh", "-c", script]).unwrap().success().unwrap();
    let health = || shell("curl -s --noproxy '*' --max-time 10 -w '%{http_code}' 127.0.0.1/.well-known/rcon/health");
    assert_eq!(health(), "ok\n200");
    shell(&format!("kill -s PWR $(cat {}/h1/data/lock)", cluster.lab.directory().display()));
    eventually("the health check fails", || {
        let response = health();
        ensure!(response == "draining\n503", "{response}");
        Ok(())
    });
}
