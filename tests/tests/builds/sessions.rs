//! What `rconctl` provides to a build: the changed files of its directories, additional contexts and SSH agents.

use std::{fs, process::Command};

use rcon_tests::{Cluster, DOCKER_SOCKET, Docker};

/// Prints all that an image keeps of a directory, but times and owners.
const DESCRIBE: &str = r#"cd "$1"; for f in $(find . -mindepth 1 | LC_ALL=C sort); do
    echo $f $(stat -c %f $f) $(readlink $f) $([ -f $f ] && [ ! -L $f ] && stat -c %h $f && md5sum <$f)
done"#;

pub(super) fn sh(cluster: &Cluster, script: &str) -> String {
    Docker::rcon(&cluster.lab, "h1").sh(&format!("cd {}\n{script}", cluster.lab.directory().display())).unwrap()
}

/// The output of a command that must exit with `code`.
pub(super) fn fail(cluster: &Cluster, command: &str, code: u8) -> String {
    let output = sh(cluster, &format!("{command} 2>&1 || echo exit $?"));
    assert!(output.ends_with(&format!("exit {code}")), "{output}");
    output
}

pub(super) fn start(files: &[(&str, &str)]) -> Option<Cluster> {
    let cluster = Cluster::hosts_with(vec![super::host(&[])?]);
    cluster.import_image("h1");
    for (name, text) in files {
        let path = cluster.lab.directory().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    Some(cluster)
}

#[test]
fn only_changed_files_are_sent_and_the_kept_context_is_never_stale() {
    let files = [("Copy", "FROM busybox\nCOPY . /app"), ("app/describe", DESCRIBE), ("app/a", "one"), ("app/d/e/f", ""), ("app/d.x", "")];
    let Some(cluster) = start(&files) else { return };
    for (change, sent) in [
        // Files get their fingerprints two seconds after their last change.
        ("head -c 700000 /dev/urandom >big; until (($(date +%s) >= $(stat -c %Z big) + 2)); do sleep 0.1; done", "5 of 5"),
        ("true", "0 of 5"),
        ("touch -r a ../time; printf two >a; touch -r ../time a", "1 of 5"),
        ("printf six >a; touch -r ../time a", "1 of 5"),
        ("touch big; chmod 4750 a; chmod 700 d; ln a hard; mkfifo pipe", "0 of 5"),
        ("mv d moved; ln -s moved d; printf ten >a", "2 of 5"),
        ("rm d hard pipe d.x; mkdir d d.x; cp a hard; echo >d/e", "2 of 6"),
        ("rconctl system df --verbose | grep 'context h1:'; rconctl builder prune --force", "6 of 6"),
    ] {
        let output = sh(&cluster, &format!("cd app; {change}; rconctl build -t app -f ../Copy . 2>&1"));
        assert!(output.contains(&format!("sent {sent} files")), "{change}: {output}");
        let built = sh(&cluster, "rconctl run --rm --network none app sh /app/describe /app");
        assert_eq!(built, sh(&cluster, "sh app/describe app"), "{change}");
    }

    // The first build reads the file after the second has sent a later version.
    let overlapping = r"
        printf 'FROM busybox\nRUN --mount=target=/app --mount=type=cache,target=/c echo waiting; until [ -e /c/go ]; do sleep 0.1; done; cp /app/a /a' >First
        printf 'FROM busybox\nRUN --mount=target=/app --mount=type=cache,target=/c cp /app/a /a; touch /c/go' >Second
        rconctl build -t first -f First app >log 2>&1 & first=$!
        until grep -qsx waiting log; do kill -0 $first; sleep 0.1; done
        printf new >app/a; rconctl build -t second -f Second app >&2; wait $first
        for image in first second; do rconctl run --rm --network none $image cat /a; done";
    assert_eq!(sh(&cluster, overlapping), "tennew");
}

#[test]
fn additional_contexts_come_from_flags_and_compose_and_an_excluded_file_is_named() {
    let compose = "services:
  app: {build: {context: app, additional_contexts: {lib: lib, os: 'service:os'}}, deploy: {replicas: 0}}
  os: {build: {context: lib, dockerfile_inline: \"FROM busybox\\nCOPY kept /os\"}, deploy: {replicas: 0}}";
    let dockerfile = "FROM os\nARG FILE=kept\nCOPY --from=lib $FILE /file";
    let files =
        [("compose.yaml", compose), ("app/Dockerfile", dockerfile), ("lib/kept", "x"), ("lib/key", ""), ("lib/.dockerignore", "key")];
    let Some(cluster) = start(&files) else { return };
    let build = "rconctl build -q --build-context lib=lib --build-context os=docker-image://busybox";
    for command in [format!("{build} app"), format!("tar -cC app . | {build} -")] {
        assert_eq!(sh(&cluster, &format!("rconctl run --rm --network none $({command}) cat /file")), "x");
    }
    for (file, is_excluded) in [("./key", true), ("absent", false)] {
        let output = fail(&cluster, &format!("{build} --build-arg FILE={file} app"), 1);
        assert_eq!(output.contains("is excluded by .dockerignore"), is_excluded, "{output}");
    }
    assert!(fail(&cluster, "rconctl build --build-context lib=absent app", 125).contains("`absent`"));
    assert!(fail(&cluster, &format!("{build} --sbom=true app"), 125).contains("docker buildx build --sbom"));
    let output = sh(&cluster, &format!("{build} --sbom=false --cache-to type=inline app 2>&1"));
    assert!(output.contains("docker buildx build --cache-to"), "{output}");
    cluster.init();
    assert_eq!(sh(&cluster, "rconctl stack deploy -c compose.yaml shop >&2; rconctl run --rm --network none shop_app cat /os /file"), "xx");
}

#[test]
fn a_deploy_builds_a_base_first_and_a_service_context_is_the_image_that_the_service_has() {
    let compose = r#"services:
  a: {image: localhost/a, build: {context: empty, dockerfile_inline: "FROM localhost/z"}, deploy: {replicas: 0}}
  b: {build: {context: empty, dockerfile_inline: "FROM z", additional_contexts: {z: "service:z"}}, deploy: {replicas: 0}}
  z: {image: localhost/z, pull_policy: always, build: {context: empty, dockerfile_inline: "FROM busybox\nLABEL v=new"}, deploy: {replicas: 0}}"#;
    let Some(cluster) = start(&[("compose.yaml", compose), ("empty/.dockerignore", "")]) else { return };
    cluster.init();
    for (flags, image) in [("--build", "localhost/a"), ("--resolve-image changed", "shop_b")] {
        sh(&cluster, &format!("rconctl tag busybox localhost/z; rconctl stack deploy {flags} -c compose.yaml shop"));
        assert_eq!(sh(&cluster, &format!("rconctl image inspect -f '{{{{.Config.Labels.v}}}}' {image}")), "new");
    }
}

#[test]
fn a_file_leaves_the_node_once_it_is_ignored_or_a_secret() {
    let Some(cluster) = start(&[("app/Dockerfile", "FROM busybox\nRUN --mount=target=/m true"), ("app/token", "hunter2")]) else { return };
    let kept = |flags: &str| {
        sh(&cluster, &format!("rconctl build {flags} app >&2; find $(rconctl info --format '{{{{.DockerRootDir}}}}')/build -name token"))
    };
    for (change, flags) in [("true", "--secret id=a,src=app/token"), ("echo token >app/.dockerignore", "")] {
        assert!(kept("").ends_with("/token"));
        sh(&cluster, change);
        assert_eq!(kept(flags), "");
    }
}

#[test]
fn an_archive_keeps_its_owners_on_standard_input_but_not_through_the_docker_api() {
    let Some(cluster) = start(&[("app/Dockerfile", "FROM busybox\nCOPY f /f\nRUN stat -c %u:%g:%a /f"), ("app/f", "")]) else { return };
    let post = format!("curl -sS --unix-socket {DOCKER_SOCKET} --data-binary @- http://localhost/build");
    for (client, expected) in [("rconctl build -", "1234:1234:4755"), (&post, "0:0:4755")] {
        // With a megabyte of padding after the end marker.
        let output = sh(&cluster, &format!("tar -cC app -b 2048 --owner 1234 --group 1234 --mode 4755 . | {client} 2>&1"));
        assert!(output.contains(expected), "{output}");
    }
}

#[test]
fn a_step_signs_with_a_forwarded_agent_or_key_and_cannot_change_the_agent() {
    if Command::new("ssh-agent").arg("-?").output().is_err() {
        return eprintln!("SKIPPED: OpenSSH's client is not installed");
    }
    let dockerfile =
        "FROM busybox\nCOPY . /\nUSER 5\nRUN --mount=type=ssh,required,uid=5 /ssh-add -T /key.pub && ! /ssh-add -D && /ssh-add -l";
    let Some(cluster) = start(&[("app/Dockerfile", dockerfile)]) else { return };
    sh(&cluster, "ssh-keygen -q -t ed25519 -N '' -C deploy-key -f key; cp key.pub $(command -v ssh-add) app");
    sh(&cluster, "cp -L --parents $(ldd app/ssh-add | grep -o '/[^ ]*') app");
    assert!(fail(&cluster, "SSH_AUTH_SOCK= rconctl build --ssh default app", 125).contains("SSH_AUTH_SOCK"));
    assert!(fail(&cluster, "rconctl build --ssh default=key.pub app", 1).contains("could not load the SSH key"));
    for build in [
        "rconctl build --ssh default=key app",
        "ssh-agent -a $PWD/agent sh -c 'ssh-add -q key && rconctl build --no-cache --ssh default app'",
    ] {
        let output = sh(&cluster, &format!("{build} 2>&1"));
        assert!(output.contains("deploy-key (ED25519)"), "{output}");
    }
}

#[test]
#[ignore = "waits a minute for the deadline; `./dev test --all` runs it"]
fn a_stalled_upload_fails() {
    let Some(cluster) = start(&[("Dockerfile", "FROM scratch")]) else { return };
    // The FIFO is open for writing too, so it never ends.
    let script = r#"cd "$0"; mkfifo pipe; exec <>pipe; tar -c Dockerfile >pipe; timeout 90 rconctl build -"#;
    let output = cluster.lab.command("h1", "sh").unwrap().args(["-c", script]).arg(cluster.lab.directory()).output().unwrap();
    assert!(output.status.code() == Some(1) && String::from_utf8_lossy(&output.stderr).contains("stalled for 60 s"), "{output:?}");
}
