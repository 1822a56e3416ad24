//! Logins to registries, their certificate authorities, and mirrors.

use std::{fs, os::unix::fs::PermissionsExt};

use base64::{Engine, engine::general_purpose::STANDARD};
use rcon_lab::{Daemon, HostOptions};
use rcon_tests::{
    Cluster, IMAGE, machine_can,
    registry::{Layout, Registry, Security, TokenRequest, TokenService},
};

use super::{copy_image, output};

#[test]
fn a_login_opens_a_registry_that_wants_one() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    let registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::Password);
    let name = format!("{}/web:1", registry.address);
    let home = cluster.lab.directory().join("docker").display().to_string();
    let with_login = |line: &str| {
        let line = format!("export DOCKER_CONFIG={home}; {line}");
        cluster.lab.run("h1", &["sh", "-c", &line]).unwrap()
    };
    h1.run(&["tag", IMAGE, &name]).unwrap();
    let complaint = h1.fail(&["push", &name]).unwrap();
    assert!(complaint.contains("denied") && complaint.contains("rconctl login"), "{complaint}");
    let login = |password: &str| {
        with_login(&format!("echo {password} | rconctl login -u {} --password-stdin {}", Registry::USER, registry.address))
    };
    assert!(!login("wrong").status.success());
    login(Registry::PASSWORD).success().unwrap();
    with_login(&format!("rconctl push {name}")).success().unwrap();
    h1.run(&["rmi", &name]).unwrap();
    h1.fail(&["pull", &name]).unwrap();
    with_login(&format!("rconctl run --rm --network none {name} true")).success().unwrap();
    // The login is one for Docker's other tools, too.
    with_login(&format!("skopeo inspect --tls-verify=false --authfile {home}/config.json docker://{name}")).success().unwrap();
    with_login(&format!("rconctl logout {}", registry.address)).success().unwrap();
    assert!(!with_login(&format!("rconctl pull {name}")).status.success());

    // The same with a credential helper, which then has the password instead of the file.
    let helper = format!("{home}/docker-credential-test");
    fs::write(&helper, CREDENTIAL_HELPER).unwrap();
    fs::set_permissions(&helper, fs::Permissions::from_mode(0o755)).unwrap();
    fs::write(format!("{home}/config.json"), r#"{"credsStore": "test"}"#).unwrap();
    let with_helper = |line: &str| with_login(&format!("export PATH={home}:$PATH; {line}"));
    assert!(!with_helper(&format!("rconctl pull {name}")).status.success());
    let login = format!("echo {} | rconctl login -u {} --password-stdin {}", Registry::PASSWORD, Registry::USER, registry.address);
    with_helper(&login).success().unwrap();
    assert!(!fs::read_to_string(format!("{home}/config.json")).unwrap().contains("auths"));
    with_helper(&format!("rconctl pull {name}")).success().unwrap();
    with_helper(&format!("rconctl logout {}", registry.address)).success().unwrap();
    assert!(!with_helper(&format!("rconctl pull {name}")).status.success());
}

