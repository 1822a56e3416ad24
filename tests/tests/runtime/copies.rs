//! `cp` and `commit` keep what Docker's keep.

use super::Host;

#[test]
fn a_copy_goes_to_the_target_of_a_link_at_its_destination() {
    let Some(host) = Host::new() else { return };
    host.shell("start up busybox sleep 1000; rconctl exec up sh -c 'cd /tmp; echo old > real; ln -s real link; ln -s gone dangling'");
    host.shell("echo new > new; echo old > real; ln -s real link; ln -s gone dangling; ln -s tree to-tree");
    host.check(&[
        ("rconctl cp new up:/tmp/link; rconctl cp -q new up:/tmp/dangling; rconctl exec up cat /tmp/real /tmp/gone", "new\nnew"),
        ("rconctl cp up:/tmp/real link; rconctl cp up:/tmp/real dangling; cat real gone; readlink link", "new\nnew\nreal"),
        ("rconctl cp up:/www to-tree; cat tree/index.html", "a page"),
    ]);
}

#[test]
fn special_files_hard_links_and_times_survive_a_copy_both_ways() {
    let Some(host) = Host::new() else { return };
    host.shell(
        "start up busybox sleep 1000; mkdir -p tree/closed; cd tree; mkfifo -m 640 fifo; mknod -m 600 null c 1 3; echo a > a; ln a b
         touch closed/file; chmod 555 closed; touch -d @1000000000 closed a",
    );
    drop(std::os::unix::net::UnixListener::bind(host.0.lab.directory().join("tree/socket")).unwrap());
    host.shell("rconctl cp tree up:/tmp; mkdir back; rconctl cp up:/tmp/tree back; rconctl cp up:/tmp/tree back");
    host.check(&[
        ("ls back/tree", "a\nb\nclosed\nfifo\nnull"),
        ("cd back/tree; stat -c '%F %a %t:%T' fifo null", "fifo 640 0:0\ncharacter special file 600 1:3"),
        ("cd back/tree; stat -c '%h %Y' b; stat -c '%a %Y' closed", "2 1000000000\n555 1000000000"),
    ]);
    host.check_refused(&[
        ("rconctl cp tree/socket up:/tmp", "it is a socket"),
        ("{ mkdir group; rconctl cp up:/etc/group .; }", "cannot replace a directory"),
    ]);
}

#[test]
fn bound_and_generated_files_are_copied_as_the_container_sees_them() {
    let Some(host) = Host::new() else { return };
    host.check(&[
        ("echo text > file; rconctl create --name new -v $PWD/file:/a/b busybox true >/dev/null; rconctl cp new:/a/b - | tar -xO", "text"),
        ("start up -h box busybox sleep 1000; rconctl cp up:/etc/hostname - | tar -xO", "box"),
    ]);
}

#[test]
fn a_commit_keeps_ports_anonymous_volumes_and_the_health_check() {
    let Some(host) = Host::new() else { return };
    host.shell(
        "rconctl create --name source -e PATH=/bin --expose 81 -p 90/udp -v /anonymous -v named:/named --tmpfs /t \
             --health-cmd true --health-interval 5s busybox true
         rconctl commit -c 'ENV PATH=/opt/bin:$PATH' -c 'EXPOSE 7000-7001' -c 'ONBUILD RUN true' source kept
         rconctl commit -c 'HEALTHCHECK --retries=2 CMD [\"probe\"]' source changed",
    );
    let h1 = host.0.rconctl("h1");
    let config = |image: &str| h1.object(&["image", "inspect", image]).unwrap()["Config"].clone();
    let kept = config("kept");
    for (key, expected) in [
        ("Env", r#"["PATH=/opt/bin:/bin"]"#),
        ("ExposedPorts", r#"{"7000/tcp": {}, "7001/tcp": {}, "81/tcp": {}, "90/udp": {}}"#),
        ("Volumes", r#"{"/anonymous": {}}"#),
        ("Healthcheck", r#"{"Test": ["CMD-SHELL", "true"], "Interval": 5000000000}"#),
        ("OnBuild", r#"["RUN true"]"#),
    ] {
        assert_eq!(kept[key], serde_json::from_str::<serde_json::Value>(expected).unwrap(), "{key}");
    }
    assert_eq!(config("changed")["Healthcheck"], serde_json::json!({"Test": ["CMD", "probe"], "Retries": 2}));
}
