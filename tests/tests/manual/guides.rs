//! Each guide runs in a lab that has what the guide assumes.

use rcon_lab::{Daemon, HostOptions, Nat, Pebble, Site, Workload};
use rcon_tests::{Cluster, eventually, machine_can};

use super::{application, backups, database, files, read, reference::assert_metrics_are_documented, script};

const GETTING_STARTED: &str = "docs/getting-started.md";
const LOST_HOST: &str = "docs/lost-host.md";
const CDN: &str = "docs/cdn.md";
const CERTIFICATES: &str = "docs/certificates.md";
const HTTPS: &str = "docs/https.md";
const NAT: &str = "docs/nat.md";
const NETWORK_POLICY: &str = "docs/network-policy.md";
const SERVICES: &str = "docs/services.md";
const SERVICE_VOLUMES: &str = "docs/service-volumes.md";
/// These run on a cluster of one node. The services of one are removed before the next.
const FOR_ONE_NODE: [&str; 5] =
    ["docs/networking.md", "docs/storage.md", "docs/service-networking.md", "docs/secrets.md", "docs/operations.md"];

/// Imports busybox on these hosts, and nginx under all names that the guides use. `None` if this machine lacks something.
fn lab_with_images(hosts: &[&str], create: impl FnOnce() -> Cluster) -> Option<Cluster> {
    let nginx = Workload::Nginx.find_or_skip()?;
    let cluster = machine_can().then(create)?;
    for host in hosts {
        cluster.import_image(host);
        nginx.import(&cluster.lab, host).unwrap();
        for name in ["nginx:1.27", "web:1", "web:2"] {
            cluster.rconctl(host).run(&["tag", "nginx", name]).unwrap();
        }
    }
    Some(cluster)
}

#[test]
fn getting_started_leads_to_a_stack_on_three_hosts_and_through_a_lost_manager() {
    let daemon = Daemon::Rcond { arguments: vec!["--metrics-address".into(), "127.0.0.1:9324".into()] };
    let create = || Cluster::hosts_with(vec![HostOptions { daemon, ..HostOptions::default() }; 4]);
    let Some(cluster) = lab_with_images(&["h1", "h2", "h3", "h4"], create) else { return };
    let page = [GETTING_STARTED, LOST_HOST].map(read).concat();
    // What the page's first command makes; `package::provision` runs that.
    cluster.init();
    ["h2", "h3"].into_iter().for_each(|host| cluster.join(host, "manager"));
    cluster.wait_until_whole(3);
    let (guide, clean_up) = page.split_once("## Clean up").unwrap();
    script::run(&cluster, guide);
    assert_metrics_are_documented(&script::shell(&cluster, "h2", "busybox wget -qO- http://127.0.0.1:9324/metrics").unwrap());
    script::run(&cluster, clean_up);
    assert_eq!(cluster.rconctl("h2").line("service ls -q").unwrap(), "");
}

#[test]
fn the_guide_to_nat_leads_from_a_cloud_host_and_two_home_machines_to_a_service() {
    let homes = [1, 2].map(|number| Site { number, nat: Nat::Masquerade, subnet: 1 }.host());
    let create = || Cluster::hosts_with([&[HostOptions::default()][..], &homes].concat());
    let Some(cluster) = lab_with_images(&["h1", "h2", "h3"], create) else { return };
    script::run(&cluster, &read(NAT));
}

#[test]
fn the_guide_to_https_works() {
    if Pebble::find().inspect_err(|error| eprintln!("SKIPPED: {error}")).is_err() {
        return;
    }
    let Some(cluster) = lab_with_images(&["h1", "h2"], || Cluster::one_manager(2)) else { return };
    let pebble = Pebble::start(&cluster.lab, Pebble::NINETY_DAYS).unwrap();
    let h1 = cluster.lab.status().unwrap().hosts[0].address;
    for name in ["shop.example.org", "www.example.org", "intranet.lan"] {
        pebble.set_addresses(name, &[h1]).unwrap();
    }
    // The page sets only the address, so its orders go to the lab's CA.
    let (directory, roots) = (pebble.directory_url(), pebble.ca_file());
    cluster.rconctl("h1").line(&format!("swarm update --acme-directory {directory} --acme-ca {}", roots.display())).unwrap();
    let wildcard = "openssl req -x509 -newkey rsa:2048 -nodes -days 90 -keyout key.pem -out chain.pem -subj /CN=wildcard \
        -addext 'subjectAltName=DNS:*.example.net' -addext basicConstraints=CA:FALSE";
    script::shell(&cluster, "h1", wildcard).unwrap();

    script::run(&cluster, &read(HTTPS).replace("curl -", &format!("curl --noproxy '*' --cacert {} -", pebble.root_file().display())));
    script::run(&cluster, &read(CDN).replace("curl -", "curl --noproxy '*' -"));
    script::run(&cluster, &read(CERTIFICATES));
    let wiki = format!("curl -fsS --noproxy '*' --cacert chain.pem --connect-to ::{h1}: https://wiki.example.net/");
    eventually("the uploaded certificate is presented", || script::shell(&cluster, "h2", &wiki));
    assert_eq!(pebble.orders(), 3, "two names and a renewal:\n{}", pebble.log());
}

#[test]
fn the_guide_to_network_policy_works() {
    let Some(cluster) = lab_with_images(&["h1", "h2"], || Cluster::one_manager(2)) else { return };
    script::run(&cluster, &read(NETWORK_POLICY));
}

#[test]
fn the_guide_to_services_works() {
    let Some(cluster) = lab_with_images(&["h1", "h2", "h3"], || Cluster::one_manager(3)) else { return };
    // The page changes this service often, and each change waits for the monitor time.
    script::run(&cluster, &read(SERVICES).replace("create --name web", "create --update-monitor 1s --rollback-monitor 1s --name web"));
}

#[test]
fn the_guide_to_the_volumes_of_services_works() {
    let Some(cluster) = lab_with_images(&["h1", "h2", "h3"], || Cluster::one_manager(3)) else { return };
    script::run(&cluster, &read(SERVICE_VOLUMES));
}

#[test]
fn the_guides_for_one_node_work() {
    let Some(cluster) = lab_with_images(&["h1"], || Cluster::one_manager(1)) else { return };
    let files = "echo 'server { listen 80; }' > site.conf && echo second > new-password.txt";
    script::shell(&cluster, "h1", files).unwrap();
    for page in FOR_ONE_NODE {
        script::run(&cluster, &read(page).replace("$PASSWORD", "first"));
        script::shell(&cluster, "h1", "rconctl service ls -q | xargs -r rconctl service rm").unwrap();
    }
}

#[test]
fn every_page_with_marked_blocks_is_run() {
    let has_steps = |page: &&str| !script::steps(&read(page)).is_empty();
    let pages = files("docs", "md");
    let elsewhere = ["docs/clusters.md", "docs/monitoring.md", "docs/upgrading.md", super::moving::PAGE];
    let marked = pages.iter().map(|page| page.to_str().unwrap()).filter(has_steps).filter(|page| !elsewhere.contains(page));
    let forgotten: Vec<&str> = marked
        .filter(|page| {
            !FOR_ONE_NODE.contains(page)
                && *page != super::cluster_backups::PAGE
                && !application::PAGES.contains(page)
                && *page != database::PAGE
                && ![CDN, CERTIFICATES, GETTING_STARTED, HTTPS, LOST_HOST, NAT, NETWORK_POLICY, SERVICES, SERVICE_VOLUMES, backups::PAGE]
                    .contains(page)
        })
        .collect();
    assert!(forgotten.is_empty(), "no test runs the marked blocks of {forgotten:?}");
}
