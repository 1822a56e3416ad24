//! A container's life as a user of Docker knows it: verbs, restart policies, health, logs, events.

use std::{
    io::{BufRead, BufReader},
    process::Stdio,
};

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, Rconctl, eventually, machine_can};
use serde_json::Value;

fn host() -> Option<Cluster> {
    let cluster = machine_can().then(|| Cluster::hosts(1))?;
    cluster.import_image("h1");
    Some(cluster)
}

/// Runs a line of shell in a container in the background.
fn run(h1: Rconctl<'_>, name: &str, options: &[&str], script: &str) {
    h1.run(&[&["run", "-d", "--network", "none", "--name", name], options, &[IMAGE, "sh", "-c", script]].concat()).unwrap();
}

fn inspect(h1: Rconctl<'_>, name: &str) -> anyhow::Result<Value> {
    h1.object(&["container", "inspect", name])
}

fn status(h1: Rconctl<'_>, name: &str) -> anyhow::Result<String> {
    h1.run(&["ps", "-a", "--filter", &format!("name=^{name}$"), "--format", "{{.Status}}"])
}

#[test]
fn verbs_do_what_they_do_in_docker() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    run(h1, "web", &["--label", "tier=front"], "trap 'exit 3' TERM; while :; do sleep 0.05; done");
    run(h1, "db", &["--init", "--stop-signal", "USR1"], "sleep 1000");
    let pid = |name: &str| inspect(h1, name).unwrap()["State"]["Pid"].clone();

    let before = pid("web");
    assert_eq!(h1.run(&["restart", "web", "db"]).unwrap(), "web\ndb");
    assert_ne!(pid("web"), before);
    assert_eq!(h1.run(&["exec", "db", "sh", "-c", "cat /proc/1/comm"]).unwrap(), "docker-init");

    // One that goes when it ends does not go for being started again.
    run(h1, "passing", &["--rm"], "sleep 1000");
    h1.run(&["restart", "-t", "0", "passing"]).unwrap();
    h1.run(&["stop", "-t", "0", "passing"]).unwrap();
    eventually("it goes", || h1.fail(&["inspect", "passing"]).map(drop));

    h1.run(&["pause", "web"]).unwrap();
    assert!(status(h1, "web").unwrap().ends_with("(Paused)"));
    assert!(h1.fail(&["exec", "web", "true"]).unwrap().contains("rconctl unpause"));
    h1.run(&["unpause", "web"]).unwrap();
    h1.run(&["exec", "web", "true"]).unwrap();

    h1.run(&["rename", "web", "front"]).unwrap();
    let taken = h1.fail(&["rename", "front", "db"]).unwrap();
    assert!(taken.contains("is already in use"), "{taken}");
    assert_eq!(h1.run(&["ps", "--filter", "label=tier=front", "--format", "{{.Names}}"]).unwrap(), "front");

    // What fails for one does not keep the others from it.
    let stopped = h1.finish(&["stop", "front", "nobody", "db"]).unwrap();
    assert_eq!((stopped.stdout.as_str(), stopped.status.code()), ("front\ndb\n", Some(1)));
    assert_eq!(h1.run(&["wait", "front", "db"]).unwrap(), "3\n138");
    assert!(status(h1, "front").unwrap().starts_with("Exited (3) "));
    assert_eq!(h1.run(&["ps", "-q"]).unwrap(), "");
    assert_eq!(h1.run(&["ps", "--latest", "--format", "{{.Names}}"]).unwrap(), "db");
    let pruned = h1.run(&["container", "prune", "--force"]).unwrap();
    assert!(pruned.starts_with("Deleted Containers:\n") && pruned.lines().count() == 5 && pruned.contains("\nTotal reclaimed"), "{pruned}");
    assert_eq!(h1.run(&["ps", "-aq"]).unwrap(), "");
}

