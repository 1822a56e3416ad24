//! What a `RUN` step sees and leaves: confinement, mounts, networks and limits. The expected owners, modes and variables are BuildKit's.

use std::{fs, path::Path};

use anyhow::ensure;
use rcon_tests::{Cluster, Docker, IMAGE, eventually};

/// The host h1 with the base image.
struct Site(Cluster);

impl Site {
    fn start(arguments: &[&str]) -> Option<Self> {
        let site = Self(Cluster::hosts_with(vec![super::host(arguments)?]));
        site.0.import_image("h1");
        site.sh("mkdir -p context/dir; printf hunter2 > secret; echo sent > context/dir/file; ln -s /dir/file context/link").unwrap();
        Some(site)
    }

    fn sh(&self, script: &str) -> anyhow::Result<String> {
        Docker::rcon(&self.0.lab, "h1").sh(&format!("cd {}\n{script}", self.0.lab.directory().display()))
    }

    /// Builds `app` of these instructions on the base image, and returns the output.
    fn build(&self, flags: &str, instructions: &str) -> anyhow::Result<String> {
        fs::write(self.0.lab.directory().join("context/Dockerfile"), format!("FROM {IMAGE} AS first\n{instructions}\n"))?;
        self.sh(&format!("rconctl build -t app --secret id=token,src=secret {flags} context 2>&1"))
    }

    /// Runs a script in a container of `app`.
    fn show(&self, script: &str) -> String {
        self.0.rconctl("h1").run(&["run", "--rm", "--network", "none", "app", "sh", "-c", script]).unwrap()
    }
}

#[test]
fn steps_are_confined_and_leave_only_their_own_changes() {
    let Some(site) = Site::start(&[]) else { return };
    confinement_is_that_of_a_container(&site);
    mounts_leave_no_trace(&site);
    a_user_has_its_directory_and_its_output(&site);
    limits_apply(&site);
    parallel_steps_listen_on_one_port(&site);
    failures_say_why(&site);
    a_step_ends_with_its_shim(&site);
}

#[test]
fn steps_run_on_the_configured_runtime() {
    if !Path::new("/usr/sbin/runc").exists() {
        return eprintln!("SKIPPED: this needs Debian's package runc");
    }
    let Some(site) = Site::start(&["--runtime=/usr/sbin/runc"]) else { return };
    confinement_is_that_of_a_container(&site);
    mounts_leave_no_trace(&site);
}

fn confinement_is_that_of_a_container(site: &Site) {
    let look = "grep -E '^(Cap|Seccomp:|NoNewPrivs|SigBlk|Umask)' /proc/self/status; ulimit -n; ls /dev; echo $$; \
                mknod /disk b 7 0; head -c 0 /disk 2>&1; rm /disk";
    site.build("", &format!("RUN ({look}) > /seen\nRUN echo $(ls /proc/self/fd) > /descriptors")).unwrap();
    let seen = site.show("cat /seen");
    assert!(seen.contains("Seccomp:\t2") && seen.contains("Operation not permitted"), "{seen}");
    assert_eq!(seen, site.show(look));
    assert_eq!(site.show("cat /descriptors"), "0 1 2 3");
}

fn mounts_leave_no_trace(site: &Site) {
    let instructions = r"
RUN mkdir -m 751 /covered && echo kept > /kept
COPY etc /etc
RUN --mount=source=link,target=/kept,rw --mount=source=dir,target=/new/bind,rw --mount=target=/new/context \
    --mount=type=tmpfs,target=/covered --mount=type=tmpfs,target=/new/tmp,size=1m --mount=type=cache,target=/new/bind/cache \
    --mount=type=secret,id=token,target=/used/token,uid=5,gid=6,mode=0440,env=TOKEN --mount=type=secret,id=absent --mount=type=ssh <<END
#!/bin/sh -e
echo changed >> /kept; rm /new/bind/file; echo cached > /new/bind/cache/file
for file in /new/context/file /used/token /etc/hosts; do if touch $file; then exit 1; fi; done
if head -c 2000000 /dev/zero > /new/tmp/large; then exit 1; fi
echo $(cat /kept /new/context/dir/file /used/token) $TOKEN $(stat -c %a:%u:%g /covered /new/tmp /used /used/token) > /used/seen
END";
    site.sh("mkdir context/etc; ln -s /absent/resolv.conf context/etc/").unwrap();
    site.build("", instructions).unwrap();
    assert_eq!(site.show("cat /used/seen /kept"), "sent changed sent hunter2 hunter2 751:0:0 1777:0:0 755:0:0 440:5:6\nkept");
    let layer = "rconctl save app > app.tar; tar -xOf app.tar manifest.json";
    let manifest: serde_json::Value = serde_json::from_str(&site.sh(layer).unwrap()).unwrap();
    let top = manifest[0]["Layers"].as_array().unwrap().last().unwrap();
    // As in BuildKit, an existing parent of a mount point is listed.
    assert_eq!(site.sh(&format!("tar -xOf app.tar {top} > top; tar -tf top | grep -vx etc/")).unwrap(), "used/\nused/seen");

    site.build("", "RUN --mount=target=/context --mount=type=cache,target=/new/bind/cache cat /context/dir/* /new/bind/cache/file > /seen")
        .unwrap();
    assert_eq!(site.show("cat /seen"), "sent\ncached");
}

