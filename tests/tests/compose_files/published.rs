//! Whole projects in the styles that self-hosted applications publish, without a key of rcon's own. Their files are in `published/projects/`.

mod schema;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    thread,
};

use anyhow::ensure;
use rcon_lab::{Daemon, DockerEngine, HostOptions};
use rcon_tests::{Client, Cluster, Docker, IMAGE, Laptop, Rconctl, eventually, machine_can};

/// Each is a directory, and the name of its stack or Compose project.
const PROJECTS: [&str; 4] = ["database", "vpn", "mail", "app"];
/// The projects with a `broken.yaml`: a one-shot service, a health check and a hook that fail.
const BROKEN_PROJECTS: [&str; 3] = ["database", "vpn", "app"];

const DEPLOY: &str = "rconctl stack deploy -q --resolve-image never -c compose.yaml";

/// A service as `PROJECT_KEY`, a script without single quotes that runs in its container, and the words that it prints.
type Probe = (&'static str, &'static str, &'static str);

/// Each server's page is the key of its service, which shows where a name leads.
const NAMES: &[Probe] = &[
    ("database_wiki", "for name in db wiki-db; do wget -qO- http://$name:5432/; done", "db db"),
    ("database_proxy", "wget -qO- http://wiki/", "wiki"),
    ("database_db", "for name in wiki proxy smtp; do nslookup -type=a -timeout=1 $name. | grep -c ^Name:; done; true", "1 0 0"),
    ("vpn_dashboard", "for name in wireguard tunnel; do wget -qO- http://$name/; done", "client client"),
    ("vpn_client", "wget -qO- http://dashboard/; ip address show lo | grep -o 10.13.13.1/32", "dashboard 10.13.13.1/32"),
    ("mail_webmail", "for name in smtp mx mail.example.test; do wget -qO- http://$name:25/; done", "smtp smtp smtp"),
    ("mail_smtp", "for name in resolver 172.30.5.254; do wget -qO- http://$name/resolver.conf; done", "dnssec=on dnssec=on"),
    ("app_web", "wget -qO- http://web:3000/", "app"),
];

/// Each runs once.
const WRITES: &[Probe] = &[
    ("database_db", "echo row >>/var/lib/db/rows", ""),
    ("mail_smtp", "echo letter >>/var/mail/inbox; touch /etc/smtp/templates/new 2>/dev/null || echo read-only", "read-only"),
    ("app_web", "echo upload >>public/upload; touch node_modules/installed", ""),
];

/// What the containers see after [`WRITES`].
const FILES: &[Probe] = &[
    ("database_db", "cd /var/lib/db; ls; cat schema rows", "index.html rows schema tables row"),
    ("mail_smtp", "cat /etc/smtp/smtp.conf /etc/smtp/templates/* /var/mail/inbox", "relay=off undeliverable letter"),
    ("mail_backup", "cat /etc/smtp/smtp.conf /etc/smtp/templates/* /var/mail/inbox", "relay=off undeliverable letter"),
    ("app_web", "cat .env public/upload /tmp/started; ls node_modules", "NODE_ENV=development upload development installed"),
];

const STATELESS: [&str; 7] =
    ["database_wiki", "database_proxy", "vpn_wireguard", "vpn_client", "vpn_dashboard", "mail_resolver", "mail_webmail"];
const WITH_DATA: [&str; 4] = ["database_db", "mail_smtp", "mail_backup", "app_web"];

#[test]
fn projects_from_a_laptop_keep_their_names_and_data_through_a_drain_a_move_and_a_reboot() {
    let Some(cluster) = machine_can().then(|| Cluster::one_manager_with(Cluster::own_disks(3))) else { return };
    let Some(laptop) = Laptop::with_access_to(&cluster.lab, "h1") else { return };
    let (h1, hosts) = (cluster.rconctl("h1"), ["h1", "h2", "h3"]);
    let set_availability = |availability: &str, host: &str| {
        h1.line(&format!("node update --availability {availability} {host}")).unwrap();
    };
    let exec = |service: &str, script: &str| exec_in_task(h1, service, script);
    hosts.into_iter().for_each(|host| cluster.import_image(host));
    let projects = copy_projects(laptop.home().join("projects"));

    // All start on the node that will be drained.
    ["h1", "h3"].into_iter().for_each(|host| set_availability("pause", host));
    thread::scope(|scope| {
        for project in PROJECTS {
            let laptop = &laptop;
            scope.spawn(move || laptop.run(&format!("cd projects/{project} && RCON_HOST=ssh://gateway {DEPLOY} {project}")).unwrap());
        }
    });
    ["h1", "h3"].into_iter().for_each(|host| set_availability("active", host));
    write_and_check(exec);

    set_availability("drain", "h2");
    STATELESS.into_iter().for_each(|service| wait_for_node(h1, service, &["h1", "h3"]));
    for service in WITH_DATA {
        let task = h1.wait_for_task_error(service, "it stays on the drained node");
        assert!(task.is_running() && task.node == "h2", "{task:?}");
    }
    // Its `pre_stop` hook runs on the drained node too.
    h1.line("service update --no-resolve-image --force app_web").unwrap();
    h1.line("volume move database_dir.data h3").unwrap();
    set_availability("active", "h2");
    let check_all = || {
        for service in WITH_DATA {
            wait_for_node(h1, service, &[if service == "database_db" { "h3" } else { "h2" }]);
        }
        wait_for(exec, &[NAMES, FILES, &[("app_web", "cat stops", "stopped")]].concat());
        wait_for_published_port(&cluster, "h1");
    };
    check_all();

    hosts.into_iter().for_each(|host| cluster.lab.off(host).unwrap());
    hosts.into_iter().for_each(|host| cluster.lab.on(host).unwrap());
    check_all();
    // The hosts of a lab can see the laptop's directory, which real nodes cannot.
    assert_same_files(&originals(), &projects);
}

#[test]
#[ignore = "starts a Docker Engine; `./dev test --only compose` runs it"]
fn projects_get_the_same_names_files_and_verdicts_as_from_compose_on_a_docker_engine() {
    let Some(compose) = machine_can().then(|| Client::CurrentCompose.find_or_skip()).flatten() else { return };
    let cluster = Cluster::hosts_with(vec![HostOptions::default(), HostOptions { daemon: Daemon::Nothing, ..HostOptions::default() }]);
    let (lab, h1) = (&cluster.lab, cluster.rconctl("h1"));
    let Some(engine) = DockerEngine::start_with_networks(lab, "h2").unwrap() else {
        eprintln!("SKIPPED: no Docker Engine is installed");
        return;
    };
    let docker = Docker::engine(lab, "h2", &engine).with_cli(&compose);
    cluster.init();
    cluster.import_image("h1");
    docker.sh(&format!("tar -C {}/rootfs -c . | docker import - {IMAGE}", lab.directory().display())).unwrap();
    let [ours, theirs] = ["stacks", "compose"].map(|name| copy_projects(lab.directory().join(name)));
    let compose_in = |project: &str| format!("cd {}/{project} && docker-compose -f compose.yaml", theirs.display());
    let assert_verdicts = |project: &str, is_broken: bool| {
        let (compose_flags, deploy_flags, code) = if is_broken { ("-f broken.yaml", "-c broken.yaml", 1) } else { ("", "", 0) };
        let up = docker.finish(&format!("{} {compose_flags} up --wait --pull never", compose_in(project))).unwrap();
        let deploy = format!("cd {}/{project} && {DEPLOY} {deploy_flags} {project}", ours.display());
        // A task that is restarted fails its deploy only after several attempts, with growing delays.
        let deployed = lab.run_within("h1", &["sh", "-c", &deploy], std::time::Duration::from_secs(180)).unwrap();
        assert_eq!([up.status.code(), deployed.status.code()], [Some(code); 2], "{up:#?}\n{deployed:#?}");
    };

    PROJECTS.into_iter().for_each(|project| assert_verdicts(project, false));
    eprintln!("== Compose");
    write_and_check(|service, script| {
        let (project, key) = service.split_once('_').unwrap();
        docker.sh(&format!("{} exec -T {key} timeout 10 sh -c '{script}'", compose_in(project)))
    });
    wait_for_published_port(&cluster, "h2");
    eprintln!("== stacks");
    write_and_check(|service, script| exec_in_task(h1, service, script));
    wait_for_published_port(&cluster, "h1");

    for project in PROJECTS {
        docker.sh(&format!("{} down", compose_in(project))).unwrap();
        h1.line(&format!("stack rm {project}")).unwrap();
    }
    assert_eq!(fs::read_to_string(theirs.join("app/stops")).unwrap(), "stopped\n");
    assert_same_files(&theirs, &ours);

    for project in BROKEN_PROJECTS {
        assert_verdicts(project, true);
        // A refusal exits with 1 too.
        assert_ne!(h1.line(&format!("stack ps -q {project}")).unwrap(), "");
        assert_ne!(docker.sh(&format!("{} ps --all -q", compose_in(project))).unwrap(), "");
        docker.sh(&format!("{} down", compose_in(project))).unwrap();
    }
}

fn originals() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/compose_files/published/projects")
}

