//! `rconctl stack` on a real cluster.

use std::{fs, path::PathBuf};

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, Task, Terminal, eventually, machine_can};

const FILE: &str = "
x-task: &task
  image: $IMAGE
  stop_grace_period: 0s
  deploy: {update_config: {monitor: 100ms}}
services:
  web:
    <<: *task
    command: sh -c 'echo serving; exec httpd -f -p 80 -h /srv'
    ports: ['8080:80']
    configs: [{source: page, target: /srv/index.html}]
  db:
    <<: *task
    command: sh -c 'cat /run/secrets/key >>/data/starts; echo storing $MODE; exec sleep 1000'
    secrets: [key]
    volumes: ['data:/data']
volumes: {data: }
secrets: {key: {file: key}}
configs: {page: {file: page}}
";

/// A manager with the image, and a directory for the files of the stack `shop`.
struct Site {
    cluster: Cluster,
    directory: PathBuf,
}

impl Site {
    fn new(compose: &str) -> Option<Self> {
        let cluster = machine_can().then(|| Cluster::up(1))?;
        cluster.import_image("h1");
        let site = Self { directory: cluster.lab.directory().join("project"), cluster };
        fs::create_dir(&site.directory).unwrap();
        for (name, text) in [("compose.yaml", compose), (".env", &format!("IMAGE={IMAGE}\nMODE=a")), ("key", "k\n"), ("page", "first\n")] {
            site.write(name, text);
        }
        Some(site)
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.directory.join(name), text).unwrap();
    }

    fn deploy_line(&self, flags: &str) -> String {
        format!("stack deploy -c {}/compose.yaml {flags} shop", self.directory.display())
    }

    #[track_caller]
    fn run(&self, line: &str) -> String {
        self.cluster.rconctl("h1").line(line).unwrap()
    }

    #[track_caller]
    fn deploy(&self, flags: &str) -> String {
        self.run(&self.deploy_line(flags))
    }

    #[track_caller]
    fn refused(&self, flags: &str) -> String {
        self.cluster.rconctl("h1").fail(&self.deploy_line(flags).split_whitespace().collect::<Vec<_>>()).unwrap()
    }

    fn tasks(&self, service: &str) -> Vec<Task> {
        self.cluster.rconctl("h1").tasks(&format!("shop_{service}")).unwrap()
    }

    /// The names of all services, overlays, secrets and configs.
    fn objects(&self) -> String {
        let lists = ["service ls", "network ls --filter driver=overlay", "secret ls", "config ls"];
        let names = lists.map(|list| self.run(&format!("{list} --format {{{{.Name}}}}"))).join(" ");
        names.split_whitespace().filter(|name| !name.contains("ingress")).collect::<Vec<_>>().join(" ")
    }

    #[track_caller]
    fn wait_for_page(&self, expected: &str) {
        eventually("the page is served", || {
            let page = self.cluster.page("h1")?;
            ensure!(page.trim() == expected, "{page}");
            Ok(())
        });
    }
}

#[test]
fn a_stack_is_deployed_listed_removed_and_deployed_again_at_once_with_its_volume() {
    let Some(site) = Site::new(FILE) else { return };
    site.deploy("--detach=false");
    site.wait_for_page("first");
    assert_eq!(site.objects(), "shop_db shop_web shop_default shop_key shop_page");
    assert_eq!(site.run("stack ls --format '{{.Name}} {{.Services}}'"), "shop 2");
    assert_eq!(site.run("stack services --format '{{.Name}} {{.Replicas}}' shop"), "shop_db 1/1\nshop_web 1/1");
    assert_eq!(site.run("stack ps --filter name=shop_web --format {{.Name}} shop"), "shop_web.1");
    assert_eq!(site.run("service exec shop_db.1 wget -qO- http://web/"), "first");
    let logs = site.run("stack logs shop");
    assert!(logs.contains("| serving") && logs.contains("| storing a"), "{logs}");
    assert_eq!(site.run("stack logs --raw shop db"), "storing a");

    site.run("stack rm shop");
    assert_eq!(site.objects(), "");
    site.deploy("--detach=false");
    site.wait_for_page("first");
    assert_eq!(site.run("service exec shop_db.1 cat /data/starts"), "k\nk");
    assert!(site.cluster.rconctl("h1").fail(&["stack", "ps", "other"]).unwrap().contains("nothing found in stack: other"));
    assert!(site.cluster.rconctl("h1").fail(&["stack", "rm", "other"]).unwrap().contains("nothing found in stack: other"));
}

