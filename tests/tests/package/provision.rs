//! `swarm provision` from a laptop, on empty hosts that systemd has booted and that run their own sshd.

use std::{fs, path::Path, process::Command, time::Duration};

use anyhow::{Context, ensure};
use rcon_lab::{Binaries, Lab, Load, Pebble, Workload, debian, rootfs};
use rcon_tests::{Debian, Laptop, PREVIOUS_RELEASE, assert_stacks_are_encrypted, commands, eventually_within, machine_can, older_build};

use super::{REPOSITORY, import_image, package};
use crate::manual::script::assert_shown;

/// A command copies and installs a debug build on three hosts in turn, which takes minutes on a starved machine.
pub const DEADLINE: Duration = Duration::from_secs(1500);
const ALL: &str = "root@10.99.0.11 root@10.99.0.12 root@10.99.0.13";
const HOSTS: [&str; 3] = ["h1", "h2", "h3"];
const PASSWORD: &str = "it is $ecret";

/// Opens `root` on the hosts to a laptop whose `rconctl` is that of the package.
pub fn laptop(debian: &Debian) -> Option<Laptop<'_>> {
    let laptop = Laptop::without_server(&debian.lab, "h1")?;
    let key = fs::read_to_string(laptop.home().join("key.pub")).unwrap();
    // The lab has no archive and no DNS, and its managers share few processors. The changed settings must survive every installation.
    let setup = format!(
        "mkdir -p /root/.ssh /etc/skel/.ssh /etc/rcond
         echo '{key}' | tee /root/.ssh/authorized_keys >/etc/skel/.ssh/authorized_keys
         : >/etc/apt/sources.list
         echo nameserver 127.0.0.1 >/etc/resolv.conf
         printf 'election_min_ms = 1500\\nelection_max_ms = 3000\\n' >/etc/rcond/rcond.toml
         systemctl start ssh"
    );
    for host in debian.lab.status().unwrap().hosts {
        debian.run(&host.name, &setup).unwrap();
    }
    let made = package("0.2.0", laptop.home());
    laptop.run_within(&format!("dpkg -x {} package && ln -s ../package/usr/bin/rconctl bin/", made.display()), DEADLINE).unwrap();
    Some(laptop)
}

fn provision(laptop: &Laptop<'_>, words: &str) -> anyhow::Result<String> {
    let output = laptop.run_within(
        &format!("echo '{PASSWORD}' | rconctl swarm provision {words} >out 2>&1 || {{ cat out >&2; exit 1; }}; cat out"),
        DEADLINE,
    );
    eprintln!("$ provision {words}\n{}", output.as_ref().map_or_else(ToString::to_string, Clone::clone));
    output
}

#[track_caller]
fn assert_fails(laptop: &Laptop<'_>, words: &str, reason: &str) {
    let error = provision(laptop, words).unwrap_err().to_string();
    assert!(error.contains(reason), "{error}");
}