#[test]
fn scripts_that_were_written_for_docker_go_on() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    let shell = |line: &str| cluster.lab.run("h1", &["sh", "-ec", line]).unwrap();

    // The beginning of most deployments; and switches that are given a value.
    let line = format!(
        "rconctl rm -f web; rconctl rmi -f none:1; rconctl run -d=true --init=true --privileged=false --network none --name web {IMAGE} sleep 1000"
    );
    let deployed = shell(&line);
    assert!(deployed.status.success() && deployed.stderr.contains("web"), "{deployed:?}");
    assert_eq!(deployed.stdout.lines().count(), 1, "{deployed:?}");
    assert_eq!(h1.finish(&["run", "--no-such-flag", IMAGE]).unwrap().status.code(), Some(125));

    // What one cannot be done to keeps nobody from the others.
    for volume in ["a", "b", "c"] {
        h1.run(&["volume", "create", "--name", volume]).unwrap();
    }
    h1.run(&["create", "--name", "user", "--network", "none", "-v", "b:/b", "--label", "keep", IMAGE, "true"]).unwrap();
    let removed = h1.finish(&["volume", "rm", "a", "b", "c"]).unwrap();
    assert_eq!((removed.stdout.as_str(), removed.status.code()), ("a\nc\n", Some(1)));
    assert_eq!(h1.run(&["ps", "-a", "--filter", "volume=b", "--format", "{{.Names}} {{.Mounts}}"]).unwrap(), "user b");

    // Where its parts are, for tools of the host; and JSON for whoever reads it, also of nothing.
    let named = "inode() { stat -Lc %i $1; }; \
        test $(inode $(rconctl inspect -f '{{.NetworkSettings.SandboxKey}}' web)) = $(inode /proc/$(rconctl inspect -f '{{.State.Pid}}' web)/ns/net); \
        test -x $(rconctl inspect -f '{{.GraphDriver.Data.MergedDir}}' web)/bin/sh; \
        cat $(rconctl inspect -f '{{.HostnamePath}}' web); rconctl inspect nobody || true";
    let seen = shell(named).success().unwrap();
    let hostname = h1.run(&["inspect", "-f", "{{.Config.Hostname}}", "web"]).unwrap();
    assert_eq!(seen.trim(), format!("{hostname}\n[]"));

    // All of them end at once.
    let limit = |name: &str| h1.run(&["exec", name, "sh", "-c", "grep CapEff /proc/self/status"]).unwrap();
    let more = h1.run(&["exec", "--privileged", "web", "sh", "-c", "grep CapEff /proc/self/status"]).unwrap();
    assert!(more != limit("web") && more.len() == limit("web").len(), "{more}");
    let variables = h1.run(&[
        "run",
        "--rm",
        "--network",
        "none",
        "-e",
        "PATH",
        "-e",
        "NOBODY_HAS_IT",
        IMAGE,
        "/bin/sh",
        "-c",
        "echo ${NOBODY_HAS_IT-none}",
    ]);
    assert_eq!(variables.unwrap(), "none");

    let parts = h1.finish(&["run", "--rm", "-a", "stderr", "--network", "none", IMAGE, "sh", "-c", "echo out; echo bad >&2"]).unwrap();
    assert_eq!((parts.stdout.as_str(), parts.stderr.as_str()), ("", "bad\n"));

    h1.run(&["kill", "web"]).unwrap();
    let pruned = h1.run(&["system", "prune", "--force", "--filter", "label!=keep"]).unwrap();
    assert!(pruned.contains("Deleted Containers"), "{pruned}");
    assert_eq!(h1.run(&["ps", "-a", "--format", "{{.Names}}"]).unwrap(), "user");
}

#[test]
fn who_ends_a_container_at_its_own_streams_does_not_want_it_back() {
    let Some(cluster) = host() else { return };
    let line =
        format!("rconctl run --restart always --network none --name web {IMAGE} sh -c 'trap \"exit 3\" INT; while :; do sleep 0.05; done'");
    let mut attached = cluster.lab.command("h1", "sh").unwrap();
    let mut attached = attached.args(["-c", &format!("{line} & echo $!; wait")]).stdout(Stdio::piped()).spawn().unwrap();
    let mut pid = String::new();
    BufReader::new(attached.stdout.as_mut().unwrap()).read_line(&mut pid).unwrap();
    let h1 = cluster.rconctl("h1");
    eventually("it runs", || {
        ensure!(inspect(h1, "web")?["State"]["Running"] == true);
        Ok(())
    });
    let ended = || {
        // Until its trap is set, it hears nothing.
        cluster.lab.run("h1", &["sh", "-c", &format!("kill -INT {} 2>/dev/null || true", pid.trim())])?;
        let web = inspect(h1, "web")?;
        ensure!(web["State"]["Status"] == "exited" && web["RestartCount"] == 0, "{web}");
        Ok(())
    };
    eventually("it has ended, and rests", ended);
    attached.wait().unwrap();
}

