//! What is refused, and what is named as ignored.

use crate::files::{assert_has, compose, lines, web};

#[test]
fn an_error_gives_file_line_key_and_remedy() {
    for (keys, key, parts) in [
        ("enviroment: []", "enviroment", ["unknown key", "did you mean `environment`?"]),
        ("ports: [99999]", "ports[0]", ["99999", "8080:80"]),
        ("ports: ['80:80', '80:81']", "ports[1]", ["published twice", "!override"]),
        ("ports: [{published: 80}]", "ports[0]", ["`target` is missing", "add"]),
        ("ports: [80], deploy: {endpoint_mode: dnsrr}", "ports[0]", ["no routing mesh", "mode: host"]),
        ("volumes: [':/data']", "volumes[0]", ["empty part", "[SOURCE:]TARGET"]),
        ("volumes: ['data:/data']", "volumes[0]", ["`data` is not defined", "top-level `volumes`"]),
        ("volumes: ['/a:b']", "volumes[0]", ["'b'", "absolute"]),
        ("networks: [back]", "networks[0]", ["`back` is not defined", "top-level `networks`"]),
        ("secrets: [key]", "secrets[0]", ["`key` is not defined", "top-level `secrets`"]),
        ("depends_on: [db]", "depends_on[0]", ["no service `db`", "remove"]),
        ("environment: [{A: b}]", "environment[0]", ["KEY=VALUE", "dashes"]),
        ("environment: {A: '{{.Nothing}}'}", "environment.A", ["Nothing", "hint"]),
        ("command: 'echo \"a'", "command", ["quote", "list"]),
        ("deploy: {replicas: -1}", "deploy.replicas", ["`-1`", "0 or more"]),
        ("deploy: {mode: globl}", "deploy.mode", ["`globl`", "global-job"]),
        ("deploy: {x-rcon: {routes: [a.org]}}", "deploy.x-rcon.routes[0]", ["lacks the port", "HOST[/PATH]:PORT"]),
        ("deploy: {x-rcon: {routes: [{host: 'a.*.org', port: 80}]}}", "deploy.x-rcon.routes[0]", ["wildcard", "first label"]),
        ("deploy: {x-rcon: {routes: ['a.org:80', 'a.org/:81']}}", "deploy.x-rcon.routes[1]", ["given twice", "remove"]),
        ("deploy: {labels: [rcon.routes=a.org]}", "deploy.labels", ["label rcon.routes", "lacks the port"]),
        ("deploy: []", "deploy", ["expected a mapping", "KEY: VALUE"]),
        ("healthcheck: {interval: 5}", "healthcheck.interval", ["not a duration", "unit"]),
        ("healthcheck: {test: [curl, x]}", "healthcheck.test", ["CMD", "shell"]),
        ("logging: {driver: splunk}", "logging.driver", ["`splunk`", "journald"]),
        ("logging: {driver: gelf}", "logging", ["gelf-address", "required"]),
        ("logging: {driver: syslog, options: {syslog-facility: local9}}", "logging.options", ["syslog-facility", "`local9`"]),
        ("logging: {options: {max-file: 0}}", "logging.options", ["max-file: `0`", "1000"]),
        ("security_opt: [privileged]", "security_opt[0]", ["`privileged` is unknown", "no-new-privileges"]),
        ("devices: [fuse]", "devices[0]", ["`fuse`", "/dev/fuse"]),
        ("extra_hosts: ['a b:10.0.0.1']", "extra_hosts[0]", ["`a b:10.0.0.1`", "NAME=ADDRESS"]),
        ("network_mode: 'container:vpn'", "network_mode", ["`container_name` `vpn`", "into the file"]),
        ("network_mode: 'service:vpn'", "network_mode", ["no service `vpn`", "correct"]),
        ("network_mode: bridge, networks: [default]", "network_mode", ["`networks` too", "remove"]),
        ("network_mode: lan", "network_mode", ["`lan`", "service:NAME"]),
        ("links: [web]", "links[0]", ["web -> web", "remove"]),
        ("external_links: ['old_db:db']", "external_links[0]", ["`old_db`", "alias `db`"]),
        ("networks: {default: {ipv4_address: '::1'}}", "networks.default.ipv4_address", ["`::1`", "IPv4"]),
        ("networks: {default: {interface_name: lan0}}", "networks.default.interface_name", ["overlay", "remove"]),
        ("cpu_rt_runtime: 400ms", "cpu_rt_runtime", ["real-time", "remove"]),
        ("models: [llm]", "models", ["plugin", "as a service"]),
        ("umask: 089", "umask", ["`089`", "octal"]),
        ("post_start: [{user: root}]", "post_start[0]", ["`command` is missing", "add"]),
        ("user: !secret x", "user", ["unknown tag", "!override"]),
        ("image: b", "image", ["already on line 2", "remove"]),
    ] {
        let error = web(keys).error();
        assert_has(&error, &[&format!("compose.yaml:2: services.web.{key}: "), parts[0], parts[1], "\n  hint: "]);
    }
}

