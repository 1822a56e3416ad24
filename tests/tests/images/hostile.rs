//! Images that attack the host or would fill its disk.

use std::{fs, os::unix::fs::PermissionsExt};

use rcon_lab::{DataDisk, HostOptions};
use rcon_tests::{Cluster, IMAGE, machine_can, registry::tool};

use super::shell;

#[test]
fn what_a_hostile_image_brings_is_of_no_use() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    let h1 = cluster.rconctl("h1");
    let root = cluster.lab.directory().join("hostile");
    rcon_lab::rootfs::make(&root, "a page\n").unwrap();
    fs::copy(root.join("bin/busybox"), root.join("rooted")).unwrap();
    fs::set_permissions(root.join("rooted"), fs::Permissions::from_mode(0o4755)).unwrap();
    tool("mknod", &[&root.join("loops").display().to_string(), "c", "10", "237"]);
    let on_host = |line: &str| cluster.lab.run("h1", &["sh", "-c", line]).unwrap();
    on_host(&format!("tar -C {} -c . | rconctl import - hostile", root.display())).success().unwrap();
    // A device that the container was not given is a name and no more.
    assert_eq!(shell(&h1, "hostile", "stat -c %t:%T /loops; { true < /loops || echo closed; } 2>/dev/null"), "a:ed\nclosed");
    // A program that makes root of whoever runs it is out of reach of the host's other users.
    let data = h1.run(&["info", "--format", "{{.DataDir}}"]).unwrap();
    let programs =
        |before: &str| on_host(&format!("{before} find {data} -name rooted -perm -4000 2>/dev/null | wc -l")).stdout.trim().to_owned();
    assert_eq!((programs("").as_str(), programs("setpriv --reuid 65534 --regid 65534 --clear-groups").as_str()), ("1", "0"));
    // Entries that lead out of the image are refused by name, and nothing is left of its others.
    let outside = format!("tar -C {} -c --transform 's|^rooted|../../../escaped|' -P hostname rooted", root.display());
    fs::write(root.join("hostname"), "first").unwrap();
    let refused = on_host(&format!("{outside} | rconctl import - worse"));
    assert!(refused.stderr.contains("escaped") && refused.stderr.contains("was rejected"), "{refused:?}");
    assert_eq!(on_host(&format!("find {data}/.. -maxdepth 5 -name escaped")).stdout, "");
    assert_eq!(h1.run(&["images", "--format", "{{.Repository}}"]).unwrap(), "hostile");
}

#[test]
fn an_image_that_would_fill_the_disk_leaves_the_host_its_part() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts_with(vec![HostOptions { data: DataDisk::Small { mebibytes: 64 }, ..HostOptions::default() }]);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    // Few bytes on their way, and no more than an honest image may become.
    let zeros = cluster.lab.directory().join("zeros");
    fs::File::create(&zeros).unwrap().set_len(200 << 20).unwrap();
    let line = format!("tar -C {} -c zeros | gzip | rconctl import - bomb", cluster.lab.directory().display());
    let refused = cluster.lab.run("h1", &["sh", "-c", &line]).unwrap();
    assert!(refused.stderr.contains("reserved for the host"), "{refused:?}");
    assert_eq!(h1.rows(&["images"]).unwrap().len(), 1);
    h1.run(&["run", "--rm", "--network", "none", IMAGE, "sh", "-c", "dd if=/dev/zero of=/large bs=1M count=20 2>/dev/null"]).unwrap();
}

#[test]
#[ignore = "unpacks a gigabyte"]
fn an_image_that_grows_without_end_is_stopped_and_leaves_nothing() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    let h1 = cluster.rconctl("h1");
    // 2 GiB in 2 MB, as repeated gzip members. Not of zeros, which would become a hole. An import stores its whole input first, so that must end.
    let bomb = cluster.lab.directory().join("bomb");
    fs::File::create(&bomb).unwrap().set_len(100 << 30).unwrap();
    let line = format!(
        "cd {} && yes | head -c 32M | gzip >member && \
         {{ tar -c bomb | head -c 512 | gzip; for _ in $(seq 64); do cat member; done; }} | rconctl import - bomb",
        cluster.lab.directory().display()
    );
    let refused = cluster.lab.run("h1", &["sh", "-c", &line]).unwrap();
    assert!(refused.stderr.contains("too large"), "{refused:?}");
    assert!(h1.rows(&["images"]).unwrap().is_empty());
    let usage = h1.rows(&["system", "df"]).unwrap();
    assert!(usage.iter().all(|row| row["Size"] == "0B"), "{usage:?}");
}
