//! `rconctl dashboard` in a real browser, from a laptop over ssh.

pub mod browser;
mod scale;
mod stack;
mod volumes;

use anyhow::Context;
use browser::Browser;
use rcon_tests::{Cluster, IMAGE, Laptop, eventually, machine_can};

const SITE: &str = "http://127.0.0.1:7070";
/// Would add an element, and run code, if it were ever parsed as markup.
const HOSTILE: &str = "<img/id=injected/src=x/onerror=alert(1)>";

/// The command, running on the laptop.
struct Dashboard<'a> {
    laptop: &'a Laptop<'a>,
    pid: String,
}

impl<'a> Dashboard<'a> {
    fn start(laptop: &'a Laptop<'a>) -> Self {
        let line = ": >addresses; rconctl -H ssh://gateway dashboard --port 7070 >addresses 2>dashboard.log </dev/null & echo $!";
        Self { laptop, pid: laptop.run(line).unwrap() }
    }

    /// Waits for the address that is printed as that one, from 0.
    fn address(&self, number: usize) -> String {
        eventually("the dashboard prints an address", || {
            let printed = self.laptop.run("cat addresses")?;
            printed.lines().nth(number).map(str::to_owned).context(self.laptop.run("cat dashboard.log")?)
        })
    }

    fn stop(self) {
        self.laptop.run(&format!("kill {}", self.pid)).unwrap();
    }
}

#[test]
fn the_page_follows_a_cluster_from_its_start_through_a_lost_host_and_a_lost_connection() {
    if !machine_can() || !Browser::is_installed() {
        return;
    }
    let cluster = Cluster::hosts_with(Cluster::own_disks(3));
    // Managers refuse such names for nodes, services and containers, but a host outside a cluster can have one.
    rename_h1(&cluster, HOSTILE);
    let Some(laptop) = Laptop::with_access_to(&cluster.lab, "h1") else { return };
    let dashboard = Dashboard::start(&laptop);
    let browser = Browser::start(&cluster.lab, &laptop);
    browser.open(&dashboard.address(0));
    browser.see("h1", &format!("{HOSTILE} is not in a cluster"));
    browser.count("#injected, main img", 0);
    assert_eq!(browser.evaluate("location.href + document.cookie").unwrap(), format!("{SITE}/#/"));
    browser.evaluate("window.neverReloaded = true").unwrap();
    rename_h1(&cluster, "h1");
    browser.see("h1", "h1 is not in a cluster");

    deploy(&cluster, &browser);
    // Nodes are asked for their containers only now and then, so this one starts well before it is looked for.
    let run = format!("run -d --name loop --restart always -v scratch:/data {IMAGE} sh -c 'exit 1'");
    cluster.rconctl("h2").line(&run).unwrap();
    service_view(&cluster, &browser);
    task_and_node_pages(&cluster, &browser);
    network_view(&browser);
    host_failure(&cluster, &browser);
    keyboard_and_narrow_window(&browser);
    denials(&cluster, &browser);

    // The login through ssh fails for as long as the daemon is away.
    cluster.lab.kill("h1", None).unwrap();
    browser.see(".banner", "through ssh");
    browser.count(".stale [data-node]", 3);
    browser.wait("[data-node] header", |nodes| nodes.len() == 3 && nodes.iter().all(|node| node.ends_with("unknown")));
    browser.count(".well.good, .chip.is-good", 0);
    browser.press("3");
    browser.wait(".graph .note", |notes| notes == ["unknown"; 3]);
    browser.see(".network", "containers unknown");
    browser.press("1");
    cluster.lab.start("h1").unwrap();
    browser.see(".connection", "Live");
    browser.count(".banner", 0);
    dashboard.stop();
    browser.see(".banner", "Connection lost.");
    assert_eq!(browser.evaluate("window.neverReloaded").unwrap(), true);
    assert_eq!(browser.errors(), [""; 0]);

    let dashboard = Dashboard::start(&laptop);
    browser.see("h1", "not signed in");
    browser.open(&dashboard.address(0));
    browser.see(".connection", "Live");
}

fn rename_h1(cluster: &Cluster, name: &str) {
    cluster.lab.run("h1", &["busybox", "hostname", name]).unwrap().success().unwrap();
    cluster.lab.kill("h1", None).unwrap();
    cluster.lab.start("h1").unwrap();
}

