//! A deploy is one transaction, in the order in which deploys began.

use std::{fs, path::PathBuf};

use anyhow::ensure;
use rcon_proto::v1;
use rcon_rpc::{batches::collect, status_to_failure, v1::stacks_client::StacksClient};
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

const TASK: &str = "stop_grace_period: 0s, deploy: {update_config: {monitor: 100ms}, rollback_config: {monitor: 100ms}}";

/// A manager with the image, and a directory for the files of the stack `shop`.
struct Site {
    cluster: Cluster,
    directory: PathBuf,
}

impl Site {
    fn new() -> Option<Self> {
        let cluster = machine_can().then(|| Cluster::up(1))?;
        cluster.import_image("h1");
        let site = Self { directory: cluster.lab.directory().join("project"), cluster };
        fs::create_dir(&site.directory).unwrap();
        Some(site)
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.directory.join(name), text).unwrap();
    }

    /// Runs a script in the directory, and returns all its output.
    #[track_caller]
    fn shell(&self, script: &str, code: i32) -> String {
        // A redirection of the group would leave a copy of the original pipe open in a background job.
        let script = format!("exec 2>&1; cd {} && {{ {script}; }}", self.directory.display());
        let finished = self.cluster.lab.run("h1", &["sh", "-c", &script]).unwrap();
        assert_eq!(finished.status.code(), Some(code), "{finished:?}");
        finished.stdout
    }

    fn wait_for(&self, file: &str, text: &str) {
        eventually(&format!("{file} has `{text}`"), || {
            let found = fs::read_to_string(self.directory.join(file))?;
            ensure!(found.contains(text), "{found}");
            Ok(())
        });
    }

    fn environment(&self, service: &str) -> String {
        let format = "{{.Spec.TaskTemplate.ContainerSpec.Env}}";
        self.cluster.rconctl("h1").run(&["service", "inspect", "-f", format, &format!("shop_{service}")]).unwrap()
    }
}

const DEPLOY: &str = "rconctl stack deploy -q -c compose.yaml shop";

#[test]
fn a_deploy_waits_for_a_running_migration_unless_it_is_forced() {
    let Some(site) = Site::new() else { return };
    let script = "echo begin $V >>/out/log; until [ -e /out/go$V ]; do sleep 0.1; done; echo end $V >>/out/log";
    let job = format!("image: {IMAGE}, command: [sh, -c, '{script}'], volumes: ['{}:/out']", site.directory.display());
    site.write("compose.yaml", &format!("services:\n  migrate: {{{job}, stop_grace_period: 0s, deploy: {{mode: replicated-job}}}}"));
    site.shell(&format!("V=1 {DEPLOY} --detach"), 0);
    site.wait_for("log", "begin 1");
    site.shell(&format!("(V=2 {DEPLOY} --detach; echo exit $?) >second 2>&1 </dev/null & true"), 0);
    site.wait_for("second", "Waiting for job `shop_migrate` of release 1");
    site.write("go1", "");
    site.wait_for("second", "Release 2 of stack shop is stored\nexit 0");
    site.wait_for("log", "begin 1\nend 1\nbegin 2\n");

    site.write("go3", "");
    let forced = site.shell(&format!("V=3 {DEPLOY} --force"), 0);
    assert!(forced.contains("--force has ended job `shop_migrate` of release 2"), "{forced}");
    site.wait_for("log", "begin 2\nbegin 3\nend 3\n");
}

#[test]
fn a_refused_or_failed_release_leaves_all_services_on_the_one_that_served() {
    let Some(site) = Site::new() else { return };
    let write = |command: &str, network: &str| {
        let service = |command: &str| format!("{{image: {IMAGE}, command: {command}, environment: {{V: '${{V}}'}}, {TASK}}}");
        let (api, worker) = (service("sleep 1000"), service(command));
        site.write("compose.yaml", &format!("services:\n  api: {api}\n  worker: {worker}\nnetworks: {{default: {{{network}}}}}"));
    };
    write("sleep 1000", "");
    site.shell(&format!("V=1 {DEPLOY}"), 0);
    assert!(site.shell(DEPLOY, 1).contains("variable `V` is not set"));
    write("sleep 1000", "internal: true");
    assert!(site.shell(&format!("V=2 {DEPLOY}"), 1).contains("it differs in internal"));
    assert_eq!([site.environment("api"), site.environment("worker")], ["[V=1]"; 2]);

    write("/absent", "attachable: true");
    let failed = site.shell(&format!("V=2 {DEPLOY}"), 1);
    assert!(failed.contains("Updating network shop_default") && failed.contains("release 2 of stack shop has failed"), "{failed}");
    assert_eq!([site.environment("api"), site.environment("worker")], ["[V=1]"; 2]);
}

#[test]
fn a_large_release_is_committed_once_and_only_when_it_is_complete_and_the_latest() {
    let Some(cluster) = machine_can().then(|| Cluster::up(1)) else { return };
    cluster.with_channel("h1", async |channel| {
        let mut stacks = StacksClient::new(channel.clone());
        let mut begin = async || stacks.begin(v1::BeginDeployRequest { stack: "shop".to_owned() }).await.unwrap().into_inner().ticket;
        let (earlier, later) = (begin().await, begin().await);
        let secret = |number: u8| {
            let secret =
                v1::PutSecretRequest { name: format!("key{number}"), data: Some(vec![number; 400_000].into()), ..Default::default() };
            v1::DesiredSecret { secret: Some(secret) }
        };
        let deploy = async |ticket: u64, is_complete: bool| {
            let options = Some(v1::ReleaseOptions { stack: "shop".to_owned(), ticket, ..Default::default() });
            let request = v1::DeployRequest { options, secrets: (1..=6).map(secret).collect(), is_complete, ..Default::default() };
            let batches = rcon_rpc::tonic::codegen::tokio_stream::iter(rcon_rpc::batches::split(request).unwrap());
            let done = collect(StacksClient::new(channel.clone()).deploy(batches)).await;
            done.map(|done| (done.release, done.objects.len())).map_err(|status| status_to_failure(status).message)
        };
        assert!(deploy(later, false).await.unwrap_err().contains("incomplete"));
        assert_eq!([deploy(later, true).await, deploy(later, true).await], [Ok((1, 6)), Ok((1, 0))]);
        assert!(deploy(earlier, true).await.unwrap_err().contains("superseded"));
    });
    assert_eq!(cluster.rconctl("h1").line("secret ls -q").unwrap().lines().count(), 6);
    cluster.rconctl("h1").line("stack rm shop").unwrap();
    assert_eq!(cluster.rconctl("h1").line("secret ls -q").unwrap(), "");
}
