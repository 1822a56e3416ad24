//! New versions under one name, the updates that they cause, and the writes that a client can avoid.

use rcon_proto::v1;
use rcon_rpc::v1::{secrets_client::SecretsClient, services_client::ServicesClient};
use rcon_tests::machine_can;
use serde_json::json;

use super::{IDLE, cluster, create, inside, put};

#[test]
fn a_new_version_rolls_its_users_and_a_rollback_restores_the_old_one() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(1);
    let h1 = cluster.rconctl("h1");
    put(&cluster, "secret create key", "one").unwrap();
    create(&cluster, "web", "--replicas 2 --secret key", IDLE);
    create(&cluster, "other", "", IDLE);
    h1.line("service create -q --no-resolve-image --name job --mode replicated-job --secret key busybox true").unwrap();
    h1.wait_for_tasks("web", 2);
    let untouched = || (h1.wait_for_tasks("other", 1), h1.tasks("job").unwrap());
    let before = untouched();
    let values = || ["web.1", "web.2"].map(|slot| inside(&cluster, slot, "cat /run/secrets/key").unwrap());

    put(&cluster, "secret update -q key", "two").unwrap();
    assert_eq!((values(), untouched()), (["two"; 2].map(String::from), before));
    let tasks = h1.running_tasks("web").unwrap();
    put(&cluster, "secret update -q key", "two").unwrap();
    assert_eq!(h1.running_tasks("web").unwrap(), tasks, "the same data is no new version");

    h1.line("service rollback -q web").unwrap();
    assert_eq!(values(), ["one"; 2]);
    let secret = h1.object(&["secret", "inspect", "key"]).unwrap();
    assert_eq!((&secret["DataVersion"], &secret["Services"]), (&json!(2), &json!({"web": 1, "job": 2})));
    h1.line("service update -q --force web").unwrap();
    assert_eq!(values(), ["one"; 2], "other updates keep the version");
    h1.line("service update -q --secret-add key web").unwrap();
    assert_eq!(values(), ["two"; 2]);
}

#[test]
fn a_config_that_breaks_its_service_is_rolled_back_and_fails_the_command() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(1);
    put(&cluster, "config create site", "good").unwrap();
    create(
        &cluster,
        "web",
        "--config site --update-failure-action rollback --update-monitor 20s",
        &format!("grep good /site || exit 1; {IDLE}"),
    );
    cluster.rconctl("h1").wait_for_tasks("web", 1);
    let complaint = format!("{:#}", put(&cluster, "config update -q site", "bad").unwrap_err());
    assert!(complaint.contains("was rolled back"), "{complaint}");
    assert_eq!(inside(&cluster, "web", "cat /site").unwrap(), "good");
}

#[test]
fn a_client_changes_a_secret_and_its_service_with_one_roll_and_repeats_that_without_a_write() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(1);
    let h1 = cluster.rconctl("h1");
    put(&cluster, "secret create key", "one").unwrap();
    create(&cluster, "web", "--secret key", IDLE);
    h1.wait_for_tasks("web", 1);
    let put = |dry_run| v1::PutSecretRequest {
        name: "key".into(),
        data: Some("two".into()),
        dry_run,
        skip_services: vec!["web".into()],
        ..Default::default()
    };
    let deploy = || {
        cluster.with_channel("h1", async |channel| {
            let (mut secrets, mut services) = (SecretsClient::new(channel.clone()), ServicesClient::new(channel));
            let current = services.inspect(v1::ServiceReference { service: "web".into() }).await.unwrap().into_inner();
            let mut spec = current.service.unwrap().spec.unwrap();
            let task = spec.task.as_mut().unwrap();
            task.secrets = vec![v1::SecretReference { name: "key".into(), ..Default::default() }];
            task.container.as_mut().unwrap().env = vec!["NEW=1".into()];
            let planned = secrets.put(put(true)).await.unwrap().into_inner();
            let stored = secrets.put(put(false)).await.unwrap().into_inner();
            assert_eq!(planned.data_changed, stored.data_changed, "the dry run wrote nothing");
            let update = v1::UpdateServiceRequest { service: "web".into(), spec: Some(spec), skip_unchanged: true, ..Default::default() };
            let service = services.update(update).await.unwrap().into_inner().service.unwrap();
            (stored.data_changed, stored.secret.unwrap().version, service.spec_version)
        })
    };
    let (is_changed, secret_version, spec_version) = deploy();
    assert_eq!((is_changed, deploy()), (true, (false, secret_version, spec_version)));
    rcon_tests::eventually("the new task runs", || inside(&cluster, "web", "test $NEW$(cat /run/secrets/key) = 1two"));
    assert_eq!(h1.tasks("web").unwrap().len(), 2);
}