#[test]
fn a_deploy_changes_what_its_dry_run_shows_and_an_unchanged_one_makes_no_release() {
    let Some(site) = Site::new(FILE) else { return };
    assert_eq!(
        site.deploy("--dry-run"),
        "+ network shop_default\n+ secret shop_key\n+ config shop_page\n+ service shop_db\n+ service shop_web"
    );
    assert_eq!(site.objects(), "");
    site.deploy("--detach=false");
    site.run("service update --quiet --force shop_web");
    let (db, web) = (site.tasks("db"), site.tasks("web"));
    assert_eq!(site.deploy("--quiet"), "Service shop_db is up to date\nService shop_web is up to date");
    assert_eq!(site.run("stack history --format '{{.ID}} {{.Kind}}' shop"), "2 update\n1 deploy");
    assert_eq!(site.deploy("--dry-run"), "No changes.");

    site.write("page", "second\n");
    site.write("compose.yaml", &FILE.replace("    ports:", "    environment: [A=1]\n    ports:"));
    let plan = site.deploy("--dry-run");
    assert!(plan.starts_with("~ config shop_page (new version)\n~ service shop_web (replaces its tasks)\n"), "{plan}");
    assert!(plan.contains("+ TaskTemplate.ContainerSpec.Env: \"A=1\"") && !plan.contains("shop_db"), "{plan}");
    site.deploy("--detach=false");
    site.wait_for_page("second");
    assert_eq!((site.tasks("db"), site.tasks("web").len()), (db, web.len() + 1));

    // The port passes to a service of another name.
    site.write("compose.yaml", &FILE.replace("  web:", "  www:"));
    let refusal = site.refused("");
    assert!(refusal.contains("compose.yaml:10: services.www.ports: ") && refusal.contains("8080"), "{refusal}");
    site.deploy("--prune");
    assert_eq!(site.objects(), "shop_db shop_www shop_default shop_key shop_page");
}

#[test]
fn a_deploy_that_is_refused_anywhere_changes_nothing() {
    let Some(site) = Site::new(FILE) else { return };
    let other = |keys: &str| FILE.replace("volumes: {data: }", &format!("  zzz: {{image: $IMAGE, {keys}}}\nvolumes: {{data: }}"));
    for (text, complaint) in [
        (other("deploy: {placement: {constraints: [colour==red]}}"), "compose.yaml:17: services.zzz.deploy.placement.constraints: "),
        (other("ports: ['8080:81']"), "compose.yaml:17: services.zzz.ports: "),
        (other("cap_add: [FLY]"), "compose.yaml:17: services.zzz.cap_add: "),
        (
            FILE.to_owned() + "networks: {default: {ipam: {config: [{subnet: 10.9.0.0/31}]}}}",
            "compose.yaml:20: networks.default: 10.9.0.0/31",
        ),
        (other("networks: [edge]") + "networks: {edge: {external: true}}", "no overlay network `edge`"),
        (FILE.replace("{file: key}", "{file: key, name: 'no name'}"), "compose.yaml:18: secrets.key: "),
        (FILE.replace("$IMAGE", "Not/An:Image:x"), "compose.yaml:3: x-task.image: "),
    ] {
        site.write("compose.yaml", &text);
        let refusal = site.refused("");
        assert!(refusal.contains(complaint) && refusal.contains("hint: "), "{refusal}");
        assert_eq!(site.objects(), "");
    }
}

