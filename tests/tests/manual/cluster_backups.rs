//! The guide to backups of the cluster: the shop returns after its only manager's disk is lost.

use std::{fs, thread};

use anyhow::ensure;
use rcon_lab::{Workload, WorkloadImage};
use rcon_tests::{Cluster, IMAGE, Laptop, eventually, eventually_within, machine_can};

use super::{REPOSITORY, read, script};
use crate::cluster_backups::{replace_disk, wait_for_backup_of_now};

pub const PAGE: &str = "docs/cluster-backups.md";
/// The images of the example, and their names there.
const IMAGES: [(Workload, &str); 3] =
    [(Workload::Nginx, "nginx:1.27-alpine"), (Workload::Redis, "redis:7-alpine"), (Workload::Postgres, "postgres:17-alpine")];

/// Three hosts with the example in their working directory. Only h2 takes tasks, so it gets all volumes.
fn cluster_with_shop() -> Option<Cluster> {
    let images: Vec<WorkloadImage> = IMAGES.iter().map(|(workload, _)| workload.find_or_skip()).collect::<Option<_>>()?;
    let cluster = machine_can().then(|| Cluster::one_manager(3))?;
    let on_h1 = |line: &str| script::shell(&cluster, "h1", line);
    let example = fs::canonicalize(REPOSITORY).unwrap().join("deploy/shop");
    on_h1(&format!("cp -r {}/* . && echo secret >db_password", example.display())).unwrap();
    on_h1("rconctl node update --availability pause h1 && rconctl node update --availability pause h3").unwrap();

    thread::scope(|scope| {
        for (image, (workload, name)) in images.iter().zip(IMAGES) {
            let lab = &cluster.lab;
            scope.spawn(move || {
                for host in ["h2", "h3"] {
                    image.import(lab, host).unwrap();
                    lab.run(host, &["rconctl", "tag", workload.name(), name]).unwrap().success().unwrap();
                }
            });
        }
    });
    for host in ["h2", "h3"] {
        cluster.import_image(host);
        cluster.rconctl(host).line(&format!("tag {IMAGE} busybox:1.37")).unwrap();
    }
    Some(cluster)
}

#[test]
fn the_shop_runs_again_after_the_only_managers_disk_is_gone() {
    let Some(cluster) = cluster_with_shop() else { return };
    let Some(laptop) = Laptop::with_access_to(&cluster.lab, "h1") else { return };
    ["h2", "h3"].into_iter().for_each(|host| laptop.start_server(host));
    let on_laptop = |line: &str| laptop.run(&format!("export RCON_HOST=ssh://root@10.99.0.11 no_proxy='*'; {line}"));
    let follow = |part: &str| script::run_with(&cluster, part, laptop.home(), |_, line| on_laptop(line));
    let order = |item: &str, total: u8| {
        eventually("the shop takes an order", || on_laptop(&format!("curl -fsS -X POST http://10.99.0.11:8080/orders/{item}")));
        eventually_within(script::DEADLINE, "the order is stored", || {
            let page = on_laptop("curl -fsS http://10.99.0.11:8080/")?;
            ensure!(page.contains(&format!("Orders so far: {total}")), "{page}");
            Ok(())
        });
    };
    let page = read(PAGE);
    let (turn_on, restore) = page.split_once("## The only manager's disk is gone").unwrap();

    // The only backup that anybody asks for predates the shop.
    follow(turn_on);
    script::shell(&cluster, "h1", "rconctl stack deploy --resolve-image never -c compose.yaml shop").unwrap();
    order("tea", 1);
    wait_for_backup_of_now(&cluster);
    replace_disk(&cluster, "h1");
    laptop.start_server("h1");
    follow(restore);

    // A new task needs the restored secret, and the claim on the volume.
    script::shell(&cluster, "h1", "rconctl service update --no-resolve-image --force shop_db").unwrap();
    order("milk", 2);
    assert_eq!(
        cluster.rconctl("h1").line("service exec shop_db.1 psql -U shop -Atc 'SELECT item FROM orders ORDER BY 1'").unwrap(),
        "milk\ntea"
    );
}