#[test]
fn a_key_at_the_wrong_level_is_told_where_it_belongs() {
    for (keys, hint) in [
        ("replicas: 2", "under `services.web.deploy`"),
        ("restart_policy: {condition: any}", "under `services.web.deploy`"),
        ("memory: 64m", "`services.web.deploy.resources.limits` or `services.web.deploy.resources.reservations`"),
        ("deploy: {constraints: [node.role==manager]}", "under `services.web.deploy.placement`"),
        ("deploy: {ports: ['80:80']}", "under `services.web`"),
        ("db: {image: postgres}", "directly under `services:`"),
        ("version: '3'", "top-level key"),
        ("network: [back]", "did you mean `networks`?"),
    ] {
        assert_has(&web(keys).error(), &["unknown key", hint]);
    }
    for (text, hint) in [
        ("services: {web: {image: a}, volumes: {data: {}}}", "`volumes` is read as the name of a service"),
        ("services: {web: {image: a}, ports: ['80:80']}", "indent it below the service's name"),
        ("services: {web: {image: a}}\nports: ['80:80']", "under `services.NAME`"),
    ] {
        assert_has(&compose(text).error(), &[hint]);
    }
}

#[test]
fn what_is_no_compose_file_is_refused() {
    for (text, part) in [
        ("", "empty"),
        ("just words", "not a Compose file"),
        ("web: {image: a}", "belong under `services:`"),
        ("services:\n\tweb: {}", "spaces"),
        ("services: {web: {image: *other}}", "anchor"),
        ("services: &a {web: *a}", "contains it"),
        ("services:\n\u{a0}\u{a0}web:", "no-break space"),
        ("volumes: {}", "no service"),
        ("services: {a.b: {image: a}}", "not a valid service name"),
        ("services: {web: {init: true}}", "add `image` or `build`"),
        ("services: {web: {image: a}}\nsecrets: {key: {file: key}}", "compose.yaml:2: secrets.key: could not read `/app/key`"),
        ("services: {web: {image: a}}\nconfigs: {c: {content: ''}}", "compose.yaml:2: configs.c: it is empty"),
    ] {
        assert_has(&compose(text).error(), &["compose.yaml", part]);
    }
}

#[test]
fn all_errors_of_all_files_are_found_in_one_run() {
    let files = web("tty: maybe, colour: red").overridden("services:\n  web:\n\n    init: 2\n");
    let places: Vec<_> =
        files.diagnostics().errors.into_iter().map(|error| format!("{}:{} {}", error.file, error.line, error.key)).collect();
    assert_eq!(places, ["compose.yaml:2 services.web.colour", "compose.yaml:2 services.web.tty", "override.yaml:4 services.web.init"]);
}

#[test]
fn each_ignored_key_is_named_with_its_line() {
    let text = "name: other
services:
  web:
    image: nginx
    cpu_count: 2
    expose: [80]
    x-mine: 1
    networks:
      front: {driver_opts: {colour: red}}
    volumes:
      - /a:/a:z
      - {type: bind, source: /b, target: /b, volume: {nocopy: true}}
    deploy:
      resources: {reservations: {devices: [{capabilities: [gpu], options: {a: b}}]}}
networks:
  front: {driver: bridge, driver_opts: {colour: red}}
  spare:
";
    let found = compose(text).diagnostics();
    assert!(found.errors.is_empty() && found.warnings.iter().all(|warning| warning.message.contains("ignored")), "{found:#?}");
    let places: Vec<String> = found.warnings.iter().map(|warning| format!("{} {}", warning.line, warning.key)).collect();
    let expected = [
        "5 services.web.cpu_count",
        "9 services.web.networks.front.driver_opts.colour",
        "12 services.web.volumes[1].volume",
        "14 services.web.deploy.resources.reservations.devices[0].options",
        "16 networks.front.driver_opts.colour",
        "17 networks.spare",
    ];
    assert_eq!(places, expected);
}

