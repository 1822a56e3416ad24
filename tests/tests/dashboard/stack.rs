//! The page of a stack, and those of its failing services.

use rcon_tests::{Cluster, IMAGE, Laptop, machine_can};

use super::{Browser, Dashboard, HOSTILE, SITE};

#[test]
fn a_stack_shows_its_urls_and_why_its_services_fail() {
    if !machine_can() || !Browser::is_installed() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    ["h1", "h2"].into_iter().for_each(|host| cluster.import_image(host));
    let h1 = cluster.rconctl("h1");
    let create = "service create --no-resolve-image --init --update-monitor 0s --label com.docker.stack.namespace=shop";
    for line in [
        format!("{create} -d --name api --constraint node.hostname==h1 {IMAGE} sh -c 'echo \"{HOSTILE}\"; exit 1'"),
        format!("{create} -d --name web --route shop.test:3000,tls=none --constraint node.hostname==h1 {IMAGE} httpd -f"),
        format!("{create} --name db --constraint node.hostname==h2 --mount src=rows,dst=/rows {IMAGE} sleep 1000"),
        "service update --no-resolve-image --force db".to_owned(),
    ] {
        h1.line(&line).unwrap();
    }
    cluster.lab.off("h2").unwrap();
    let Some(laptop) = Laptop::with_access_to(&cluster.lab, "h1") else { return };
    let (dashboard, browser) = (Dashboard::start(&laptop), Browser::start(&cluster.lab, &laptop));
    browser.open(&dashboard.address(0));
    browser.see(".problem .last-line", HOSTILE);
    browser.count("#injected, main img", 0);

    let url = "a[href='http://shop.test']";
    browser.press("2");
    browser.count(&format!("td {url}"), 1);
    browser.count(".service-name", 0);
    browser.click("a[href='#/stacks/shop']");
    browser.count(&format!(".service-facts {url}"), 1);
    browser.see("[aria-label='Latest changes'] tbody tr:first-child", "Update completed");
    browser.click(".problem a[href='#/services/api']");
    browser.see("tr.why", "non-zero exit (1)");
    browser.wait("code", |commands| commands == ["rconctl service logs api"]);
    browser.count(".squares .bad", 1);

    browser.open(&format!("{SITE}/#/services/db"));
    browser.see("[aria-label=Logs] option", "db.1 (node down");
    browser.see(".rollout", "Last changed");
    browser.open(&format!("{SITE}/#/services/web"));
    browser.count(&format!(".service-facts {url}"), 1);

    h1.line("service scale -d db=0").unwrap();
    browser.press("4");
    browser.see(".attribute", "update completed → none");

    for version in [1, 2] {
        let file = format!("services: {{idle: {{image: {IMAGE}, command: echo {version}, deploy: {{replicas: 0}}}}}}");
        let deploy = format!("echo '{file}' | rconctl stack deploy --detach --resolve-image never -c - blog");
        cluster.lab.run("h1", &["sh", "-c", &deploy]).unwrap().success().unwrap();
    }
    h1.line("stack rollback --detach --to 1 blog").unwrap();
    browser.open(&format!("{SITE}/#/stacks/blog"));
    browser.wait("[aria-label=Releases] td.strong", |actions| actions == ["Rollback to 1", "Deploy", "Deploy"]);
    browser.see("[aria-label=Releases] tbody tr:first-child", "blog_idle");
    assert_eq!(browser.errors(), [""; 0]);
    dashboard.stop();
}