#[test]
fn a_deploy_finishes_without_its_client_and_running_it_again_changes_nothing() {
    let Some(site) = Site::new(FILE) else { return };
    let pid = site.directory.join("pid").display().to_string();
    let deploy = site.deploy_line("--detach=false");
    let killed = format!("sh -c 'echo $$ >{pid}; exec rconctl {deploy}' | {{ grep -q 'Creating service' && kill -9 $(cat {pid}); }}");
    site.cluster.lab.run("h1", &["sh", "-c", &killed]).unwrap();
    site.wait_for_page("first");
    let again = site.deploy("");
    assert!(again.ends_with("Release 1 of stack shop is serving"), "{again}");
    assert_eq!(site.deploy("--dry-run"), "No changes.");
}

#[test]
fn services_wait_visibly_for_health_and_completion_after_the_command_has_returned() {
    let file = "
services:
  db:
    image: $IMAGE
    command: sleep 1000
    volumes: ['data:/data']
    healthcheck: {test: test -e /data/ready, interval: 100ms, start_period: 1h, start_interval: 100ms}
  early: {image: $IMAGE, command: sleep 1000, depends_on: [db], volumes: ['data:/data']}
  migrate: {image: $IMAGE, command: 'true', depends_on: {db: {condition: service_healthy}}}
  web: {image: $IMAGE, command: sleep 1000, depends_on: {migrate: {condition: service_completed_successfully}}}
volumes: {data: }
";
    let Some(site) = Site::new(file) else { return };
    let h1 = site.cluster.rconctl("h1");
    site.deploy("--detach");
    h1.wait_for_tasks("shop_early", 1);
    h1.wait_for_task_error("shop_migrate", "waiting for service shop_db to be healthy");
    h1.wait_for_task_error("shop_web", "waiting for service shop_migrate to complete");

    site.run("service exec shop_early.1 touch /data/ready");
    h1.wait_for_tasks("shop_web", 1);
    site.deploy("--detach");
    assert_eq!(site.tasks("migrate").iter().map(|task| task.state.as_str()).collect::<Vec<_>>(), ["Complete"]);
}

#[test]
fn a_deploy_that_waits_fails_when_a_dependency_has_failed_for_good() {
    let file = "
services:
  migrate: {image: $IMAGE, command: 'false', restart: no}
  web: {image: $IMAGE, command: sleep 1000, depends_on: {migrate: {condition: service_completed_successfully}}}
";
    let Some(site) = Site::new(file) else { return };
    let complaint = site.refused("--detach=false");
    assert!(complaint.contains("service `shop_web` waits for `shop_migrate`, which has failed"), "{complaint}");
}

#[test]
fn at_a_terminal_a_deploy_ends_with_the_urls_or_with_the_log_of_the_failed_task() {
    let deploy = "    deploy: {update_config: {monitor: 100ms}, x-rcon: {routes: [{host: shop.lan, port: 80, tls: none}]}}\n    ports:";
    let file = FILE.replace("    ports:", deploy);
    let Some(site) = Site::new(&file) else { return };
    let line = site.deploy_line("");
    let deploy = |shown: &[&str]| {
        let mut terminal = Terminal::rconctl(&site.cluster.lab, "h1", &line.split_whitespace().collect::<Vec<_>>());
        shown.iter().for_each(|text| terminal.expect(text));
        terminal.finish().code()
    };
    assert_eq!(deploy(&[":8080: published by shop_web\r", "http://shop.lan: serving"]), Some(0));
    assert_eq!(site.cluster.page("h1").unwrap().trim(), "first");

    let job = "  job: {image: $IMAGE, command: sh -c 'echo no such table; exit 3', restart: no, deploy: {mode: replicated-job}}\n  db:";
    site.write("compose.yaml", &file.replace("  db:", job));
    assert_eq!(deploy(&["http://shop.lan: serving", "no such table", "rolled back to release 1, and is serving"]), Some(1));
}