#[test]
fn a_paused_container_can_be_stopped_killed_and_found_again() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    for name in ["stopped", "killed", "removed"] {
        run(h1, name, &["--stop-timeout", "1"], "sleep 1000");
        h1.run(&["pause", name]).unwrap();
    }
    cluster.lab.kill("h1", None).unwrap();
    cluster.lab.start("h1").unwrap();
    assert_eq!(h1.run(&["ps", "-q", "--filter", "status=paused"]).unwrap().lines().count(), 3);
    h1.run(&["stop", "stopped"]).unwrap();
    h1.run(&["kill", "killed"]).unwrap();
    assert_eq!(h1.run(&["wait", "stopped", "killed"]).unwrap(), "137\n137");
    h1.run(&["rm", "--force", "removed"]).unwrap();
}

#[test]
fn files_give_variables_and_labels_and_take_the_id() {
    let Some(cluster) = host() else { return };
    let script = format!(
        "cd /run && printf '# none\\nA=1 and 2\\n\\nHOME\\n' > env && printf 'tier=front\\n' > labels && \
         rconctl run --cidfile id --env-file env --label-file labels --network none -h inside --domainname example.lan {IMAGE} sh -c 'echo $A; hostname; cat /proc/sys/kernel/domainname' && \
         rconctl inspect --format '{{{{.Config.Labels.tier}}}}' $(cat id) && ! rconctl create --cidfile id {IMAGE}"
    );
    let finished = cluster.lab.run("h1", &["sh", "-c", &script]).unwrap();
    assert_eq!((finished.stdout.as_str(), finished.status.code()), ("1 and 2\ninside\nexample.lan\nfront\n", Some(0)), "{finished:?}");
}

#[test]
fn a_container_that_fails_is_started_again_as_often_as_its_policy_says() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    run(h1, "failing", &["--restart", "on-failure:2"], "echo run; exit 5");
    run(h1, "content", &["--restart", "on-failure"], "exit 0");
    run(h1, "steady", &["--restart", "always"], "echo run; sleep 1000");
    eventually("it has been tried three times", || {
        let failing = inspect(h1, "failing")?;
        ensure!(failing["RestartCount"] == 2 && failing["State"]["Status"] == "exited", "{failing}");
        Ok(())
    });
    assert_eq!(h1.run(&["logs", "failing"]).unwrap(), "run\nrun\nrun");
    assert_eq!(inspect(h1, "content").unwrap()["RestartCount"], 0);
    // Not by `rconctl kill`: that would be somebody's wish.
    let killed = inspect(h1, "steady").unwrap()["State"]["Pid"].as_i64().unwrap();
    cluster.lab.run("h1", &["kill", "-9", &killed.to_string()]).unwrap();
    eventually("it runs again", || {
        let steady = inspect(h1, "steady")?;
        ensure!(steady["State"]["Status"] == "running" && steady["State"]["Pid"] != killed && steady["RestartCount"] != 0, "{steady}");
        Ok(())
    });
    h1.run(&["update", "--restart", "no", "steady"]).unwrap();
    let steady = inspect(h1, "steady").unwrap();
    assert_eq!((&steady["HostConfig"]["RestartPolicy"]["Name"], &steady["State"]["Status"]), (&"no".into(), &"running".into()));
    cluster.lab.run("h1", &["kill", "-9", &steady["State"]["Pid"].to_string()]).unwrap();
    assert_eq!(h1.run(&["wait", "steady"]).unwrap(), "137");
    assert_eq!(inspect(h1, "steady").unwrap()["State"]["Status"], "exited");
    let both = h1.fail(&["run", "--rm", "--restart", "always", IMAGE, "true"]).unwrap();
    assert!(both.contains("cannot have a restart policy"), "{both}");
}

#[test]
fn after_a_power_off_what_should_run_runs() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    for (name, policy) in [
        ("always", "always"),
        ("unless", "unless-stopped"),
        ("always-stopped", "always"),
        ("unless-stopped", "unless-stopped"),
        ("no", "no"),
    ] {
        run(h1, name, &["--restart", policy], "sleep 1000");
    }
    h1.run(&["stop", "-t", "0", "always-stopped", "unless-stopped"]).unwrap();
    let running = |expected: &[&str]| {
        eventually("the right ones run", || {
            let names = h1.run(&["ps", "--filter", "status=running", "--format", "{{.Names}}"])?;
            let mut names: Vec<&str> = names.lines().collect();
            names.sort_unstable();
            ensure!(names == expected, "{names:?}");
            Ok(())
        });
    };
    running(&["always", "no", "unless"]);
    cluster.lab.off("h1").unwrap();
    cluster.lab.on("h1").unwrap();
    // As in Docker: `always` forgets with the daemon that somebody stopped it.
    running(&["always", "always-stopped", "unless"]);
}