fn deploy(cluster: &Cluster, browser: &Browser<'_>) {
    cluster.init();
    ["h2", "h3"].iter().for_each(|host| cluster.join(host, "worker"));
    ["h1", "h2", "h3"].iter().for_each(|host| cluster.import_image(host));
    let h1 = cluster.rconctl("h1");
    h1.line("network create --driver overlay --opt encrypted backend").unwrap();
    h1.line(&format!("node update --label-add note={HOSTILE} h2")).unwrap();
    h1.line(&format!(
        "service create -d --no-resolve-image --name web --replicas 3 --network backend --reschedule-after 5s --update-monitor 0s \
         --label note={HOSTILE} --init {IMAGE} sh -c 'while :; do echo \"{HOSTILE}\"; sleep 1; done'"
    ))
    .unwrap();
    for host in ["h1", "h2", "h3"] {
        browser.count(&format!("[data-node={host}] .chip.is-good"), 1);
    }
    browser.see(".figure", "Leader h1");
    browser.wait(".meter.disk", |disks| disks.len() == 3 && disks.iter().all(|disk| disk.contains("B free")));
    browser.wait(".meter b", |loads| loads.len() == 6 && loads.iter().all(|load| load.ends_with('%')));
    browser.see("[data-node=h2] .facts", HOSTILE);
    browser.count("#injected, main img", 0);

    h1.line(&format!("service create -d --no-resolve-image --name gpu --constraint node.labels.gpu==yes {IMAGE} true")).unwrap();
    browser.see(".problem .remedy", "--label-add");
    browser.click(".problem a[href$=gpu]");
    browser.see("tr.why", "scheduling constraints not satisfied on 3 nodes");
    h1.line("service rm gpu").unwrap();
    browser.see(".empty", "There is no service gpu");
}

fn service_view(cluster: &Cluster, browser: &Browser<'_>) {
    browser.press("2");
    browser.click("a[href='#/services/web']");
    browser.see(".service-facts", HOSTILE);
    for slot in 1..=3 {
        browser.see(".log p", &format!("web.{slot}{HOSTILE}"));
    }
    browser.count("#injected, main img", 0);
    browser.wait(".plot strong", |values| matches!(values, [cpu, memory] if cpu.ends_with('%') && memory.ends_with("iB")));
    browser.count(".plot canvas", 2);

    // The long delay holds the update after its first task.
    let h1 = cluster.rconctl("h1");
    h1.line("service update -d --no-resolve-image --update-delay 1h --args 'sh -c \"echo second; exec sleep 1000\"' web").unwrap();
    browser.see(".rollout", "1 of 3 tasks replaced");
    browser.count(".squares .old", 2);
    browser.wait(".log span", |lines| lines.iter().filter(|line| *line == "second").count() == 1);
    h1.line("service update -d --no-resolve-image --update-delay 0s web").unwrap();
    browser.count(".squares .good", 3);
    browser.wait(".log span", |lines| lines.iter().filter(|line| *line == "second").count() == 3);
}

fn task_and_node_pages(cluster: &Cluster, browser: &Browser<'_>) {
    browser.click("td a[href^='#/tasks/']");
    browser.see("h1", "web.1");
    browser.wait(".log span", |lines| lines == ["second"]);

    browser.press("6");
    browser.see("tbody tr", "looph2failing");
    browser.click("td a[href^='#/nodes/']");
    browser.see(".problem", "Container loop on h2 keeps restarting");
    browser.see("[aria-label=Tasks] tbody tr", "web.");
    browser.see("[aria-label=Volumes] tbody tr", "scratchh2in use");
    browser.wait(".figure .value", |values| matches!(values, [_, _, images, _] if images.ends_with("iB")));
    cluster.rconctl("h2").line("rm -f loop").unwrap();
    browser.press("7");
    browser.see("tbody tr", "scratchh2unused");

    let h1 = cluster.rconctl("h1");
    h1.line(&format!("service create -d --no-resolve-image --name yearly --mode replicated-job --schedule @yearly {IMAGE} true")).unwrap();
    browser.press("2");
    browser.see("tbody tr", "yearlyschedulednext run in");
    h1.line("service rm yearly").unwrap();
}

fn network_view(browser: &Browser<'_>) {
    browser.press("3");
    browser.count(".graph .container", 3);
    browser.count(".graph .link.encrypted", 3);
    browser.click("input[name=From]");
    browser.press("web.1\tweb.2\n");
    browser.see(".verdict.good", "checks");
    // The doctor's probes have made those two nodes shake hands.
    browser.wait(".graph .label", |labels| labels.iter().any(|label| ["B/s", " ms", "handshake"].iter().all(|part| label.contains(part))));
    browser.click(".graph .shell[aria-label^='Node h1'] + .container");
    browser.wait(".graph [aria-pressed=true]", |chosen| matches!(chosen, [container] if container.starts_with("web.")));
}

fn denials(cluster: &Cluster, browser: &Browser<'_>) {
    let (h1, policy) = (cluster.rconctl("h1"), "[aria-label='Network policy']");
    let flags = "--no-resolve-image --network backend --update-monitor 0s --init --allow-from web:81";
    h1.line(&format!("service create --name db {flags} {IMAGE} httpd -f -h /www")).unwrap();
    browser.open(&format!("{SITE}/#/services/db"));
    browser.see(&format!("{policy} .service-facts"), "Allow fromweb:81Allow toany address");
    browser.see(&format!("{policy} .empty"), "No denials were reported.");
    browser.see(&format!("{policy} .gaps"), "h3");

    let (request, rows) = (["service", "exec", "web.1", "timeout", "5", "wget", "-qO-", "http://db"], format!("{policy} tbody tr"));
    eventually("the list refuses a request", || {
        h1.fail(&request)?;
        // It prints the rows and then fails, as h3 is down.
        h1.finish(&["network", "denied", "db"])?.stdout.find("80/tcp").context("no denial")
    });
    browser.see(&rows, "webdb80/tcpdenied");
    browser.see(&format!("{policy} code"), "rconctl network denied --suggest db");

    h1.line("service update --policy-mode audit db").unwrap();
    assert_eq!(h1.run(&request).unwrap(), "a page");
    // The client's page has them too, although it has no list.
    browser.open(&format!("{SITE}/#/services/web"));
    browser.see(&format!("{policy} .service-facts"), "Allow fromany container");
    browser.see(&rows, "webdb80/tcppassed in audit");
    browser.press("1");
}