fn copy_projects(to: PathBuf) -> PathBuf {
    assert!(Command::new("cp").arg("-r").arg(originals()).arg(&to).status().unwrap().success());
    to
}

#[track_caller]
fn assert_same_files(expected: &Path, actual: &Path) {
    let output = Command::new("diff").arg("-r").args([expected, actual]).output().unwrap();
    assert!(output.status.success(), "{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
}

fn exec_in_task(manager: Rconctl<'_>, service: &str, script: &str) -> anyhow::Result<String> {
    manager.run(&["service", "exec", &format!("{service}.1"), "timeout", "10", "sh", "-c", script])
}

/// `exec` runs a script in the container of a service.
fn write_and_check(exec: impl Fn(&str, &str) -> anyhow::Result<String>) {
    wait_for(&exec, NAMES);
    for &(service, script, expected) in WRITES {
        assert_eq!(exec(service, script).unwrap(), expected, "`{script}` in {service}");
    }
    wait_for(&exec, FILES);
}

fn wait_for(exec: impl Fn(&str, &str) -> anyhow::Result<String>, probes: &[Probe]) {
    for &(service, script, expected) in probes {
        eventually(&format!("`{script}` in {service} prints `{expected}`"), || {
            let output = exec(service, script)?;
            ensure!(output.split_whitespace().eq(expected.split_whitespace()), "{output}");
            Ok(())
        });
    }
}

#[track_caller]
fn wait_for_published_port(cluster: &Cluster, host: &str) {
    let page = eventually(&format!("the VPN's port answers on {host}"), || cluster.page(host));
    assert_eq!(page.trim(), "client");
}

#[track_caller]
fn wait_for_node(manager: Rconctl<'_>, service: &str, nodes: &[&str]) {
    eventually(&format!("{service} runs on one of {nodes:?}"), || {
        let tasks = manager.tasks(service)?;
        let running = Vec::from_iter(tasks.iter().filter(|task| task.is_running()));
        ensure!(matches!(running[..], [task] if nodes.contains(&task.node.as_str())), "{tasks:#?}");
        Ok(())
    });
}