#[test]
fn a_log_is_followed_without_a_gap_while_its_files_are_turned_over() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    let options = ["--log-opt", "max-size=500k", "--log-opt", "max-file=3", "--log-opt", "labels=tier", "--label", "tier=front"];
    let script = "echo 0; until test -e /tmp/go; do sleep 0.02; done; \
        i=0; while test $i -lt 30; do seq $((i * 2000 + 1)) $((i * 2000 + 2000)); i=$((i + 1)); sleep 0.02; done; echo the end";
    run(h1, "talker", &options, script);
    let mut command = cluster.lab.command("h1", "rconctl").unwrap();
    let mut follower = command.args(["logs", "-f", "talker"]).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "0");
    // The daemon gets no processor while more is written than is kept: its follower has not seen what would go first.
    let daemon = h1.run(&["info", "--format", "{{.Pid}}"]).unwrap();
    let line = format!("rconctl exec talker touch /tmp/go; kill -STOP {daemon}; sleep 0.7; kill -CONT {daemon}");
    cluster.lab.run("h1", &["sh", "-c", &line]).unwrap().success().unwrap();
    let mut expected = (1..=60_000).map(|number| number.to_string()).chain(["the end".to_owned()]);
    let gap = lines.by_ref().zip(expected.by_ref()).find(|(line, expected)| line != expected);
    assert_eq!((gap, lines.next(), expected.next()), (None, None, None));
    assert!(follower.wait().unwrap().success());
    let kept = h1.run(&["logs", "talker"]).unwrap();
    assert!(kept.len() < 300_000 && kept.ends_with("\n60000\nthe end"), "{}", kept.len());
    assert_eq!(h1.run(&["logs", "--tail", "1", "--details", "talker"]).unwrap(), "tier=front the end");
    assert_eq!(h1.run(&["logs", "--since", "2100-01-01", "talker"]).unwrap(), "");
    assert!(h1.run(&["logs", "--until", "2100-01-01", "--tail", "1", "-t", "talker"]).unwrap().ends_with("Z the end"));
    run(h1, "silent", &["--log-driver", "none"], "echo unheard");
    assert!(h1.fail(&["logs", "silent"]).unwrap().contains("has no log"));
}

#[test]
fn health_is_probed_shown_and_told() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    let options = ["--health-cmd", "test -e /tmp/ok", "--health-interval", "100ms", "--health-retries", "2"];
    run(h1, "web", &options, "touch /tmp/ok; sleep 1000");
    let becomes = |verdict: &str| {
        eventually("the health changes", || {
            let shown = status(h1, "web")?;
            ensure!(shown.ends_with(&format!("({verdict})")), "{shown}");
            Ok(())
        });
    };
    becomes("healthy");
    h1.run(&["exec", "web", "rm", "/tmp/ok"]).unwrap();
    becomes("unhealthy");
    let health = inspect(h1, "web").unwrap()["State"]["Health"].clone();
    assert!(
        health["FailingStreak"].as_i64().unwrap() >= 2 && health["Log"].as_array().unwrap().last().unwrap()["ExitCode"] == 1,
        "{health}"
    );
    eventually("the next probe has run, so the verdict is on disk", || {
        ensure!(inspect(h1, "web")?["State"]["Health"]["FailingStreak"].as_i64() >= Some(3));
        Ok(())
    });
    // It goes on under the next daemon.
    cluster.lab.kill("h1", None).unwrap();
    cluster.lab.start("h1").unwrap();
    h1.run(&["exec", "web", "touch", "/tmp/ok"]).unwrap();
    becomes("healthy");
    let events =
        h1.run(&["events", "--since", "1h", "--until", "0s", "--filter", "event=health_status", "--format", "{{.Action}}"]).unwrap();
    assert_eq!(events, "health_status: healthy");
    // A probe that hangs is ended.
    let options = ["--health-cmd", "sleep 1000", "--health-interval", "50ms", "--health-timeout", "200ms", "--health-retries", "1"];
    run(h1, "stuck", &options, "sleep 1000");
    eventually("it is unhealthy", || {
        let stuck = inspect(h1, "stuck")?;
        ensure!(stuck["State"]["Health"]["Status"] == "unhealthy" && stuck["State"]["Health"]["Log"][0]["ExitCode"] == -1, "{stuck}");
        Ok(())
    });
    let sleeping = h1.run(&["exec", "stuck", "sh", "-c", "cat /proc/[0-9]*/comm | grep -c sleep"]).unwrap();
    assert!(sleeping.parse::<u32>().unwrap() <= 2, "{sleeping}");
}

