//! Exports, imports and moves are whole or refused, and an empty volume is not in their way.

use rcon_tests::{Cluster, IMAGE};

use super::{cluster, create_on_h2, lab_file, wait_for_db, wait_for_volumes};

/// Runs a script in a directory of the lab, and returns all that it has printed.
#[track_caller]
pub(super) fn shell(cluster: &Cluster, host: &str, script: &str) -> String {
    let script = format!("mkdir -p {0}; cd {0}; exec 2>&1; {script}", lab_file(cluster, "work"));
    let finished = cluster.lab.run(host, &["sh", "-ec", &script]).unwrap();
    assert!(finished.status.success(), "{script}: {}", finished.stdout);
    finished.stdout.trim().to_owned()
}

#[test]
fn an_import_leaves_all_files_or_none_and_an_export_keeps_its_target() {
    let Some(cluster) = cluster(1) else { return };
    let h1 = |script: &str| shell(&cluster, "h1", script);
    h1(
        "mkdir -p files bound/lost+found; echo 1 >files/a; echo 2 >files/b; tar -C files -cf whole.tar a b; head -c 1024 whole.tar >cut.tar",
    );
    h1("rconctl volume create -o type=none -o o=bind -o device=$PWD/bound bound");
    h1(&format!("rconctl run -d --name reader --network none -v read:/d:ro {IMAGE} sleep 1000"));
    for volume in ["new", "bound", "read"] {
        assert!(h1(&format!("! rconctl volume import {volume} cut.tar")).contains("truncated"));
    }
    assert_eq!(h1("rconctl volume ls -q; ls -A bound; rconctl exec reader ls -A /d"), "bound\nread\nlost+found");
    h1(
        "rconctl volume import bound whole.tar; lz4 <whole.tar | rconctl volume import read; xz -F lzma <whole.tar | rconctl volume import new",
    );
    assert_eq!(h1("ls -A bound; rconctl exec reader cat /d/a /d/b"), "a\nb\nlost+found\n1\n2");
    assert!(h1("! lz4 <whole.tar | head -c -1 | rconctl volume import other").contains("truncated"));
    h1("seq 900000 >long; bsdtar --lz4 -cf - long | rconctl volume import padded; rconctl volume export padded | tar -xO | cmp - long");

    h1("touch private.tar; chown 7:8 private.tar; chmod 640 private.tar; ln -s private.tar link.tar; mknod null c 1 3; mknod full c 1 7");
    h1("rconctl volume export -o link.tar new; rconctl volume export -o null new; test -c null; test -L link.tar");
    assert_eq!(h1("stat -c '%a %u:%g' private.tar; tar -xOf private.tar"), "640 7:8\n1\n2");
    assert!(h1("! rconctl volume export -o full new").contains("No space left"));
}

#[test]
fn a_move_fills_an_empty_volume_and_names_what_it_drops() {
    let Some(cluster) = cluster(2) else { return };
    let h1 = |script: &str| shell(&cluster, "h1", script);
    h1(&format!("rconctl run -d --name reader --network none -v data:/d:ro {IMAGE} sleep 1000"));
    create_on_h2(&cluster, "");
    shell(&cluster, "h2", "chattr +d $(rconctl volume inspect -f {{.Mountpoint}} data)/starts");
    assert!(h1("rconctl volume move data h1").contains("volume `data`: the file flags of `chattr +d` are not kept: `starts`"));
    wait_for_db(cluster.rconctl("h1"), "h1", 2);
    assert_eq!(h1("rconctl exec reader ls -A /d"), "starts");

    // What a move of a volume without slots leaves when its manager fails after the copy.
    h1("echo 1 >a; tar -c a | rconctl volume import spare; rconctl volume export spare | rconctl volume import --node h2 spare");
    assert!(h1("! rconctl volume move spare h2").contains("`rconctl volume rm --force --node h2 spare`"));
    assert_eq!(h1("rconctl volume rm --force --node h2 spare >/dev/null; rconctl volume move spare h2"), "spare");
    assert_eq!(h1("rconctl volume move spare h2 || echo $?"), "error: volume `spare` is already on node `h2`\n1");
    wait_for_volumes(cluster.rconctl("h1"), &["data h1 db.1", "data h2 obsolete", "spare h1 obsolete", "spare h2"]);
    h1("rconctl volume rm --node h1 spare");
    let missing = "error: node `h1` has no volume `spare`\n  hint: `rconctl volume ls --cluster` shows where the volumes are\n1";
    assert_eq!(h1("rconctl volume move --from h1 spare h2 || echo $?"), missing);
    h1("rconctl volume create spare; rconctl volume move spare h1");
    wait_for_volumes(cluster.rconctl("h1"), &["data h1 db.1", "data h2 obsolete", "spare h1", "spare h2 obsolete"]);
    assert_eq!(h1("rconctl volume export spare | tar -xO"), "1");
}