#[test]
fn a_login_with_tokens_keeps_no_password() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    let registry = Registry::start(&cluster.lab, "h1", "127.0.0.1:5000", Security::Tokens);
    let asked = || registry.tokens.as_ref().unwrap().requests();
    let name = format!("{}/team/web:1", registry.address);
    let home = cluster.lab.directory().join("docker").display().to_string();
    let with_login = |line: &str| {
        let line = format!("export DOCKER_CONFIG={home} PATH={home}:$PATH; {line}");
        cluster.lab.run("h1", &["sh", "-c", &line]).unwrap()
    };
    h1.run(&["tag", IMAGE, &name]).unwrap();
    let complaint = h1.fail(&["push", &name]).unwrap();
    assert!(complaint.contains("rconctl login"), "{complaint}");
    let login = |password: &str| {
        with_login(&format!("echo {password} | rconctl login -u {} --password-stdin {}", Registry::USER, registry.address))
    };
    assert!(!login("wrong").status.success());
    login(Registry::PASSWORD).success().unwrap();
    let kept = fs::read_to_string(format!("{home}/config.json")).unwrap();
    assert!(kept.contains(TokenService::IDENTITY), "{kept}");
    let secret = format!("{}:{}", Registry::USER, Registry::PASSWORD);
    assert!(!kept.contains(&STANDARD.encode(secret)), "{kept}");

    asked();
    let is_shown = |wanted| asked().iter().all(|how| *how == wanted);
    with_login(&format!("rconctl push {name}")).success().unwrap();
    h1.run(&["rmi", &name]).unwrap();
    with_login(&format!("rconctl run --rm --network none {name} true")).success().unwrap();
    assert!(is_shown(TokenRequest::Identity), "the password is asked for once");
    // Docker's other tools take the token out of the same file.
    with_login(&format!("skopeo inspect --tls-verify=false --authfile {home}/config.json docker://{name}")).success().unwrap();
    assert!(is_shown(TokenRequest::Identity));
    with_login(&format!("rconctl logout {}", registry.address)).success().unwrap();
    assert!(!with_login(&format!("rconctl pull {name}")).status.success());

    // A credential helper has the token, too.
    fs::write(format!("{home}/docker-credential-test"), CREDENTIAL_HELPER).unwrap();
    fs::set_permissions(format!("{home}/docker-credential-test"), fs::Permissions::from_mode(0o755)).unwrap();
    fs::write(format!("{home}/config.json"), r#"{"credsStore": "test"}"#).unwrap();
    login(Registry::PASSWORD).success().unwrap();
    assert!(fs::read_to_string(format!("{home}/kept")).unwrap().contains("<token>"));
    asked();
    with_login(&format!("rconctl pull {name}")).success().unwrap();
    assert!(is_shown(TokenRequest::Identity));
}

/// Keeps one login in a file.
const CREDENTIAL_HELPER: &str = r#"#!/bin/sh
kept=$DOCKER_CONFIG/kept
case $1 in
    store) cat > "$kept" ;;
    get) cat > /dev/null; cat "$kept" 2> /dev/null || { echo credentials not found in native keychain; exit 1; } ;;
    erase) cat > /dev/null; rm "$kept" ;;
esac
"#;

#[test]
fn a_registry_is_trusted_by_the_authorities_and_mirrors_that_are_set() {
    if !machine_can() || !Registry::is_installed() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let (config, certificates) = (directory.path().join("rcond.toml"), directory.path().join("certs.d"));
    let mirrors = "registry_mirrors = [\"https://10.99.0.11:5443\"]";
    fs::write(&config, format!("{mirrors}\nregistry_certificates = \"{}\"\n", certificates.display())).unwrap();
    let daemon = Daemon::Rcond { arguments: vec!["--config".to_owned(), config.display().to_string()] };
    let cluster = Cluster::hosts_with(vec![HostOptions { daemon, ..HostOptions::default() }]);
    let layout = Layout::make(&cluster.lab);
    let h1 = cluster.rconctl("h1");
    let registry = Registry::start(&cluster.lab, "h1", "10.99.0.11:5443", Security::Tls);
    let push = format!("docker://{}/library/web", registry.address);
    copy_image(&cluster, &layout.image("base"), &push);
    let name = format!("{}/library/web", registry.address);
    let complaint = h1.fail(&["pull", &name]).unwrap();
    assert!(complaint.contains("certificate"), "{complaint}");
    fs::create_dir_all(certificates.join(&registry.address)).unwrap();
    fs::copy(registry.authority.as_ref().unwrap(), certificates.join(&registry.address).join("ca.crt")).unwrap();
    h1.run(&["pull", &name]).unwrap();
    assert_eq!(output(&h1, &name), "the first page");
    // A name of Docker Hub, which nobody can reach from here.
    h1.run(&["pull", "web"]).unwrap();
    assert_eq!(output(&h1, "web"), "the first page");
}