#[test]
fn the_probe_of_an_image_is_used_unless_none_is_wanted() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    // An archive as `docker save` wrote them: no tool that the tests have gives an image a probe.
    let script = r#"mkdir /run/probed && cd /run/probed && rconctl export $(rconctl create busybox true) > layer.tar &&
        printf '{"os": "linux", "architecture": "%s", "config": {"Healthcheck": {"Test": ["CMD", "true"], "Interval": 50000000}},
            "rootfs": {"type": "layers", "diff_ids": ["sha256:%.64s"]}}' $(dpkg --print-architecture) "$(sha256sum layer.tar)" > config.json &&
        echo '[{"Config": "config.json", "RepoTags": ["probed:latest"], "Layers": ["layer.tar"]}]' > manifest.json && tar -c * | rconctl load"#;
    cluster.lab.run("h1", &["sh", "-c", script]).unwrap().success().unwrap();
    for (name, flags) in [("spared", &["--no-healthcheck"][..]), ("probed", &[])] {
        h1.run(&[&["run", "-d", "--network", "none", "--name", name], flags, &["probed", "sleep", "1000"]].concat()).unwrap();
    }
    eventually("it is healthy", || {
        let shown = status(h1, "probed")?;
        ensure!(shown.ends_with("(healthy)"), "{shown}");
        Ok(())
    });
    assert_eq!(inspect(h1, "spared").unwrap()["State"]["Health"], Value::Null);
}

#[test]
fn events_tell_what_happened_in_order() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    run(h1, "one", &[], "trap 'exit 0' TERM; echo ready; while :; do sleep 0.05; done");
    eventually("its trap is set", || {
        ensure!(h1.run(&["logs", "one"])? == "ready");
        Ok(())
    });
    h1.run(&["pause", "one"]).unwrap();
    h1.run(&["unpause", "one"]).unwrap();
    h1.run(&["rename", "one", "two"]).unwrap();
    h1.run(&["stop", "two"]).unwrap();
    h1.run(&["rm", "two"]).unwrap();
    let past = ["events", "--since", "1h", "--until", "0s", "--filter", "type=container"];
    let actions = h1.run(&[&past[..], &["--format", "{{.Action}}"]].concat()).unwrap();
    assert_eq!(
        actions.split('\n').collect::<Vec<_>>(),
        ["create", "start", "pause", "unpause", "rename", "kill", "die", "stop", "destroy"]
    );
    run(h1, "other", &[], "sleep 1000");
    h1.finish(&["exec", "other", "sh", "-c", "exit 4"]).unwrap();
    let of_exec = h1.run(&[&past[..], &["--filter", "container=other", "--format", "{{.Action}}"]].concat()).unwrap();
    assert_eq!(of_exec, "create\nstart\nexec_create: sh -c exit 4\nexec_start: sh -c exit 4\nexec_die");
    let died = h1.run(&[&past[..], &["--filter", "event=die", "--filter", "container=two", "--format", "json"]].concat()).unwrap();
    let died: Value = serde_json::from_str(&died).unwrap();
    assert_eq!((&died["Actor"]["Attributes"]["exitCode"], &died["Actor"]["Attributes"]["name"]), (&"0".into(), &"two".into()));
}

#[test]
fn events_of_images_and_volumes_are_dockers() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    let past = |kind: &str, format: &str| {
        let filter = format!("type={kind}");
        h1.run(&["events", "--since", "1h", "--until", "0s", "--filter", &filter, "--format", format]).unwrap()
    };
    h1.run(&["tag", IMAGE, "other:1"]).unwrap();
    h1.run(&["rmi", "other:1"]).unwrap();
    assert_eq!(past("image", "{{.Action}} {{.Actor.Attributes.name}}"), format!("import {IMAGE}:latest\ntag other:1\nuntag other:1"));
    h1.run(&["volume", "create", "data"]).unwrap();
    h1.run(&["run", "--rm", "--network", "none", "-v", "data:/d", IMAGE, "true"]).unwrap();
    h1.run(&["volume", "rm", "data"]).unwrap();
    eventually("the last of it is told", || {
        let told = past("volume", "{{.Action}}");
        ensure!(told == "create\nmount\nunmount\ndestroy", "{told}");
        Ok(())
    });
}