#[test]
fn config_reads_standard_input_and_needs_no_daemon() {
    let script = r#"echo 'services: {a: {image: "${TAG:-x}", cpu_count: 2, expose: [80]}}' | TAG=y "$0" -H /nonexistent stack config -c -"#;
    let rconctl = rcon_lab::Binaries::find().unwrap().program("rconctl");
    let directory = tempfile::tempdir().unwrap();
    let output = std::process::Command::new("sh").args(["-c", script]).arg(rconctl).current_dir(&directory).output().unwrap();
    let (printed, warned) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert_eq!(
        printed, "version: \"3.13\"\nservices:\n  a:\n    cpu_count: 2\n    expose:\n      - \"80\"\n    image: \"y\"\n",
        "{warned}"
    );
    assert!(warned.starts_with("warning: standard input:1: services.a.cpu_count: ignored") && warned.lines().count() == 1, "{warned}");
}

#[test]
fn services_that_swap_ports_keep_their_rollback_targets() {
    let file = |[a, b]: [u16; 2]| {
        let service = |port| format!("{{image: $IMAGE, scale: 0, ports: ['{port}:80']}}");
        format!("services: {{a: {}, b: {}}}", service(a), service(b))
    };
    let Some(site) = Site::new(&file([8080, 8081])) else { return };
    site.deploy("");
    site.write("compose.yaml", &file([8081, 8080]));
    site.deploy("");
    for (service, expected) in [("shop_a", [8080, 8081]), ("shop_b", [8081, 8080])] {
        let document = site.cluster.rconctl("h1").object(&["service", "inspect", service]).unwrap();
        let ports = ["PreviousSpec", "Spec"].map(|spec| document[spec]["EndpointSpec"]["Ports"][0]["PublishedPort"].as_u64());
        assert_eq!(ports, expected.map(Some), "{service}");
    }
}

#[test]
fn a_rollback_restores_configs_and_pruned_services_and_runs_no_completed_job_again() {
    let job = "  job: {image: $IMAGE, command: echo one, deploy: {mode: replicated-job}}\n  db:";
    let file = FILE.replace("  db:", job).replace("{monitor: 100ms}", "{monitor: 100ms}, rollback_config: {monitor: 100ms}");
    let Some(site) = Site::new(&file) else { return };
    site.deploy("--detach=false");
    site.write("page", "second\n");
    site.write("compose.yaml", &file.replace("echo one", "echo two").replace("  db:", "  store:"));
    site.deploy("--detach=false --prune");
    site.deploy("");
    site.run("service scale --detach shop_web=2");
    site.wait_for_page("second");
    let runs = site.tasks("job").len();

    let plan = site.run("stack rollback --dry-run shop");
    assert!(plan.starts_with("Stack shop would return to release 1\n") && !plan.contains("runs again"), "{plan}");
    let objects = plan.lines().filter(|line| line.starts_with(['-', '+', '~'])).map(|line| line.split(" (").next().unwrap());
    let mut objects: Vec<&str> = objects.collect();
    objects.sort_unstable();
    let expected = ["+ service shop_db", "- service shop_store", "~ config shop_page", "~ service shop_job", "~ service shop_web"];
    assert_eq!(objects, expected, "{plan}");
    site.run("stack rollback shop");
    assert_eq!(site.cluster.page("h1").unwrap().trim(), "first");
    assert_eq!(site.objects(), "shop_db shop_job shop_web shop_default shop_key shop_page");
    assert_eq!(site.run("service exec shop_db.1 cat /data/starts"), "k\nk\nk");
    assert_eq!(site.tasks("job").len(), runs);

    site.run("stack rollback --detach shop");
    site.wait_for_page("second");
}

