//! A cluster from a host outside it: contexts, and Debian's real ssh and sshd.

use rcon_tests::{Cluster, IMAGE, Laptop, machine_can};

#[test]
fn a_context_over_ssh_carries_commands_streams_terminals_and_signals_to_any_node() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    cluster.import_image("h2");
    let Some(laptop) = Laptop::with_access_to(&cluster.lab, "h1") else { return };
    let run = |line: &str| laptop.run(line).unwrap();
    assert_eq!(run("RCON_HOST=ssh://root@10.99.0.11:22/run/rcond/rcond.sock rconctl info --format '{{.Name}}'"), "h1");
    run("rconctl context create prod --host ssh://gateway && rconctl context use prod");
    assert_eq!(run("rconctl context ls --format '{{.Name}} {{.Current}}'"), "default false\nprod true");
    let flags = "--constraint node.hostname==h2 --init --update-monitor 1s";
    run(&format!("rconctl service create --quiet --no-resolve-image --name db {flags} {IMAGE} sleep 1000"));

    let copied = run("head -c 8000000 /dev/urandom >in && rconctl service exec -i db.1 cat <in >out && cmp in out && wc -c <out");
    assert_eq!(copied, "8000000");

    let mut terminal = laptop.terminal("rconctl service exec -it db.1 sh");
    terminal.expect("# ");
    terminal.press("stty size\r");
    terminal.expect("24 80");
    terminal.resize(40, 100);
    terminal.press("until [ \"$(stty size)\" = '40 100' ]; do sleep 0.05; done; exit 7\r");
    assert_eq!(terminal.finish().code(), Some(7));
    assert!(terminal.is_cooked());

    // Ctrl-C goes to the whole foreground process group, ssh included.
    let script = "trap \"echo caught; exit 9\" INT; echo ready; while :; do sleep 0.05; done";
    let mut terminal = laptop.terminal(&format!("rconctl run --node h2 --rm --network none {IMAGE} sh -c '{script}'"));
    terminal.expect("ready");
    terminal.press("\x03");
    terminal.expect("caught");
    assert_eq!(terminal.finish().code(), Some(9));
}

#[test]
fn a_failure_of_ssh_says_where_it_failed_and_an_address_is_never_a_command() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    let Some(laptop) = Laptop::with_access_to(&cluster.lab, "h1") else { return };
    for (line, complaint) in [
        ("rconctl -H ssh://stranger@gateway ps", "Permission denied"),
        ("rconctl -H ssh://gateway:2 ps", "Connection refused"),
        ("rconctl -H ssh://gateway/run/missing.sock ps", "could not reach rcond at `/run/missing.sock`"),
        ("rconctl -H 'ssh://-oProxyCommand=touch%20made' ps", "invalid ssh address"),
        ("rconctl context create bad --host 'ssh://$(touch made)@gateway'", "invalid ssh address"),
        ("rconctl -H ssh://gateway doctor", "run it there"),
        ("rconctl --context missing ps", "there is no context `missing`"),
    ] {
        let failed = laptop.finish(line);
        assert!(!failed.status.success() && failed.stderr.contains(complaint), "{line}: {}", failed.stderr);
    }
    assert!(!laptop.home().join("made").exists());

    let warnings = |line: &str| {
        let finished = cluster.lab.run("h1", &["sh", "-c", &format!("export RCON_CONFIG={}; {line}", laptop.home().display())]).unwrap();
        assert!(finished.status.success(), "{}", finished.stderr);
        finished.stderr.matches("DOCKER_HOST is not used").count()
    };
    assert_eq!(warnings("env -u RCON_HOST DOCKER_HOST=ssh://gateway rconctl system df"), 1);
    assert_eq!(warnings("DOCKER_HOST=ssh://gateway rconctl ps"), 0);
}