#[test]
fn the_hosts_journal_keeps_a_log_where_that_is_asked_for() {
    const JOURNALD: &str = "/lib/systemd/systemd-journald";
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    let journal = ["--log-driver", "journald", "--log-opt", "tag=app/{{.Name}}", "--log-opt", "labels=tier", "--label", "tier=front"];
    let refused = h1.fail(&[&["create"], &journal[..], &[IMAGE, "true"]].concat()).unwrap();
    assert!(refused.contains("/run/systemd/journal/socket") && refused.contains("json-file"), "{refused}");
    if !std::path::Path::new(JOURNALD).exists() {
        eprintln!("SKIPPED: there is no {JOURNALD}; install systemd");
        return;
    }
    let on_host = |line: &str| cluster.lab.run("h1", &["sh", "-c", line]).unwrap().success().unwrap();
    on_host(&format!("mkdir -p /run/systemd/journal /run/log/journal; setsid {JOURNALD} > /dev/null 2>&1 < /dev/null &"));
    eventually("the journal listens", || Ok(cluster.lab.run("h1", &["test", "-S", "/run/systemd/journal/socket"])?.success()?));

    run(h1, "web", &journal, "echo one; echo bad >&2; until test -e /go; do sleep 0.05; done; printf 'last part'");
    eventually("the first lines are there", || {
        let logs = h1.finish(&["logs", "web"])?;
        ensure!((logs.stdout.as_str(), logs.stderr.as_str()) == ("one\n", "bad\n"), "{logs:?}");
        Ok(())
    });
    let mut command = cluster.lab.command("h1", "rconctl").unwrap();
    let mut following = command.args(["logs", "--follow", "--tail", "1", "web"]).stdout(Stdio::piped()).spawn().unwrap();
    // This ends the container, which may take `touch` with it.
    h1.finish(&["exec", "web", "touch", "/go"]).unwrap();
    let mut lines = String::new();
    std::io::Read::read_to_string(following.stdout.as_mut().unwrap(), &mut lines).unwrap();
    assert!(following.wait().unwrap().success());
    assert_eq!(lines, "last part", "it ends with the container, and with all that it wrote");
    let told = on_host("journalctl --quiet --output=cat CONTAINER_TAG=app/web TIER=front CONTAINER_NAME=web IMAGE_NAME=busybox PRIORITY=6");
    assert_eq!(told.trim(), "one\nlast part");
}

#[test]
fn a_container_that_does_not_wait_for_its_log_loses_whole_lines_and_that_is_said() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    let options = ["--log-opt", "mode=non-blocking", "--log-opt", "max-buffer-size=1k"];
    run(h1, "hasty", &options, "yes 123456 | head -n 500000 > /tmp/lines; cat /tmp/lines");
    h1.run(&["wait", "hasty"]).unwrap();
    let kept = h1.run(&["logs", "--tail", "20000", "hasty"]).unwrap();
    assert!(!kept.is_empty() && kept.lines().all(|line| line == "123456"));
    assert!(std::fs::read_to_string(cluster.lab.daemon_log("h1")).unwrap().contains("log has gaps"));
}

#[test]
fn a_container_that_starts_is_probed_more_often_and_forgiven() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    let options = ["--health-interval=1h", "--health-retries=1", "--health-start-period=1h", "--health-start-interval=50ms"];
    run(h1, "slow", &[&options[..], &["--health-cmd", "test -e /tmp/ok"]].concat(), "sleep 1000");
    let becomes = |verdict: &str| {
        eventually("it is probed again and again", || {
            let health = inspect(h1, "slow")?["State"]["Health"].clone();
            ensure!(health["Status"] == verdict && health["Log"].as_array().is_some_and(|probes| probes.len() > 2), "{health}");
            Ok(())
        });
    };
    becomes("starting");
    h1.run(&["exec", "slow", "touch", "/tmp/ok"]).unwrap();
    becomes("healthy");
}
