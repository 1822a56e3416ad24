//! Keys that become more than a setting of one container: `pre_start`, `jobs`, `links` and `depends_on.restart`.

use std::fs;

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

/// Its steps and its manual job write to the page that `site` serves.
fn file(steps: &str, version: u32) -> String {
    format!(
        "x-common: &common
  image: {IMAGE}
  stop_grace_period: 0s
  deploy: {{update_config: {{monitor: 100ms}}, rollback_config: {{monitor: 100ms}}}}
services:
  site:
    <<: *common
    container_name: site.shop.test
    command: httpd -f -p 80 -h /www
    environment: {{VERSION: {version}}}
    volumes: ['pages:/www']
    expose: [80]
    pre_start: [{steps}]
  client:
    <<: *common
    command: sleep 1000
    links: ['site:www']
    depends_on: {{site: {{restart: true}}}}
jobs:
  note:
    image: {IMAGE}
    command: sh -c 'echo manual >>/www/index.html'
    volumes: ['pages:/www']
    triggers: {{manual: true}}
volumes: {{pages: {{}}}}
"
    )
}

#[test]
fn steps_precede_their_service_and_a_manual_job_waits_until_it_is_scaled() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    cluster.import_image("h1");
    let (h1, path) = (cluster.rconctl("h1"), cluster.lab.directory().join("compose.yaml"));
    let deploy = |steps: &str, version: u32| {
        fs::write(&path, file(steps, version)).unwrap();
        h1.line(&format!("stack deploy -q -c {} shop", path.display()))
    };
    let wait_for_page = |name: &str, expected: &str| {
        eventually(&format!("{name} serves {expected:?}"), || {
            let page = h1.line(&format!("service exec shop_client.1 timeout 5 wget -qO- http://{name}/"))?;
            ensure!(page.lines().skip(1).eq(expected.split(' ')), "{page}");
            Ok(())
        });
    };
    let step = |word: &str| format!("{{command: [sh, -c, 'echo {word}$$VERSION >>/www/index.html']}}");

    deploy(&[step("a"), step("b")].join(", "), 1).unwrap();
    wait_for_page("site.shop.test", "a1 b1");
    wait_for_page("www", "a1 b1");
    h1.line("service scale --detach shop_note=1").unwrap();
    wait_for_page("www", "a1 b1 manual");

    deploy(&step("a"), 2).unwrap();
    wait_for_page("www", "a1 b1 manual a2");
    assert_eq!(h1.tasks("shop_client").unwrap().len(), 2, "it is restarted with `site`");
    eventually("the removed step is gone", || h1.fail(&["service", "inspect", "shop_site-pre_start-2"]));

    deploy("{command: [sh, -c, 'exit 1']}", 3).unwrap_err();
    assert_eq!(h1.line("service exec shop_site.1 sh -c env").unwrap().lines().find(|line| line.starts_with("VERSION=")), Some("VERSION=2"));
}