/// Starts the command, and kills it as soon as `moment` has come.
fn interrupt(laptop: &Laptop<'_>, words: &str, moment: impl Fn() -> anyhow::Result<String>) {
    laptop.run(r#"grep -q ssh-arguments bin/ssh || sed -i '1a echo "$*" >>$HOME/ssh-arguments' bin/ssh"#).unwrap();
    let pid = laptop.run(&format!("echo '{PASSWORD}' >password; rconctl swarm provision {words} <password >out 2>&1 & echo $!")).unwrap();
    eventually_within(DEADLINE, "the moment to interrupt has come", || moment().or_else(|_| laptop.run("grep ^error: out")));
    let output = laptop.run(&format!("kill -KILL {pid}; cat out")).unwrap();
    // A killed command cannot remove its directory, which has the sockets of its logins and a copy of the programs.
    laptop.run("grep -oE '/tmp/rconctl-[[:alnum:]]+' ssh-arguments | xargs rm -rf").unwrap();
    assert!(!output.contains("error:"), "{output}");
}

fn on_all(debian: &Debian, line: &str) -> [String; 3] {
    HOSTS.map(|host| debian.run(host, line).unwrap())
}

#[test]
#[ignore = "boots three Debians; `./dev test --only package` runs it"]
fn users_with_sudo_get_a_cluster_and_a_context_through_two_interruptions() {
    let Some(debian) = machine_can().then(|| Debian::boot(3)).flatten() else { return };
    let Some(laptop) = laptop(&debian) else { return };
    debian.run("h1", &format!("useradd -m -s /bin/bash -G sudo admin && echo 'admin:{PASSWORD}' | chpasswd")).unwrap();
    debian.run("h2", "useradd -m -p '*' ops && echo 'ops ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/ops").unwrap();
    let hosts = "-K --name prod admin@10.99.0.11 ops@10.99.0.12 root@10.99.0.13";

    assert_fails(&laptop, "admin@10.99.0.11", "add --ask-sudo-password");
    assert!(laptop.finish("echo wrong | rconctl swarm provision -K admin@10.99.0.11").stderr.contains("was refused by sudo"));
    assert_eq!(provision(&laptop, &format!("--dry-run {hosts}")).unwrap().matches("install rcon").count(), 3);
    assert_eq!(on_all(&debian, "find /usr/bin /run /var/cache -maxdepth 1 -name 'rcon*'"), ["", "", ""]);

    interrupt(&laptop, hosts, || debian.run("h1", "grep -q 'install rcon' /var/log/dpkg.log"));
    interrupt(&laptop, hosts, || laptop.run("grep 'join as' out"));
    provision(&laptop, hosts).unwrap();
    let nodes = laptop.run("rconctl --context prod node ls --format '{{.Hostname}} {{.Status}} {{.ManagerStatus}}'").unwrap();
    assert_eq!(nodes.replace("Leader", "Reachable"), "h1 Ready Reachable\nh2 Ready Reachable\nh3 Ready Reachable");
    assert_eq!(on_all(&debian, "getent group rcon-admin | cut -d: -f4"), ["admin", "ops", ""]);
    assert_eq!(on_all(&debian, "dpkg-query -W -f '${db:Status-Status}' rcon; grep -c ^election /etc/rcond/rcond.toml"), ["installed2"; 3]);
    // sudo logs every command line.
    let journal = debian.run("h1", "journalctl --no-pager").unwrap();
    assert!(journal.contains("dial-stdio") && !journal.contains("RCTKN") && !journal.contains(PASSWORD));

    let state = || on_all(&debian, "systemctl show --property=MainPID rcond; cat /var/log/dpkg.log /etc/group | cksum; ls /var/cache");
    let before = state();
    assert!(provision(&laptop, hosts).unwrap().contains("The cluster is up to date."));
    assert_eq!(state(), before);
    assert!(!before.concat().contains("rcon-provision"), "{before:?}");
}

/// Runs the command of ufw or firewalld that a deploy has named, if the hosts have a firewall.
fn open_port(debian: &Debian, said: &str, hosts: &[&str]) {
    for command in said.split('`').filter(|quoted| quoted.starts_with("ufw ") || quoted.starts_with("firewall-cmd ")) {
        for host in hosts {
            debian.run(host, command).unwrap();
        }
    }
}

#[test]
#[ignore = "boots two Debians; `./dev test --only package` runs it"]
fn a_further_host_gets_the_tarball_and_its_firewall_is_opened_only_on_request() {
    let Some(debian) = machine_can().then(|| Debian::boot(2)).flatten() else { return };
    let Some(laptop) = laptop(&debian) else { return };
    let binaries = Binaries::find().unwrap();
    let tarball = debian::tarball(&binaries, "0.2.0", laptop.home()).unwrap();
    let (tarball, both) = (format!("--package {}", tarball.display()), "root@10.99.0.11 root@10.99.0.12");
    let (close, list) = if debian.run("h2", "systemctl is-active firewalld").is_ok() {
        ("rm /etc/firewalld/zones/*; firewall-cmd --reload", "firewall-cmd --permanent --list-all-zones")
    } else {
        (
            "ufw --force reset; sed -i s/IPV6=yes/IPV6=no/ /etc/default/ufw; ufw logging off; ufw allow 22/tcp; ufw --force enable",
            "ufw show added",
        )
    };
    let has_firewall = debian.run("h2", close);
    if let Err(error) = &has_firewall {
        eprintln!("SKIPPED: the firewall does not start on this kernel: {error}");
        debian.run("h2", "ufw --force disable; nft flush ruleset").unwrap();
    }
    let rules = || debian.run("h2", list).unwrap();
    let is_named_by_doctor = || debian.run("h2", "rconctl doctor || true").unwrap().contains("another firewall drops");
    let before = rules();

    debian.run("h1", "mkdir -p /etc/needrestart/conf.d").unwrap();
    laptop.run("mkdir mixed && ln rcon-0.2.0-*.tar.gz mixed && touch mixed/rcon-0.2.0-s390x.tar.gz mixed/rcon_0.2.0_riscv64.deb").unwrap();
    provision(&laptop, "--package mixed root@10.99.0.11").unwrap();
    debian.run("h1", "grep -q rcond /etc/needrestart/conf.d/rcon.conf").unwrap();
    let alone = provision(&laptop, &format!("{tarball} root@10.99.0.12")).unwrap();
    assert_eq!((alone.contains("--open-firewall allows them"), rules()), (has_firewall.is_ok(), before));
    assert_eq!(is_named_by_doctor(), has_firewall.is_ok());
    assert_eq!(debian.run("h2", "stat -c %G /run/rcond/rcond.sock; systemctl is-enabled rcond").unwrap(), "rcon-admin\nenabled");
    // The certificate of a stopped node names its cluster too.
    debian.run("h2", "systemctl stop rcond").unwrap();
    assert_fails(&laptop, both, "root@10.99.0.12 is in another cluster");
    assert!(provision(&laptop, &format!("{tarball} root@10.99.0.12")).unwrap().contains("restart rcond"));
    debian.run("h2", "rconctl swarm leave --force").unwrap();
    laptop.run("cp rcon-0.2.0-*.tar.gz rcon-9.0-riscv64.tar.gz").unwrap();
    assert_fails(&laptop, &format!("--package rcon-9.0-riscv64.tar.gz {both}"), "the package is for riscv64");

    provision(&laptop, &format!("--open-firewall {both}")).unwrap();
    assert_eq!(laptop.run("rconctl context show; rconctl node ls --format '{{.Hostname}} {{.Status}}'").unwrap(), "h1\nh1 Ready\nh2 Ready");
    assert_eq!(rules().contains("2377/tcp"), has_firewall.is_ok());
    assert!(!is_named_by_doctor());
    assert_eq!(provision(&laptop, &format!("--dry-run --open-firewall {both}")).unwrap(), "Nothing to do.");
    import_image(&debian, "h1");
    let service = "--no-resolve-image --name web -p 8080:80 --constraint node.hostname==h2 busybox httpd -f -h /www";
    let said = laptop.run_within(&format!("rconctl service create --quiet {service} 2>&1"), DEADLINE).unwrap();
    open_port(&debian, &said, &["h1", "h2"]);
    assert_eq!(
        eventually_within(DEADLINE, "the mesh passes the firewall", || laptop.run("curl -fsS -m 5 http://10.99.0.11:8080")),
        "a page"
    );
}

#[test]
#[ignore = "boots three Debians and builds an older release; `./dev test --only package` runs it"]
fn a_locked_cluster_of_the_last_release_is_upgraded_under_load_and_a_failure_stops_at_one_host() {
    let Ok(()) = Load::check_installed().inspect_err(|error| eprintln!("SKIPPED: {error}")) else { return };
    let Some(release) = machine_can().then(|| older_build(PREVIOUS_RELEASE)) else { return };
    let Some(debian) = Debian::boot(3) else { return };
    let Some(laptop) = laptop(&debian) else { return };
    let pack =
        r#"git archive "$2" deploy LICENSE | tar -xC "$1" && DPKG_DEB_COMPRESSOR_TYPE=none "$1/deploy/package.sh" "$0" 0.1.0 "$1" deb"#;
    assert!(
        Command::new("sh")
            .args(["-c", pack])
            .arg(&release)
            .arg(laptop.home())
            .arg(PREVIOUS_RELEASE)
            .current_dir(REPOSITORY)
            .status()
            .unwrap()
            .success()
    );
    let released = format!("{}/rconctl", release.display());
    laptop.run_within(&format!("{released} swarm provision --package rcon_0.1.0_*.deb {ALL}"), DEADLINE).unwrap();
    import_image(&debian, "h1");
    let service = "--no-resolve-image --name web --replicas 3 -p 8080:80 busybox httpd -f -h /www";
    laptop.run_within(&format!("{released} service create --quiet {service} && {released} swarm update --autolock"), DEADLINE).unwrap();
    let urls = [11, 12, 13].map(|host| format!("http://10.99.0.{host}:8080"));
    for url in &urls {
        eventually_within(DEADLINE, "the service answers", || laptop.run(&format!("curl -fsS -m 5 {url}")));
    }
    let tasks = || debian.run("h1", "rconctl service ps --quiet web").unwrap();
    let before = tasks();

    let load = Load::start(&debian.lab, &urls).unwrap();
    let output = provision(&laptop, &format!("--package rcon_0.2.0_*.deb {ALL}")).unwrap();
    let report = load.stop().unwrap();
    assert!(report.failed == 0 && report.succeeded > 0, "{report:#?}");
    let steps: Vec<&str> = output.lines().filter_map(|line| line.split(' ').nth(1)).take(6).collect();
    assert_eq!(steps, ["upgrade", "wait"].repeat(3), "{output}");
    assert_shown("docs/upgrading.md", &format!("rconctl swarm provision {ALL}"), &output);
    assert_eq!(tasks(), before);
    assert_eq!(on_all(&debian, "rconctl info --format '{{.Swarm.LocalNodeState}}'"), ["active"; 3]);

    package("0.3.0", laptop.home());
    let newest = format!("--package rcon_0.3.0_*.deb {ALL}");
    let upgraded = || on_all(&debian, "cat /usr/share/rcon/version").iter().filter(|version| *version == "0.3.0").count();
    let last_backup = || on_all(&debian, "ls /var/lib/rcond/backups/*_requested.age | tail -1");
    let backup = last_backup();
    assert_refused_if_a_manager_stops_while_apt_runs(&debian, &laptop, &newest);
    assert_ne!(last_backup(), backup, "the backup comes before any host is upgraded");
    assert_eq!(upgraded(), 0);
    provision(&laptop, &format!("--package rcon_0.2.0_*.deb {ALL}")).unwrap();
    on_all(&debian, "echo 'misspelt = 1' >>/etc/rcond/rcond.toml");
    for _ in 0..2 {
        assert_fails(&laptop, &newest, "misspelt");
        assert_eq!(upgraded(), 1);
    }
    on_all(&debian, "sed -i /misspelt/d /etc/rcond/rcond.toml");
    provision(&laptop, &newest).unwrap();
    assert_eq!(upgraded(), 3);
}

#[test]
#[ignore = "boots a Debian; `./dev test --only package` runs it"]
fn a_failed_start_names_its_cause_however_many_processes_outlive_the_daemon() {
    let Some(debian) = machine_can().then(|| Debian::boot(1)).flatten() else { return };
    let Some(laptop) = laptop(&debian) else { return };
    provision(&laptop, "--package rcon_0.2.0_*.deb root@10.99.0.11").unwrap();
    package("0.3.0", laptop.home());
    // systemd logs each process that remains in the unit, at every start and stop.
    let leave_processes = r#"mkdir /etc/systemd/system/rcond.service.d && cd /etc/systemd/system/rcond.service.d
        { echo '[Service]'; yes 'ExecStartPost=/usr/bin/setsid --fork sleep 10000' | head -n 20; } >processes.conf
        systemctl daemon-reload && systemctl restart rcond && systemctl stop rcond"#;
    debian.run("h1", leave_processes).unwrap();
    let remaining = debian.run("h1", "journalctl --sync && journalctl --unit rcond | grep '(sleep) remains running'").unwrap();
    assert!(remaining.lines().count() >= 20, "{remaining}");

    let error_after = |mistake: &str, version: &str, expected: [&str; 3]| {
        // The journal is read from the start of a second.
        debian.run("h1", &format!("systemctl stop rcond && {mistake} && systemctl daemon-reload && sleep 1")).unwrap();
        let error = provision(&laptop, &format!("--package rcon_{version}_*.deb root@10.99.0.11")).unwrap_err().to_string();
        assert!(expected.iter().all(|text| error.contains(text)), "not all of {expected:?} in: {error}");
        assert!(!error.contains("left-over process") && !error.contains("unclean termination"), "{error}");
        error
    };
    let (settings, drop_in) = ("/etc/rcond/rcond.toml", "/etc/systemd/system/rcond.service.d/proxy.conf");
    error_after(&format!("echo 'misspelt = 1' >>{settings}"), "0.2.0", ["restart rcond", "unknown field `misspelt`", "status=1/FAILURE"]);

    // Here rcond never runs, so its last output is that of the previous failure.
    let missing_file = format!("printf '%s\\n' '[Service]' EnvironmentFile=/etc/absent >{drop_in}");
    let error = error_after(&missing_file, "0.2.0", ["restart rcond", "Failed to load environment files", "result 'resources'"]);
    assert!(!error.contains("misspelt"), "{error}");

    let other_key = format!("rm {drop_in} && sed -i s/misspelt/mistyped/ {settings}");
    error_after(&other_key, "0.3.0", ["upgrade rcon", "unknown field `mistyped`", "status=1/FAILURE"]);
}

fn assert_refused_if_a_manager_stops_while_apt_runs(debian: &Debian, laptop: &Laptop<'_>, words: &str) {
    let slow_apt = r#"touch /run/apt-runs; while [ -e $0 ]; do sleep 1; done; exec /usr/bin/apt-get "$@""#;
    on_all(debian, &format!("cd /usr/local/bin; printf '%s\\n' '#!/bin/sh' '{slow_apt}' >apt-get; chmod +x apt-get"));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let runs_apt = |host: &&str| debian.run(host, "test -e /run/apt-runs").is_ok();
            let at = eventually_within(DEADLINE, "apt runs", || HOSTS.iter().position(runs_apt).context("on no host"));
            debian.run(HOSTS[(at + 1) % 3], "systemctl stop rcond").unwrap();
            eventually_within(DEADLINE, "the others notice", || debian.run(HOSTS[at], "rconctl node ls | grep Unreachable"));
            on_all(debian, "rm /usr/local/bin/apt-get");
        });
        assert_fails(laptop, words, "quorum");
    });
    on_all(debian, "test ! -e /var/cache/rcon-provision");
}

