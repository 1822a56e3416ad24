//! Relative binds: their files travel from a laptop, and are used where they are on a node.

use std::fs;

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, Laptop, Rconctl, eventually, machine_can};

const DEPLOY: &str = "rconctl stack deploy --resolve-image never -c compose.yaml";

fn compose_file(node: &str, mounts: &str) -> String {
    let deploy = format!("update_config: {{monitor: 1s}}, placement: {{constraints: [node.hostname=={node}]}}");
    format!("services: {{web: {{image: {IMAGE}, command: sleep 1000, stop_signal: KILL, deploy: {{{deploy}}}, volumes: [{mounts}]}}}}")
}

#[track_caller]
fn wait_for_output(manager: Rconctl<'_>, service: &str, script: &str, expected: &str) {
    eventually(&format!("`{script}` prints `{expected}`"), || {
        let output = manager.run(&["service", "exec", &format!("{service}.1"), "sh", "-c", script])?;
        ensure!(output.split_whitespace().eq(expected.split(' ')), "{output}");
        Ok(())
    });
}

#[test]
fn files_travel_from_a_laptop_stay_in_place_on_a_node_and_never_replace_data() {
    let Some(cluster) = machine_can().then(|| Cluster::one_manager(2)) else { return };
    let Some(laptop) = Laptop::with_access_to(&cluster.lab, "h1") else { return };
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    let on_laptop = |script: &str| laptop.run(&format!("export RCON_HOST=ssh://gateway; set -e; cd project; {script}"));
    laptop.run("mkdir project").unwrap();
    let mounts = "'./a.conf:/a.conf', './www:/www:ro', './none:/none:ro', './data:/data'";
    fs::write(laptop.home().join("project/compose.yaml"), compose_file("h2", mounts)).unwrap();
    on_laptop("mkdir www data; echo a1 >a.conf; echo w1 >www/page; chmod 751 www/page; ln -s page www/link; echo d1 >data/seed").unwrap();

    assert!(on_laptop(&format!("{DEPLOY} --dry-run app")).unwrap().contains("project/www (are uploaded)"));
    on_laptop(&format!("{DEPLOY} app")).unwrap();
    let read = "cat /a.conf /www/link /data/seed; stat -c %a /www/page; readlink /www/link; ls /none";
    wait_for_output(h1, "app_web", read, "a1 w1 d1 751 page");
    assert_eq!(on_laptop(&format!("touch a.conf www/page; {DEPLOY} --dry-run app")).unwrap(), "No changes.");

    on_laptop(&format!("echo a2 >a.conf; echo d2 >data/seed; {DEPLOY} app")).unwrap();
    wait_for_output(h1, "app_web", read, "a2 w1 d2 751 page");
    // The nodes keep the files of the release that a rollback needs.
    for host in ["h1", "h2"] {
        cluster.rconctl(host).line("image prune --force").unwrap();
    }
    wait_for_output(h1, "app_web", "echo task >/data/seed; echo done", "done");
    let refusal = on_laptop(&format!("echo d3 >data/seed; ! {DEPLOY} app 2>&1")).unwrap();
    assert!(refusal.contains("tasks have changed that"), "{refusal}");
    h1.line("stack rollback app").unwrap();
    wait_for_output(h1, "app_web", read, "a1 w1 task 751 page");

    for command in refusal.split('`').filter_map(|text| text.strip_prefix("rconctl ")) {
        h1.line(&command.replace("volume forget", "volume forget --force")).unwrap();
    }
    on_laptop(&format!("{DEPLOY} app")).unwrap();
    wait_for_output(h1, "app_web", read, "a2 w1 d3 751 page");

    // On a node the directory itself is mounted, and a deploy from elsewhere keeps it.
    let project = cluster.lab.directory().join("on-node");
    fs::create_dir_all(project.join("data")).unwrap();
    fs::write(project.join("data/seed"), "node").unwrap();
    fs::write(project.join("compose.yaml"), compose_file("h1", "'./data:/data'")).unwrap();
    h1.line(&format!("stack deploy --resolve-image never -c {}/compose.yaml local", project.display())).unwrap();
    wait_for_output(h1, "local_web", "cat /data/seed; touch /data/new", "node");
    assert!(project.join("data/new").exists());
    let tasks = h1.tasks("local_web").unwrap();
    let said = on_laptop(&format!("cp {}/compose.yaml .; {DEPLOY} local 2>&1", project.display())).unwrap();
    assert!(said.contains("`./data` is not used"), "{said}");
    assert_eq!(h1.tasks("local_web").unwrap(), tasks);
}