#[test]
fn the_options_of_an_external_volume_are_ignored_because_it_is_external() {
    let found = web("volumes: ['data:/data']").overridden("volumes: {data: {external: true, driver_opts: {type: nfs}}}").diagnostics();
    let warning = found.warnings.iter().find(|warning| warning.key == "volumes.data.driver_opts").unwrap();
    assert!(warning.message.contains("it is `external`"), "{warning:?}");
}

#[test]
fn what_expands_without_bounds_is_refused() {
    let aliases: String = (1..30).map(|n| format!("x-{n}: &a{n} [{}]\n", format!("*a{}, ", n - 1).repeat(9))).collect();
    assert_has(&compose(format!("x-0: &a0 lol\n{aliases}")).error(), &["expands to more than 32 MiB"]);
    let variables = format!("A=lol\n{}", "A=$A$A$A$A\n".repeat(40));
    assert_has(&web("").file(".env", variables).error(), &["/app/.env:", "more than 1 MiB"]);
    let includes = (0..20).fold(compose("include: [0.yaml]").file("20.yaml", "x-end: 1"), |files, n| {
        files.file(&format!("{n}.yaml"), format!("include: [{0}.yaml, {0}.yaml]", n + 1))
    });
    assert_has(&includes.error(), &["more than 1000 files"]);
    assert_has(&compose(format!("x-a: {}{}", "[".repeat(100), "]".repeat(100))).error(), &["nested more than 64"]);
    assert_has(&web(&format!("user: '{}{}'", "${A:-".repeat(50), "}".repeat(50))).error(), &["nested more than 32"]);
    assert_has(&web("ports: [1-65535]").error(), &["at most 1024 ports"]);
    assert_has(&compose("#".repeat((1 << 20) + 1)).error(), &["could not read", "MiB"]);
}

#[test]
fn control_characters_of_a_file_do_not_reach_the_terminal() {
    let shown = lines(&web(r#""\e[2J": 1, tty: "a\nerror: \e""#).diagnostics().errors);
    assert!(shown.len() == 2 && shown.iter().all(|error| !error.contains('\u{1b}') && error.lines().count() == 2), "{shown:?}");
}

#[test]
fn a_seccomp_profile_that_is_no_json_object_is_refused_as_by_the_flag() {
    for profile in ["", " \n", "unconfined"] {
        let error = web("security_opt: ['seccomp=profile.json']").file("profile.json", profile).error();
        assert_has(&error, &["security_opt[0]", "`profile.json` is empty or not a JSON object", "seccomp=builtin"]);
    }
}

#[test]
fn long_lists_are_refused_before_their_items_are_compared() {
    let routes =
        |count| web(&format!("deploy: {{x-rcon: {{routes: [{}]}}}}", (0..count).map(|n| format!("a{n}.lan:80,")).collect::<String>()));
    assert_has(&routes(101).error(), &["x-rcon.routes: a service has at most 100 routes"]);
    assert_has(&routes(10_001).error(), &["x-rcon.routes: a list has at most 10000 items"]);
    let ranges = "{target: 80, published: 1-1000},".repeat(11);
    assert_has(&web(&format!("ports: [{ranges}]")).error(), &["at most 1024 ports"]);

    let large = "x".repeat(100_000);
    let documents =
        format!("services: {{web: {{image: a, dns_opt: [{large}]}}}}\n{}", "---\nservices: {web: {dns_opt: [a]}}\n".repeat(400));
    assert_has(&compose(documents).error(), &["expands to more than"]);
    let mounts: String = (0..400).map(|n| format!("'data:/{n}',")).collect();
    let labelled = web(&format!("volumes: [{mounts}]")).overridden(&format!("volumes: {{data: {{labels: {{a: {large}}}}}}}"));
    assert_has(&labelled.error(), &["volumes.data", "expands to more than"]);
}