#[test]
fn a_rollback_after_a_failed_migration_does_not_run_the_earlier_one() {
    let file = "
services:
  migrate: {image: $IMAGE, command: 'true', restart: no}
  web: {image: $IMAGE, scale: 0, depends_on: {migrate: {condition: service_completed_successfully}}}
";
    let Some(site) = Site::new(file) else { return };
    site.deploy("--detach=false");
    site.write("compose.yaml", &file.replace("'true'", "'false'"));
    let failure = site.refused("--detach=false");
    assert!(failure.contains("rolled back to release 1, and is serving"), "{failure}");
    assert_eq!(site.run("stack rollback --quiet shop"), "Stack shop already has the services of release 1");
    site.write("compose.yaml", file);
    let again = site.cluster.rconctl("h1").finish(&Vec::from_iter(site.deploy_line("--detach=false").split(' '))).unwrap();
    assert_eq!(again.stdout.matches("is up to date").count(), 2);
    assert!(again.status.success() && again.stderr.contains("has not run since a rollback"), "{again:?}");
    assert_eq!(site.tasks("migrate").len(), 2);
    site.run("service update --force shop_migrate");
    assert_eq!(site.tasks("migrate").len(), 3);
}

#[test]
fn a_deploy_that_fails_before_it_changes_a_service_keeps_the_rollback_target() {
    let file = |network| format!("services: {{app: {{image: $IMAGE, scale: 0, networks: [{network}]}}}}\nnetworks: {{{network}: }}");
    let Some(site) = Site::new(&file("first")) else { return };
    site.deploy("");
    site.write("compose.yaml", &file("second"));
    site.deploy("");
    let plan = site.run("stack rollback --dry-run shop");
    site.write("compose.yaml", &file("third"));
    site.run("network create -d overlay shop_third");
    let refusal = site.refused("");
    assert!(refusal.contains("shop_third"), "{refusal}");
    assert_eq!(site.run("stack rollback --dry-run shop"), plan);
}

#[test]
fn a_deploy_fails_and_changes_nothing_if_a_prune_removes_its_new_image() {
    let Some(site) = Site::new("") else { return };
    // A running job holds the second deploy between the lookup of its images and its commit.
    let job = format!("command: sh -c 'until test -e /out/go; do sleep 0.1; done', volumes: ['{}:/out']", site.directory.display());
    let job = format!("job: {{image: $IMAGE, {job}, deploy: {{mode: replicated-job}}}}");
    site.write("compose.yaml", &format!("services:\n  app: {{image: $IMAGE, scale: 0}}\n  {job}"));
    let image = || site.run("service inspect --format {{.Spec.TaskTemplate.ContainerSpec.Image}} shop_app");
    site.deploy("--detach");
    eventually("the job runs", || {
        let tasks = site.tasks("job");
        ensure!(tasks.iter().any(|task| task.state == "Running"), "{tasks:#?}");
        Ok(())
    });
    let before = image();
    site.cluster.import_image("h1");
    let line = site.deploy_line("--detach");
    let mut terminal = Terminal::rconctl(&site.cluster.lab, "h1", &line.split_whitespace().collect::<Vec<_>>());
    terminal.expect("Waiting for job");
    site.run("image prune -af");
    site.write("go", "");
    terminal.expect("any more; nothing was changed");
    assert_eq!(terminal.finish().code(), Some(1));
    assert_eq!(image(), before);
}

#[test]
fn a_deploy_runs_a_failed_job_again_without_a_change() {
    let job = "services: {job: {image: $IMAGE, command: 'false', restart: 'no', deploy: {mode: replicated-job}}}";
    let Some(site) = Site::new(job) else { return };
    for run in [1, 2] {
        let error = site.refused("");
        assert!(error.contains(&format!("release {run} of stack shop has failed")), "{error}");
        assert_eq!(site.tasks("job").len(), run);
    }
}
