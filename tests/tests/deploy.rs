//! What `deploy/` has for other programs is understood by them: units, scripts, virtual machines, clouds. Whoever is not installed is left out, out loud.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use regex::Regex;

const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

fn file(path: &str) -> PathBuf {
    Path::new(REPOSITORY).join(path)
}

/// Runs a checker, which is silent and succeeds where all is well; nothing where it is not installed.
fn check(command: &mut Command) {
    let program = command.get_program().to_string_lossy().into_owned();
    match command.output() {
        Ok(output) => {
            let said = [output.stdout, output.stderr].map(|text| String::from_utf8_lossy(&text).into_owned()).concat();
            assert!(output.status.success(), "{command:?}: {}\n{said}", output.status);
        }
        Err(error) => eprintln!("SKIPPED: `{program}`, which knows: {error}; `./dev test --only deploy` installs it where Debian has it"),
    }
}

/// Fills in the names in braces of a template, as Terraform does.
fn filled(template: &str) -> String {
    let names = Regex::new(r"\$\{([a-z0-9_]+)\}").unwrap();
    let value = |found: &regex::Captures<'_>| if &found[1] == "joining" { "2".to_owned() } else { format!("some-{}", &found[1]) };
    names.replace_all(template, value).into_owned()
}

#[test]
fn the_tools_that_deploy_is_for_understand_it() {
    let directory = tempfile::tempdir().unwrap();
    // Without what is only there once the package is installed.
    let unit = fs::read_to_string(file("deploy/systemd/rcond.service")).unwrap();
    let unit =
        unit.replace("/usr/bin/rcond", "/bin/true").replace("/usr/libexec/rcon/docker-socket", "/bin/true").replace("Documentation=", "#");
    fs::write(directory.path().join("rcond.service"), unit).unwrap();
    if rcon_tests::machine_can() && Command::new("systemd-analyze").arg("--version").output().is_ok() {
        // It writes to /run, so it gets its own.
        let verify = r#"mount --no-mtab -t tmpfs none /run && exec systemd-analyze verify "$0""#;
        check(Command::new("unshare").args(["-m", "sh", "-c", verify]).arg(directory.path().join("rcond.service")));
    } else {
        eprintln!("SKIPPED: the check of the unit needs namespaces and `systemd-analyze`, which `./dev test --only deploy` installs");
    }

    let scripts = [
        "package.sh",
        "beside-docker.sh",
        "docker-socket.sh",
        "debian/postinst",
        "debian/prerm",
        "debian/postrm",
        "compose/pack.sh",
        "compose/boot",
        "compose/join",
        "compose/ready",
        "dns-failover/update.sh",
        "wildcard/renew.sh",
    ];
    let scripts = scripts.map(|script| file("deploy").join(script));
    check(Command::new("shellcheck").args(["--shell=sh", "--severity=warning"]).args(&scripts));

    let package = directory.path().join("rcon.deb");
    fs::write(&package, "").unwrap();
    check(Command::new("ruby").arg("-c").arg(file("deploy/vagrant/Vagrantfile")));
    let vagrant = directory.path().join("vagrant");
    check(Command::new("vagrant").args(["validate", "--ignore-provider"]).current_dir(file("deploy/vagrant")).envs([
        ("RCON_PACKAGE", &package),
        ("VAGRANT_HOME", &vagrant),
        ("VAGRANT_DOTFILE_PATH", &vagrant),
    ]));

    for name in ["first.yaml", "join.yaml"] {
        let data = directory.path().join(name);
        fs::write(&data, filled(&fs::read_to_string(file("deploy/cloud").join(name)).unwrap())).unwrap();
        check(Command::new("cloud-init").args(["schema", "--config-file"]).arg(&data));
    }
    // Debian has neither; conda-forge has OpenTofu, which reads the same language.
    let terraform = if Command::new("tofu").arg("version").output().is_ok() { "tofu" } else { "terraform" };
    // Terraform would look for a newer version, and leave a file in the home directory.
    check(Command::new(terraform).env("CHECKPOINT_DISABLE", "1").args(["fmt", "-check", "-diff"]).arg(file("deploy/cloud")));
}

#[test]
fn the_installer_warns_of_http_and_does_not_show_the_login_of_its_mirror() {
    let (directory, server) = (tempfile::tempdir().unwrap(), std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let url = format!("http://me:hunter2@{}", server.local_addr().unwrap());
    drop(server);
    let mut shell = Command::new("sh");
    shell.arg(file("deploy/install.sh")).env("RCON_RELEASE_URL", url).env("RCON_INSTALL_DIR", "~/bin").env("no_proxy", "*");
    let output = shell.env("HOME", directory.path()).current_dir(directory.path()).output().unwrap();
    assert!(directory.path().join("bin").is_dir() && !directory.path().join("~").exists());
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && said.contains("could not download http://127.0.0.1:"), "{said}");
    assert!(said.contains("without TLS") && !said.contains("hunter2"), "{said}");
}

#[test]
fn actionlint_accepts_the_workflow() {
    let Ok(binaries) = rcon_lab::Binaries::find().inspect_err(|error| eprintln!("SKIPPED: {error}")) else { return };
    check(Command::new(binaries.directory().with_file_name("actionlint/bin/actionlint")).arg(file(".github/workflows/ci.yml")));
}

#[test]
fn the_cloud_opens_the_clusters_ports_among_its_hosts_and_fills_every_name_of_the_user_data() {
    let read = |name: &str| fs::read_to_string(file("deploy/cloud").join(name)).unwrap();
    let all = |pattern: &str, text: &str| -> Vec<String> {
        let groups = |found: regex::Captures<'_>| found.iter().skip(1).flatten().map(|group| group.as_str()).collect::<Vec<_>>().join(" ");
        Regex::new(pattern).unwrap().captures_iter(text).map(groups).collect()
    };
    let plan = read("main.tf");
    assert_eq!(all(r#"protocol = "(\w+)", port = (\d+)"#, &plan), ["tcp 2377", "udp 4789", "udp 2377", "udp 51820"]);
    let rules = all(r"ingress([^}]*)\}", &plan);
    assert!(matches!(&rules[..], [rule] if rule.contains("local.ports") && !rule.contains("cidr")), "{rules:?}");
    for template in ["first.yaml", "join.yaml"] {
        let given = all(&format!(r"common = \{{([^}}]*)|{template}., merge\(local.common, \{{([^}}]*)"), &plan).join("\n");
        let given = all(r"(\w+) += ", &given);
        for name in all(r"\$\{(\w+)\}", &read(template)) {
            assert!(given.contains(&name), "{template}: `{name}` is not among {given:?}");
        }
    }
}

#[test]
fn the_cloud_keeps_each_join_token_from_hosts_of_other_roles_and_lets_ping_through() {
    let [plan, first] = ["main.tf", "first.yaml"].map(|name| fs::read_to_string(file("deploy/cloud").join(name)).unwrap());
    assert!(!plan.contains("iam::aws:policy"), "managed policies can read every parameter");
    assert!(first.contains("--key-id '${key}'") && plan.contains("key = aws_kms_key.tokens.arn"));
    let readers = Regex::new(r#"(\w+) += \{ actions = \["ssm:GetParameter"\].* token = "(.*)""#).unwrap();
    let readers: Vec<[&str; 2]> = readers.captures_iter(&plan).map(|found| found.extract().1).collect();
    assert_eq!(readers, [["manager", "manager"], ["worker", "worker"]]);
    assert!(plan.contains(r#"protocol = "icmp", type = 8"#) && plan.contains("merge(local.ports, local.echo)"));
}
