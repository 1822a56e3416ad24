//! Several files, `extends`, `include` and profiles.

use crate::files::{Files, assert_has, compose, web};

#[test]
fn a_later_file_is_merged_by_the_rules_of_the_specification() {
    for (base, later, merged) in [
        ("command: a b, user: a", "command: [c], user: b", "command: c, user: b"),
        ("command: a", "command: null", "user: null"),
        ("healthcheck: {test: [CMD, a], retries: 1}", "healthcheck: {test: b}", "healthcheck: {test: b, retries: 1}"),
        ("environment: [A=1, B=2, C=3]", "environment: {B: 4, C: }", "environment: [A=1, B=4, C]"),
        ("ports: ['53:53', '53:53/udp']", "ports: ['53:53/udp', '80']", "ports: ['53:53', '53:53/udp', '80']"),
        ("volumes: ['a:/a', 'b:/b']", "volumes: ['c:/a:ro']", "volumes: ['c:/a:ro', 'b:/b']"),
        ("secrets: [a]", "secrets: [{source: b, target: /run/secrets/a}]", "secrets: [{source: b, target: /run/secrets/a}]"),
        ("dns: 1.1.1.1", "dns: [1.1.1.1, 2.2.2.2]", "dns: [1.1.1.1, 2.2.2.2]"),
        ("networks: {a: {aliases: [x]}}", "networks: [a, b]", "networks: {a: {aliases: [x]}, b: }"),
        ("depends_on: [a]", "depends_on: {b: {condition: service_healthy}}", "depends_on: {a: , b: {condition: service_healthy}}"),
        ("logging: {driver: a, options: {x: 1}}", "logging: {driver: b}", "logging: {driver: b}"),
        ("ports: [1], labels: [a, b], dns: x", "ports: !override [2], labels: {a: !reset null}, dns: !reset []", "ports: [2], labels: [b]"),
    ] {
        let files = web(base).overridden(&format!("services: {{web: {{{later}}}}}"));
        assert_eq!(files.yaml(), web(merged).yaml(), "{base} + {later}");
    }
}

#[test]
fn a_service_extends_others_whose_paths_are_relative_to_their_own_file() {
    let files = compose("services: {web: {extends: {file: lib/base.yaml, service: app}, environment: [B=own], ports: !reset []}}")
        .file("lib/base.yaml", "services: {root: {image: $IMAGE, env_file: vars, ports: [80]}, app: {extends: root, volumes: ['./d:/d']}}")
        .file("lib/vars", "A=1\nB=2")
        .file(".env", "IMAGE=nginx");
    assert_eq!(
        files.yaml(),
        web("env_file: /app/lib/vars, environment: [A=1, B=own], volumes: ['./lib/d:/d']").file("lib/vars", "").yaml()
    );
}

#[test]
fn an_included_project_has_its_own_directory_and_variables() {
    let files = compose(
        "include: [db/compose.yaml, {path: [db/compose.yaml]}]\nservices: {web: {image: '${A}x$B', depends_on: [db]}, db: {user: me}}",
    )
    .file(".env", "A=outer")
    .file("db/compose.yaml", "services: {db: {image: $A-$B, secrets: [key]}}\nsecrets: {key: {file: key.txt}}")
    .file("db/.env", "A=inner\nB=inner");
    assert_has(&files.yaml(), &["image: outer-inner", "image: outerx\n", "user: me", "file: /app/db/key.txt"]);
    assert_eq!(files.spec("web").depends_on[0].service, "shop_db");

    let files =
        compose("include: [a.yaml, b.yaml]").file("a.yaml", "services: {db: {image: a}}").file("b.yaml", "services: {db: {image: b}}");
    assert_has(&files.error(), &["/app/b.yaml:1: services.db", "/app/a.yaml:1"]);
}

#[test]
fn cycles_are_refused_with_their_members() {
    let including = compose("include: [a.yaml]").file("a.yaml", "include: [./sub/../compose.yaml]");
    assert_has(&including.error(), &["/app/a.yaml:1", "/app/compose.yaml -> /app/a.yaml -> /app/compose.yaml"]);
    assert_has(&compose("services: {a: {extends: b}, b: {extends: a}}").error(), &["a -> b -> a"]);
    assert_has(&web("extends: {file: compose.yaml, service: web}").error(), &["extend each other"]);
    let depending = compose("services: {a: {depends_on: [b]}, b: {depends_on: [c]}, c: {depends_on: {b: {required: true}}}}");
    assert_has(&depending.error(), &["services.c.depends_on.b", "b -> c -> b"]);
}

#[test]
fn profiles_select_services_and_their_secrets() {
    let text = "services: {web: {image: a, depends_on: {debug: {required: false}}}, debug: {image: b, profiles: [dev], secrets: [key]}}\n\
                secrets: {key: {file: key}}";
    let counts = |files: &Files| (files.stack().services.len(), files.stack().secrets.len(), files.spec("web").depends_on.len());
    assert_eq!(counts(&compose(text)), (1, 0, 0));
    assert_eq!(counts(&compose(text).file(".env", "COMPOSE_PROFILES=test,dev")), (2, 1, 1));
    let mut all = compose(text);
    all.options.profiles = vec!["*".into()];
    assert_eq!(counts(&all), (2, 1, 1));
    assert_has(&compose(text.replace("false", "true")).error(), &["--profile dev"]);
}
