//! The example application in `deploy/shop`, deployed as the manual says: over ssh, from a host outside the cluster.

use std::time::Duration;

use anyhow::ensure;
use rcon_lab::{Load, Workload, WorkloadImage};
use rcon_tests::{Cluster, IMAGE, Laptop, eventually_within, machine_can};

const MANUAL: &str = include_str!("../../docs/stacks.md");
pub const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/shop");
/// A step may copy images between the hosts and start PostgreSQL, also on a starved machine.
const DEADLINE: Duration = Duration::from_secs(180);

/// The commands of a block of the manual, with the lab's addresses.
fn commands(block: &str) -> String {
    let (_, rest) = MANUAL.split_once(&format!("```sh {block}\n")).unwrap();
    let lines = rest.split_once("```").unwrap().0.replace("admin@192.0.2.11", "gateway").replace("192.0.2.11", "10.99.0.11");
    format!("set -e; cd shop; {lines}")
}

/// The servers of the example, with the tags that it uses.
const SERVERS: [(Workload, &str); 3] = [(Workload::Nginx, "1.27-alpine"), (Workload::Redis, "7-alpine"), (Workload::Postgres, "17-alpine")];

/// The images of [`SERVERS`], made of this machine's programs.
pub struct Images(Vec<WorkloadImage>);

impl Images {
    /// Prints `SKIPPED` if a program is missing.
    pub fn find() -> Option<Self> {
        SERVERS.iter().map(|(server, _)| server.find_or_skip()).collect::<Option<_>>().map(Self)
    }

    /// Imports them and busybox on a host, under the names that the example uses.
    pub fn import(&self, cluster: &Cluster, host: &str) {
        let ctl = cluster.rconctl(host);
        for (image, (server, tag)) in self.0.iter().zip(SERVERS) {
            image.import(&cluster.lab, host).unwrap();
            ctl.line(&format!("tag {0} {0}:{tag}", server.name())).unwrap();
        }
        cluster.import_image(host);
        ctl.line(&format!("tag {IMAGE} busybox:1.37")).unwrap();
    }
}

/// A cluster of two whose worker has the images.
fn cluster_with_images() -> Option<Cluster> {
    let images = Images::find()?;
    let cluster = machine_can().then(|| Cluster::one_manager(2))?;
    images.import(&cluster, "h2");
    Some(cluster)
}

#[track_caller]
fn wait_for_page(cluster: &Cluster, host: &str, expected: &str) {
    eventually_within(DEADLINE, &format!("{host} says `{expected}`"), || {
        let page = cluster.page(host)?;
        ensure!(page.trim() == expected, "{page}");
        Ok(())
    });
}

#[test]
fn the_example_is_deployed_over_ssh_updated_under_load_and_keeps_its_data_through_a_reboot() {
    let Ok(()) = Load::check_installed().inspect_err(|error| eprintln!("SKIPPED: {error}")) else { return };
    let Some(cluster) = cluster_with_images() else { return };
    let Some(laptop) = Laptop::with_access_to(&cluster.lab, "h1") else { return };
    let h1 = cluster.rconctl("h1");
    laptop.run(&format!("cp -r {EXAMPLE} shop")).unwrap();

    laptop.run_within(&commands("deploy"), DEADLINE).unwrap();
    for network in ["shop_front", "shop_back"] {
        assert_eq!(h1.object(&["network", "inspect", network]).unwrap()["Encrypted"], true);
    }
    for host in ["h1", "h2"] {
        wait_for_page(&cluster, host, "Welcome to the shop. Orders so far: 0");
    }
    laptop.run(&commands("order")).unwrap();
    wait_for_page(&cluster, "h2", "Welcome to the shop. Orders so far: 1");

    // The application shares a network with the database, but is not in its `allow_from`.
    h1.line("service exec shop_app.1 nc -w 5 redis 6379 -e true").unwrap();
    h1.fail(&["service", "exec", "shop_app.1", "nc", "-w", "5", "db", "5432", "-e", "true"]).unwrap();

    let database = h1.wait_for_tasks("shop_db", 1);
    let load = Load::start(&cluster.lab, &[cluster.url("h2")]).unwrap();
    laptop.run_within(&commands("update"), DEADLINE).unwrap();
    let report = load.stop().unwrap();
    assert!(report.failed == 0 && report.succeeded > 0, "{report:#?}");
    wait_for_page(&cluster, "h1", "Good day from the shop. Orders so far: 1");
    assert_eq!([h1.tasks("shop_web").unwrap().len(), h1.tasks("shop_app").unwrap().len()], [4, 4]);
    assert_eq!(h1.tasks("shop_db").unwrap(), database);

    cluster.lab.off(&database[0].node).unwrap();
    cluster.lab.on(&database[0].node).unwrap();
    eventually_within(DEADLINE, "the database is back with the order", || {
        let items = h1.line("service exec shop_db.1 psql -U shop -Atc 'SELECT item FROM orders'")?;
        ensure!(items == "tea" && h1.running_tasks("shop_db")? != database, "{items}");
        Ok(())
    });
    wait_for_page(&cluster, "h2", "Good day from the shop. Orders so far: 1");
    // Only the request: sshd has ended if it was its host that rebooted.
    let order = commands("order").lines().next().unwrap().to_owned();
    eventually_within(DEADLINE, "the shop takes another order", || laptop.run(&order));
    wait_for_page(&cluster, "h2", "Good day from the shop. Orders so far: 2");
}
