//! `create`, `ls`, `inspect`, `update` and `rm`, and what they refuse.

use rcon_tests::machine_can;
use serde_json::json;

use super::{IDLE, cluster, create, put, shell};

#[test]
fn secrets_and_configs_are_created_listed_inspected_and_removed_under_their_own_names() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(1);
    let h1 = cluster.rconctl("h1");
    let id = put(&cluster, "secret create --label tier=db app", "hidden").unwrap();
    put(&cluster, "secret create app.key", "hidden").unwrap();
    put(&cluster, "config create app", "shown\n").unwrap();
    let names = |verb: &str| h1.line(&format!("{verb} --format {{{{.Name}}}}")).unwrap();
    assert_eq!([names("secret ls"), names("secret ls -f label=tier=db"), names("config ls -f name=ap")], ["app\napp.key", "app", "app"]);

    let secret = h1.object(&["secret", "inspect", &id[..8]]).unwrap();
    assert_eq!((&secret["ID"], &secret["Spec"]), (&json!(id), &json!({"Name": "app", "Labels": {"tier": "db"}})));
    assert_eq!(h1.object(&["inspect", "--type", "config", "app"]).unwrap()["Spec"]["Data"], "c2hvd24K");
    assert_eq!(h1.line(r#"config inspect -f '{{printf "%s" .Spec.Data}}' app"#).unwrap(), "shown");
    assert!(h1.line("config inspect --pretty app").unwrap().ends_with("Data:\nshown"));
    h1.line("secret update --label-rm tier --label-add owner=web app").unwrap();
    assert_eq!(h1.line("secret ls -f names=app --format '{{.Labels}} {{.DataVersion}}'").unwrap(), "owner=web 1");

    create(&cluster, "web", "--replicas 0 --secret app --config src=app,target=/etc/app,mode=0400", IDLE);
    let container = &h1.object(&["service", "inspect", "web"]).unwrap()["Spec"]["TaskTemplate"]["ContainerSpec"];
    assert_eq!((&container["Secrets"][0]["SecretID"], &container["Secrets"][0]["SecretName"]), (&json!(id), &json!("app")));
    assert_eq!(container["Configs"][0]["File"], json!({"Name": "/etc/app", "UID": "0", "GID": "0", "Mode": 0o400}));
    assert!(h1.fail(&["secret", "rm", "app"]).unwrap().contains("in use by service `web`"));
    h1.line("service update -d --secret-rm app web").unwrap();
    assert_eq!(h1.line("secret rm app app.key").unwrap(), "app\napp.key");
    assert!(h1.fail(&["service", "rollback", "-d", "web"]).unwrap().contains("version 1 of secret `app` was removed"));
    assert_eq!([names("secret ls"), names("config ls")], ["", "app"]);

    let events = h1.line("events --since 1h --until 0s --filter type=secret --format '{{.Action}} {{.Scope}}'").unwrap();
    assert!(["create swarm", "update swarm", "remove swarm"].iter().all(|event| events.contains(event)), "{events}");
}

#[test]
fn the_largest_data_is_delivered_whole_and_bad_input_is_refused() {
    if !machine_can() {
        return;
    }
    // One manager: a debug build takes a third of a second to encrypt such an entry, and several would lose their leader on a busy machine.
    let cluster = cluster(2);
    let h1 = cluster.rconctl("h1");
    let directory = tempfile::tempdir().unwrap();
    let run = |line: &str| shell(&cluster, "h1", &format!("cd {}; {line}", directory.path().display()));
    run("head -c 512000 /dev/urandom >s; head -c 1024000 /dev/urandom >c; rconctl secret create s s; rconctl config create c c").unwrap();
    create(&cluster, "web", "--constraint node.hostname==h2 --secret s --config c", IDLE);
    h1.wait_for_tasks("web", 1);
    assert_eq!(super::inside(&cluster, "web", "cat /run/secrets/s /c | md5sum").unwrap(), run("cat s c | md5sum").unwrap());

    for (line, reason) in [
        ("rconctl secret create large c", "at most 500 KiB"),
        ("rconctl config create endless /dev/zero", "at most 1000 KiB"),
        ("rconctl secret create empty /dev/null", "is empty"),
        ("rconctl secret create s s", "already exists"),
        ("rconctl secret create a/b s", "letters, digits"),
        ("rconctl secret create new missing", "give a file's path"),
        ("rconctl secret create --driver vault new s", "no secret plugins"),
        ("rconctl secret update c s", "there is no secret `c`"),
        ("echo '{{if' | rconctl config create --template-driver golang new -", "not a valid template"),
        ("rconctl service update -d --secret-add absent web", "there is no secret `absent`"),
        ("rconctl service update -d --secret-add src=s,target=/c/s web", "conflicts with the target `/c`"),
    ] {
        let complaint = format!("{:#}", run(line).unwrap_err());
        assert!(complaint.contains(reason), "{line}: {complaint}");
    }
}
