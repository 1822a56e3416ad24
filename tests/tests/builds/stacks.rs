//! Stacks with `build`, deployed over ssh from a machine without a daemon.

use std::{fs, time::Duration};

use rcon_tests::{Cluster, Laptop};

/// A deploy with two builds, on a starved machine.
const DEADLINE: Duration = Duration::from_secs(200);
const DEPLOY: &str = "RCON_HOST=ssh://gateway TOKEN=hunter2 rconctl stack deploy --build-node h2 -c compose.yaml shop";

/// `web` starts from the image of `base`, which is built before it, and `worker` runs the image of `web`.
const COMPOSE: &str = r#"
x-quick: &quick
  command: sleep 1000
  stop_grace_period: 0s
  deploy: {update_config: {monitor: 100ms}, placement: {constraints: ["${WHERE:-node.hostname==h1}"]}}
services:
  base:
    build:
      dockerfile_inline: |
        FROM busybox
        RUN --mount=type=secret,id=token wc -c </run/secrets/token >/length
      secrets: [token]
    deploy: {replicas: 0}
  web:
    <<: *quick
    build: web
    image: registry.invalid/web:1
  worker:
    <<: *quick
    image: registry.invalid/web:1
secrets:
  token: {environment: TOKEN}
"#;

#[test]
fn a_deploy_builds_before_it_writes_pins_the_results_and_changes_only_what_was_rebuilt() {
    let Some(host) = super::host(&[]) else { return };
    let cluster = Cluster::hosts_with(vec![host; 2]);
    cluster.init();
    cluster.join("h2", "worker");
    cluster.import_image("h2");
    let Some(laptop) = Laptop::with_access_to(&cluster.lab, "h1") else { return };
    let h1 = cluster.rconctl("h1");
    let write = |name: &str, text: &str| fs::write(laptop.home().join(name), text).unwrap();
    let deploy =
        |prefix: &str, flags: &str| laptop.run_within(&format!("{prefix} {DEPLOY} --build {flags} 2>&1; echo exit $?"), DEADLINE).unwrap();
    fs::create_dir(laptop.home().join("web")).unwrap();
    write("compose.yaml", COMPOSE);
    write(".dockerignore", "*");
    write("web/Dockerfile", "FROM shop_base\nCOPY page /page\n");

    let refused = deploy("WHERE=nonsense", "");
    assert!(refused.ends_with("exit 1") && refused.contains("constraints") && !refused.contains("Building"), "{refused}");
    let planned = deploy("", "--dry-run");
    assert!(planned.ends_with("exit 0") && planned.contains("* image shop_base") && planned.contains("+ service shop_web"), "{planned}");
    assert_eq!(cluster.rconctl("h2").line("images -q shop_base").unwrap(), "");
    let failed = deploy("", "");
    assert!(failed.ends_with("exit 1") && failed.contains("could not build image `registry.invalid/web:1`"), "{failed}");
    assert_eq!([h1.line("service ls -q").unwrap(), h1.line("network ls -q --filter name=shop").unwrap()], ["", ""]);

    write("web/page", "one");
    let first = deploy("", "");
    assert!(first.ends_with("exit 0") && !first.contains("warning") && !first.contains("hunter2"), "{first}");
    assert_eq!(h1.line("service exec shop_worker.1 cat /length /page").unwrap(), "7\none");
    assert_eq!(h1.line("secret ls -q").unwrap(), "");
    let images = h1.line("service inspect -f {{.Spec.TaskTemplate.ContainerSpec.Image}} shop_base shop_worker").unwrap();
    assert!(images.starts_with("shop_base:latest@sha256:") && images.contains("\nregistry.invalid/web:1@sha256:"), "{images}");

    let again = deploy("touch web/page;", "--quiet");
    assert_eq!(again.matches("is up to date").count(), 3, "{again}");

    write("web/page", "two");
    let changed = deploy("", "--quiet");
    assert!(changed.ends_with("exit 0") && changed.contains("Service shop_base is up to date"), "{changed}");
    assert_eq!(h1.line("service exec shop_web.1 cat /page").unwrap(), "two");
    assert_eq!([h1.tasks("shop_web").unwrap().len(), h1.tasks("shop_worker").unwrap().len()], [2, 2]);

    // Each node gets another image under one tag.
    h1.line(&format!("tag {} shop_base", h1.line("service inspect -f {{.Spec.TaskTemplate.ContainerSpec.Image}} shop_web").unwrap()))
        .unwrap();
    write("web/Dockerfile", "FROM scratch\nCOPY page /page\n");
    laptop.run_within("RCON_HOST=ssh://gateway rconctl build -q --node h2 -t shop_base web 2>&1", DEADLINE).unwrap();

    // A build on that node starts from the manager's image of a tag.
    let build_from = |base: &str| {
        write("web/Dockerfile", &format!("FROM {base}\nCOPY page /copy\n"));
        laptop.run_within("RCON_HOST=ssh://gateway rconctl build -q --node h2 -t child web 2>&1", DEADLINE).unwrap()
    };
    write("web/Dockerfile", "FROM shop_base\nCOPY page /rebuilt\n");
    laptop.run_within("RCON_HOST=ssh://gateway rconctl build -q -t shop_base web", DEADLINE).unwrap();
    let pinned = build_from("shop_base");
    assert!(!pinned.contains("warning"), "{pinned}");
    assert_eq!(cluster.rconctl("h2").line("run --rm --network none child cat /rebuilt").unwrap(), "two");
}
