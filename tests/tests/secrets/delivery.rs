//! The files in a task's container, and how long its node has them.

use std::fs;

use anyhow::ensure;
use rcon_lab::{Daemon, HostOptions};
use rcon_tests::{Cluster, eventually, machine_can};

use super::{IDLE, cluster, create, inside, put, shell, wait_for_mounts};

#[test]
fn files_have_their_target_owner_and_mode_and_are_read_only_on_tmpfs() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(1);
    let h1 = cluster.rconctl("h1");
    put(&cluster, "secret create key", "k").unwrap();
    put(&cluster, "config create hello", "#!/bin/sh\necho hello").unwrap();
    let files = "--secret key --secret src=key,target=tls/own,uid=33,gid=34,mode=0400 --config hello \
                 --config src=hello,target=/usr/local/bin/hello,mode=0555";
    create(&cluster, "web", &format!("--read-only --mount type=tmpfs,target=/run {files}"), IDLE);
    let task = h1.wait_for_tasks("web", 1).remove(0);
    let seen = inside(&cluster, "web", "stat -c '%u:%g %a' /run/secrets/key /run/secrets/tls/own /hello; /usr/local/bin/hello").unwrap();
    assert_eq!(seen, "0:0 444\n33:34 400\n0:0 444\nhello");
    assert_eq!(inside(&cluster, "web", "grep -c ' /run/secrets/key tmpfs ro,' /proc/mounts; cat /run/secrets/key").unwrap(), "1\nk");
    assert!(inside(&cluster, "web", "echo x >/run/secrets/key").is_err());

    h1.line("service update -q --secret-rm key --config-rm hello --config-add src=hello,target=/etc/hello web").unwrap();
    assert_eq!(inside(&cluster, "web", "ls -d /run/secrets /hello /etc/hello 2>/dev/null; true").unwrap(), "/etc/hello");
    wait_for_mounts(&cluster, "h1", 1);
    let copied = shell(&cluster, "h1", &format!("rconctl cp web.1.{}:/hello - | tar -xO | wc -c", task.id)).unwrap();
    assert_eq!(copied, "0", "a finished task can be looked into, and its files are empty");
    h1.line("service rm web").unwrap();
    eventually("nothing is left", || shell(&cluster, "h1", "test -z \"$(ls /run/rcond/secrets)\""));
}

#[test]
fn a_template_is_expanded_for_each_task_and_a_mistake_rejects_the_task() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(1);
    let h1 = cluster.rconctl("h1");
    put(&cluster, "secret create key", "pw").unwrap();
    put(&cluster, "config create --template-driver golang url", r#"{{env "USER"}}:{{secret "password"}}@{{.Node.Hostname}}"#).unwrap();
    create(&cluster, "web", "--replicas 2 --env USER=u{{.Task.Slot}} --secret src=key,target=password --config url", IDLE);
    h1.wait_for_tasks("web", 2);
    assert_eq!(["web.1", "web.2"].map(|slot| inside(&cluster, slot, "cat /url").unwrap()), ["u1:pw@h1", "u2:pw@h1"]);

    create(&cluster, "without", "--config url", IDLE);
    assert_eq!(h1.wait_for_task_error("without", "the service has no secret with the target `password`").state, "Rejected");
}

#[test]
fn secrets_outlive_the_daemon_and_the_managers_and_are_fetched_again_after_a_reboot() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(2);
    let (h1, h2) = (cluster.rconctl("h1"), cluster.rconctl("h2"));
    put(&cluster, "secret create key", "k").unwrap();
    let script = "trap 'exit 0' TERM; cat /run/secrets/key; echo; while ! rm /crash 2>/dev/null; do sleep 0.1; done; exit 1";
    create(&cluster, "web", "--constraint node.hostname==h2 --restart-delay 0s --secret key", script);
    let container = format!("web.1.{}", h1.wait_for_tasks("web", 1)[0].id);

    cluster.lab.kill("h1", None).unwrap();
    cluster.lab.kill("h2", None).unwrap();
    cluster.lab.start("h2").unwrap();
    eventually("the daemon answers", || h2.run(&["exec", &container, "true"]));
    h2.finish(&["exec", &container, "touch", "/crash"]).unwrap();
    eventually("the task is restarted in place with its secret", || {
        let logs = h2.run(&["logs", &container])?;
        ensure!(logs == "k\nk", "{logs}");
        Ok(())
    });

    cluster.lab.off("h2").unwrap();
    cluster.lab.on("h2").unwrap();
    wait_for_mounts(&cluster, "h2", 0);
    cluster.lab.start("h1").unwrap();
    eventually("a new task has the secret", || inside(&cluster, "web", "test $(cat /run/secrets/key) = k"));
}

#[test]
fn a_task_that_was_prepared_before_a_reboot_starts_with_its_secret() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(1);
    let h1 = cluster.rconctl("h1");
    put(&cluster, "secret create key", "k").unwrap();
    // The old task ignores the stop signal, which holds the new one at ready.
    create(&cluster, "web", "--stop-grace-period 1h", "while :; do sleep 1; done");
    h1.wait_for_tasks("web", 1);
    h1.line("service update -d --secret-add key web").unwrap();
    let prepared = eventually("the new task is ready", || {
        h1.tasks("web")?.into_iter().find(|task| task.state == "Ready").ok_or_else(|| anyhow::anyhow!("none is"))
    });
    cluster.lab.off("h1").unwrap();
    cluster.lab.on("h1").unwrap();
    assert_eq!(h1.wait_for_tasks("web", 1)[0].id, prepared.id);
    assert_eq!(inside(&cluster, "web", "cat /run/secrets/key").unwrap(), "k");
}

#[test]
fn in_a_user_namespace_files_have_the_owners_that_the_task_knows() {
    if !machine_can() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let [config, etc] = ["rcond.toml", "etc"].map(|name| directory.path().join(name).display().to_string());
    fs::write(&config, "").unwrap();
    let daemon = Daemon::Rcond { arguments: vec!["--config".into(), config.clone()] };
    let cluster = Cluster::hosts_with(vec![HostOptions { daemon, ..HostOptions::default() }]);
    // The daemon takes ids in /etc, so this host gets one of its own.
    shell(&cluster, "h1", &format!("cp -a /etc {etc}; : >{etc}/subuid; : >{etc}/subgid; mount --bind {etc} /etc")).unwrap();
    fs::write(&config, "userns_remap = \"default\"\n").unwrap();
    cluster.lab.kill("h1", None).unwrap();
    cluster.lab.start("h1").unwrap();
    cluster.init();
    cluster.import_image("h1");
    put(&cluster, "secret create key", "k").unwrap();
    create(&cluster, "web", "--user 33 --secret src=key,uid=33,gid=34,mode=0400", IDLE);
    cluster.rconctl("h1").wait_for_tasks("web", 1);
    assert_eq!(inside(&cluster, "web", "stat -c %u:%g /run/secrets/key; cat /run/secrets/key").unwrap(), "33:34\nk");
    assert_eq!(shell(&cluster, "h1", "stat -c %u /run/rcond/secrets/*/0").unwrap(), "100033");
}