#[test]
#[ignore = "boots three Debians; `./dev test --only package` runs it"]
fn the_three_commands_of_the_readme_lead_from_empty_hosts_and_source_code_to_the_shop_on_https() {
    let Some(debian) = machine_can().then(|| Debian::boot(3)).flatten() else { return };
    three_commands(&debian, "root@10.99.0.13");
}

/// Imports an image of the host's architecture.
pub fn import_own_busybox(lab: &Lab, host: &str, name: &str) {
    let root = lab.directory().join(format!("{host}-rootfs"));
    rootfs::make(&root, "a page\n").unwrap();
    let line = format!("{} | rconctl image import - {name}", rootfs::with_own_busybox(&root));
    lab.run_within(host, &["sh", "-c", &line], DEADLINE).unwrap().success().unwrap();
}

/// Runs them, with `last` in the place of the third host, until each host serves the shop. `None` if that was skipped.
pub fn three_commands<'a>(debian: &'a Debian, last: &str) -> Option<Laptop<'a>> {
    let block = |page: &str, mark: &str| -> Vec<String> {
        let all = commands(&fs::read_to_string(Path::new(REPOSITORY).join(page)).unwrap());
        all.into_iter().filter(|(found, _)| found == mark).map(|(_, line)| line.replace("192.0.2.", "10.99.0.")).collect()
    };
    let three: Vec<String> = block("README.md", "laptop").iter().filter_map(|line| line.strip_prefix("$ ")).map(str::to_owned).collect();
    assert_eq!(three, block("docs/getting-started.md", "laptop"));
    let [cluster, acme, deploy] = &three[..] else { panic!("{three:?}") };
    let servers = [(Workload::Nginx, "1.27-alpine"), (Workload::Redis, "7-alpine"), (Workload::Postgres, "17-alpine")];
    let images = servers.iter().map(|(server, _)| server.find_or_skip()).collect::<Option<Vec<_>>>()?;
    Pebble::find().inspect_err(|error| eprintln!("SKIPPED: {error}")).ok()?;
    let (laptop, hosts) = (laptop(debian)?, debian.lab.status().unwrap().hosts);
    let pebble = Pebble::start(&debian.lab, Pebble::NINETY_DAYS).unwrap();
    let addresses: Vec<_> = hosts.iter().map(|host| host.address).collect();
    pebble.set_addresses("shop.example.org", &addresses).unwrap();
    for host in &hosts {
        debian.run(&host.name, &format!("echo '{}' >/etc/resolv.conf", laptop.run("cat /etc/resolv.conf").unwrap())).unwrap();
    }
    laptop.run(&format!("cp -r {REPOSITORY}/deploy . && {}", block("docs/getting-started.md", "prepare").join(" && "))).unwrap();
    let run = |shown: &str, line: &str| {
        let output = laptop.run_within(&format!("cd deploy/shop && {line}"), DEADLINE).unwrap();
        eprintln!("$ {line}\n{output}");
        if hosts.len() == HOSTS.len() {
            assert_shown("README.md", shown, &output);
        }
    };

    run(cluster, &cluster.replace("root@10.99.0.13", last));
    // The lab has no Docker Hub, so h1 gets the base images. The lab's own commands reach its daemon through this link.
    debian.lab.run("h1", &["sh", "-c", "ln -s /proc/$(pgrep -o -x systemd)/root/run/rcond /run/rcond"]).unwrap().success().unwrap();
    for (image, (server, tag)) in images.iter().zip(servers) {
        image.import(&debian.lab, "h1").unwrap();
        debian.run("h1", &format!("rconctl tag {0} {0}:{tag}", server.name())).unwrap();
    }
    for host in hosts.iter().filter(|host| host.name == "h1" || host.netns.is_none()) {
        import_own_busybox(&debian.lab, &host.name, "busybox:1.37");
    }
    run(acme, &acme.replace("--acme-email ops@example.org", &pebble.flags()));

    assert_stacks_are_encrypted(&debian.lab, "h1", || {
        // The reader has a terminal, at which a deploy waits without the flag.
        run(deploy, &format!("{deploy} --detach=false"));
        for address in addresses {
            let curl =
                format!("curl -fsS -m 20 --cacert {} --connect-to ::{address}: https://shop.example.org/", pebble.root_file().display());
            eventually_within(DEADLINE, &format!("the shop answers at {address}"), || {
                let page = laptop.run(&format!("{curl} || {{ rconctl route ls; rconctl stack ps --no-trunc shop; }}"))?;
                ensure!(page == "Welcome to the shop. Orders so far: 0", "{page}");
                Ok(())
            });
        }
    });
    assert_eq!(pebble.orders(), 1);
    Some(laptop)
}
