//! The files of a release, packed from this build and served by a web server in the lab.

use rcon_lab::Binaries;
use rcon_tests::{Debian, eventually, machine_can};

use super::{
    REPOSITORY,
    provision::{DEADLINE, laptop},
};

const SERVER: &str = "http://10.99.0.1:8000";

#[test]
#[ignore = "boots a Debian; `./dev test --only package` runs it"]
fn a_release_is_reproducible_and_installs_the_client_and_a_host_unless_it_is_damaged() {
    let Some(debian) = machine_can().then(|| Debian::boot(1)).flatten() else { return };
    let Some(laptop) = laptop(&debian) else { return };
    let run = |line: &str| laptop.run_within(line, DEADLINE).unwrap();
    let assert_fails = |line: &str, reason: &str| {
        let output = run(&format!("! {{ {line}; }} 2>&1"));
        assert!(output.contains(reason), "{line}: {output}");
    };
    // Outside the lab, because cargo may have to download the sources of dependencies.
    let pack = r#"mkdir programs; ln -s "$1" "programs/linux-$(uname -m)"; export DPKG_DEB_COMPRESSOR_TYPE=none GZIP=-1
        "$0/deploy/release/pack" programs www/good; umask 077; TZ=XYZ-9 "$0/deploy/release/pack" programs www/damaged"#;
    let mut shell = std::process::Command::new("sh");
    shell.args(["-ec", pack, REPOSITORY]).arg(Binaries::find().unwrap().directory()).current_dir(laptop.home());
    assert!(shell.status().unwrap().success());
    run("diff -r www/good www/damaged && cd www/good && sha256sum -c SHA256SUMS");
    run("dpkg -x www/good/*.deb tree && cmp tree/usr/share/doc/rcon/copyright www/good/LICENSES.txt");
    run("cd tree/usr/share/doc/rcon/docs && test -s one-server.md && test -s reference/commands.md");
    for (name, is_shipped) in [("ring", true), ("boringtun", true), ("preact", true), ("libseccomp-dev", true), ("proptest", false)] {
        let files = run(&format!("cd www/good; grep -lE '^{name} [0-9]|/{name}@' LICENSES.txt *.cdx.json | wc -l"));
        assert_eq!(files, if is_shipped { "2" } else { "0" }, "{name}");
    }
    run("echo | tee -a www/damaged/*.deb www/damaged/*.gz && rm www/good/rcon-*.tar.gz bin/rconctl");
    run("mkdir www/empty www/huge && touch www/empty/SHA256SUMS && truncate -s 1M www/huge/SHA256SUMS");
    run("busybox httpd -p 10.99.0.1:8000 -h www </dev/null >/dev/null 2>&1");
    eventually("the server answers", || laptop.run(&format!("curl -fsSO {SERVER}/good/install.sh")));

    let install = |release: &str| format!("RCON_INSTALL_DIR=$HOME/bin RCON_RELEASE_URL={SERVER}/{release} sh <install.sh");
    for (release, reason) in [("missing", "404"), ("empty", "has no rconctl for linux-"), ("damaged", "checksum")] {
        assert_fails(&install(release), reason);
        assert_eq!(run("ls -A bin"), "ssh");
    }
    run(&format!("{} && test -x bin/rconctl", install("good")));

    for (release, reason) in [("missing", "404"), ("empty", "lists no package"), ("huge", "more than"), ("damaged", "its checksum is")] {
        assert_fails(&format!("rconctl swarm provision --package {SERVER}/{release} root@10.99.0.11"), reason);
    }
    debian.run("h1", "test ! -e /usr/bin/rcond").unwrap();
    let provision = format!("RCON_RELEASE_URL={SERVER}/good/ rconctl swarm provision root@10.99.0.11");
    assert!(run(&provision).contains("The cluster is ready"));
    assert_eq!(debian.run("h1", "rconctl --version").unwrap(), run("rconctl --version"));
    assert!(run(&format!("rm www/good/*.deb && {provision}")).contains("The cluster is up to date"));
}
