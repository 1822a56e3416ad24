//! A slot gets its own copy, and never an empty volume that looks like it.

use rcon_tests::{IMAGE, eventually};

use super::{advised, cluster, create_on_h2, lab_file, wait_for_db, wait_for_volumes};

#[test]
fn only_an_adopt_puts_other_files_in_the_place_of_a_copy_and_it_refuses_an_empty_volume() {
    let Some(cluster) = cluster(2) else { return };
    let (h1, h2) = (cluster.rconctl("h1"), cluster.rconctl("h2"));
    create_on_h2(&cluster, "");
    let reader = "--init --update-monitor 1s --constraint node.hostname==h1 --mount src=data,dst=/data,readonly";
    h1.line(&format!("service create -q --no-resolve-image --name reader --mode global {reader} {IMAGE} sleep 1000")).unwrap();
    assert!(h1.line("volume adopt data h1").unwrap_err().to_string().contains("has no data"));

    h1.line("service scale --detach db=0").unwrap();
    eventually("the volume can be removed", || h1.line("volume rm --force --node h2 data"));
    h2.line(&format!("run --rm --network none -v data:/data {IMAGE} sh -c 'seq 5 >/data/starts'")).unwrap();
    h1.line("service scale --detach db=1").unwrap();
    h1.wait_for_task_error("db", "use the copy on node h2");
    h1.line(&advised(h1, "volume adopt")).unwrap();
    wait_for_db(h1, "h2", 6);

    h2.line("swarm leave").unwrap();
    h1.wait_for_task_error("db", "which was removed");
    cluster.join("h2", "worker");
    wait_for_db(h1, "h2", 7);
}

#[test]
fn a_stack_starts_where_all_users_of_its_volumes_fit_and_waits_for_an_external_one() {
    let Some(cluster) = cluster(2) else { return };
    let (h1, file) = (cluster.rconctl("h1"), lab_file(&cluster, "compose.yaml"));
    let common = format!("image: '{IMAGE}', command: sleep 1000, init: true");
    let text = format!(
        "services:
  a: {{{common}, volumes: ['aa:/a']}}
  b: {{{common}, volumes: ['bb:/b']}}
  c: {{{common}, volumes: ['aa:/a', 'bb:/b'], depends_on: [a, b], deploy: {{placement: {{constraints: [node.hostname==h2]}}}}}}
  d: {{{common}, volumes: ['orders:/data']}}
volumes: {{aa: {{}}, bb: {{}}, orders: {{external: true}}}}
"
    );
    std::fs::write(&file, text).unwrap();
    h1.line(&format!("stack deploy --detach --resolve-image never -c {file} s")).unwrap();
    h1.wait_for_task_error("s_d", "volume `orders` is external, and no node has it");
    h1.line("volume create --node h2 orders").unwrap();
    wait_for_volumes(h1, &["orders h2 s_d.1", "s_aa h2 s_a.1,s_c.1", "s_bb h2 s_b.1,s_c.1"]);
}