fn host_failure(cluster: &Cluster, browser: &Browser<'_>) {
    browser.press("1");
    browser.see(".well", "No problems");
    cluster.lab.off("h3").unwrap();
    browser.see(".problem", "rconctl node rm h3");
    browser.count("[data-node=h3].down .chip.is-good", 0);
    browser.count(":is([data-node=h1], [data-node=h2]) .chip.is-good", 3);
    browser.press("6");
    browser.see(".gaps", "The containers of h3 are unknown");
    browser.press("4");
    browser.wait("tbody tr", |rows| rows.iter().any(|row| row.contains("h3") && row.contains("ready → down")));
    browser.wait("tbody tr", |rows| rows.first().is_some_and(|newest| newest.contains("taskweb.") && newest.contains("running")));
}

fn keyboard_and_narrow_window(browser: &Browser<'_>) {
    browser.press("1");
    browser.count("[data-node]", 3);
    browser.press("/note=");
    browser.wait("[data-node] h3", |names| names == ["h2"]);
    browser.press("\x1b");
    browser.count("[data-node]", 3);

    let background = || browser.evaluate("getComputedStyle(document.body).backgroundColor");
    let light = background().unwrap();
    browser.press("t");
    eventually("the theme changes", || (background()? != light).then_some(()).context("it has not"));

    browser.resize(360);
    for (view, part) in [
        ("services", "tbody tr"),
        ("services/web", ".log time"),
        ("network", ".graph .shell"),
        ("events", "tbody tr"),
        ("routes", "[aria-label=Routes]"),
        ("containers", ".gaps"),
        ("volumes", "tbody tr"),
        ("nodes/h2", ".figure"),
        ("", ".node"),
    ] {
        browser.open(&format!("{SITE}/#/{view}"));
        browser.see(part, "");
        assert_eq!(browser.evaluate("document.documentElement.scrollWidth <= innerWidth").unwrap(), true, "{view} is too wide");
    }
}

#[test]
fn a_token_works_once_and_other_hosts_origins_and_methods_are_refused() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    cluster
        .rconctl("h1")
        .line(&format!("service create -d --no-resolve-image --name db --replicas 0 -e PASSWORD=hunter2 {IMAGE}"))
        .unwrap();
    let Some(laptop) = Laptop::with_access_to(&cluster.lab, "h1") else { return };
    let dashboard = Dashboard::start(&laptop);
    let token = |number| dashboard.address(number).strip_prefix(&format!("{SITE}/#token=")).unwrap().to_owned();
    let curl =
        |key: &str, rest: &str| laptop.finish(&format!("curl -si --noproxy '*' -H 'Authorization: Bearer {key}' {SITE}{rest}")).stdout;
    let status = |key: &str, rest: &str| curl(key, rest).split(' ').nth(1).unwrap_or_default().to_owned();

    let first = token(0);
    assert_eq!(status(&first, "/api/session -X POST -H 'Host: site.example:7070'"), "403");
    assert_eq!(status(&first, "/api/session -X POST -H 'Origin: http://127.0.0.1:8080'"), "403");
    assert_eq!(status("wrong", "/api/session -X POST"), "401");
    let session = curl(&first, "/api/session -X POST").rsplit('"').nth(1).unwrap().to_owned();
    assert_eq!(status(&first, "/api/session -X POST"), "401");
    let second = token(1);
    for path in ["cluster", "network", "network/n", "services/s", "services/s/t", "doctor -d {}"] {
        for key in ["", &first, &second] {
            assert_eq!(status(key, &format!("/api/{path}")), "401", "{path}");
        }
    }
    assert_eq!(status(&session, "/api/cluster -H 'Host: site.example:7070'"), "403");
    assert_eq!(status(&session, "/api/cluster -X DELETE"), "405");
    assert_eq!(status(&session, "/api/doctor -d nonsense"), "400");
    assert_eq!(status(&session, &format!("/api/doctor -d {}", "x".repeat(5000))), "413");
    assert_eq!(status(&session, "/../Cargo.toml --path-as-is"), "404");
    assert_eq!(status("", "/ -H 'Host: site.example'"), "403");
    assert!(curl("", "/").contains("content-security-policy: default-src 'none'; script-src 'self';"));

    let state = curl(&session, "/api/cluster -N -m 30 | grep -m1 '\"name\":\"db\"'");
    assert!(state.contains("\"status\":\"manager\"") && !state.contains("hunter2"), "{state}");
    assert_eq!(laptop.run("ss -Hltn sport = 7070 | awk '{print $4}'").unwrap(), "127.0.0.1:7070");
}