fn a_user_has_its_directory_and_its_output(site: &Site) {
    let instructions = r#"
WORKDIR /gone/too
RUN rm -r /gone /etc/passwd /etc/group
USER 7:root
RUN <<END
#!/bin/sh -e
echo owner $(stat -c %u:%a /gone .) > /dev/stderr
END
RUN ["env"]"#;
    let output = site.build("", instructions).unwrap();
    assert!(output.contains("owner 7:755 7:755\n") && output.contains("HOME=/\n") && !output.contains("HOSTNAME"), "{output}");
}

fn limits_apply(site: &Site) {
    let look =
        "ulimit -n; grep shm /proc/mounts | grep -o size=[0-9]*; cd /sys/fs/cgroup; cat memory.max || cat memory/memory.limit_in_bytes";
    site.build("--ulimit nofile=77 --shm-size 1m --memory 64m", &format!("RUN ({look}) > /seen")).unwrap();
    assert_eq!(site.show("cat /seen"), "77\nsize=1024\n67108864");
}

fn parallel_steps_listen_on_one_port(site: &Site) {
    // Each server runs until the other has started.
    let serve = |own: &str, other: &str| {
        format!(
            "RUN --mount=type=cache,target=/meet echo {own} > /www/index.html && httpd -p 80 -h /www && touch /meet/{own} && \
             timeout 30 sh -c 'until test -e /meet/{other}; do sleep 0.05; done' && wget -qO /{own} http://$(hostname)/"
        )
    };
    let networks = "RUN --network=none ping -c 1 127.0.0.1 && ls /sys/class/net | grep -c ^eth > /none; true\n\
                    RUN --network=host readlink /proc/self/ns/net > /host";
    site.build("", &format!("{}\nFROM {IMAGE}\n{}\nCOPY --from=first /a /\n{networks}", serve("a", "b"), serve("b", "a"))).unwrap();
    assert_eq!(site.sh("ls /run/rcond/netns | grep -E '^[0-9a-f]{64}$' || true").unwrap(), "");
    assert_eq!(site.show("cat /a /b /none /host"), format!("a\nb\n0\n{}", site.sh("readlink /proc/self/ns/net").unwrap()));
}

fn failures_say_why(site: &Site) {
    for (instructions, reason) in [
        (r#"RUN ["absent"]"#, "executable file not found"),
        ("USER absent\nRUN true", "no user `absent`"),
        ("RUN --mount=type=secret,id=absent,required true", "--secret"),
        ("RUN --mount=type=ssh,required true", "--ssh"),
        ("RUN --mount=target=/a --mount=type=tmpfs,target=/a/b true", "read-only mount"),
    ] {
        let failure = site.build("", instructions).unwrap_err().to_string();
        assert!(failure.split_once("the build failed").is_some_and(|(_, causes)| causes.contains(reason)), "{failure}");
    }
}

fn a_step_ends_with_its_shim(site: &Site) {
    let sleepers = || site.sh("grep -slx sleep /proc/[0-9]*/comm || true");
    std::thread::scope(|scope| {
        let build = scope.spawn(|| site.build("", "RUN /bin/sleep 60 & /bin/sleep 60; true"));
        let sleeper = eventually("the step runs", || {
            let found = sleepers()?;
            ensure!(found.lines().count() == 2);
            Ok(found.split('/').nth(2).unwrap().to_owned())
        });
        let parent = |pid: &str| site.sh(&format!("cut -d ' ' -f 4 /proc/{pid}/stat")).unwrap();
        let shim = parent(&parent(&sleeper));
        site.sh(&format!("grep -x rcon-shim /proc/{shim}/comm; kill -KILL {shim}")).unwrap();
        let failure = build.join().unwrap().unwrap_err().to_string();
        assert!(failure.contains("its shim ended with signal: 9"), "{failure}");
    });
    assert_eq!(sleepers().unwrap(), "");
}