#[test]
fn neither_an_unfinished_nor_an_empty_import_passes_for_data() {
    let Some(cluster) = cluster(2) else { return };
    let (h1, h2) = (cluster.rconctl("h1"), |script: &str| shell(&cluster, "h2", script));
    h2("echo started >starts; tar -cf whole.tar starts; tar -cf empty.tar -T /dev/null; mkfifo slow");
    let meanwhile = "until rconctl volume inspect half >out; do sleep 0.05; done; ! rconctl volume export -o half.tar half || exit 1";
    let said = h2(&format!("rconctl volume import half slow & exec 3>slow; head -c 1024 whole.tar >&3; {meanwhile}; exec 3>&-; ! wait $!"));
    assert!(said.contains("is still filling volume `half`"), "{said}");

    create_on_h2(&cluster, "");
    h1.line("service update --detach --no-resolve-image --force db").unwrap();
    wait_for_db(h1, "h2", 2);
    h1.line("service scale db=0").unwrap();
    h2("rm $(rconctl volume inspect -f {{.Mountpoint}} data)/starts");
    let empty = lab_file(&cluster, "work/empty.tar");
    rcon_tests::eventually("the task has stopped", || cluster.rconctl("h2").run(&["volume", "import", "data", &empty]));
    h2("! rconctl volume export -o data.tar data");
    h2("rconctl volume import data whole.tar");
    h1.line("service scale --detach db=1").unwrap();
    wait_for_db(h1, "h2", 2);
}

#[test]
fn a_clone_keeps_the_attributes_of_special_files_and_names_what_it_drops() {
    let Some(cluster) = cluster(1) else { return };
    let h1 = |script: &str| shell(&cluster, "h1", script);
    let inside = |volume: &str, script: &str| {
        h1(&format!("point=$(rconctl volume inspect -f {{{{.Mountpoint}}}} {volume}); cd ${{point:?}}; {script}"))
    };
    h1("rconctl volume create data; rconctl volume create -o type=ramfs -o device=ramfs plain");
    inside("data", "touch file; mkdir dir; chattr +d file; chattr +A dir; ln -s file link; mkfifo fifo; mknod -m 666 null c 1 3");
    inside("data", "setfattr -h -n trusted.note -v kept link null; setfacl -m u:4321:rw fifo; setfattr -n user.note -v kept file");

    let said = h1("rconctl volume clone data copy");
    assert!(said.contains("`chattr +d` are not kept: `file`") && said.contains("`chattr +A` are not kept: `dir`"), "{said}");
    let describe = "stat -c '%n %A %y' *; getfattr -h -d -m - *";
    assert_eq!(inside("copy", describe), inside("data", describe));

    let said = h1("rconctl volume clone data plain");
    assert!(said.contains("attribute `user.note`: `file`") && said.contains("attribute `system.posix_acl_access`: `fifo`"), "{said}");
}
