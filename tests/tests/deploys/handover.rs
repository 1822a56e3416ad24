//! A route passes between services without a failed request, and new tasks that answer with server errors fail their release.

use std::{
    fs,
    sync::atomic::{AtomicBool, Ordering::SeqCst},
    thread,
};

use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

/// The most requests during one deploy.
const REQUESTS: usize = 2000;

/// A service on a host that listens after a second, and answers with a status and its name.
fn service(name: &str, host: &str, status: u16, route: &str) -> String {
    let page = format!(r#"printf '%s\n' '#!/bin/sh' 'printf "Status: {status} X\r\n\r\n{name}"' >/site/cgi-bin/index.cgi"#);
    format!(
        "  {name}:
    image: {IMAGE}
    stop_grace_period: 0s
    command:
      - sh
      - -c
      - |
        mkdir -p /site/cgi-bin
        {page}
        chmod +x /site/cgi-bin/index.cgi
        sleep 1
        exec httpd -f -p 80 -h /site
    deploy:
      labels: {{rcon.routes: 'host=a.test,port=80,tls=none{route}'}}
      placement: {{constraints: [node.hostname=={host}]}}
      update_config: {{monitor: 100ms}}
"
    )
}

/// The service, whose page first runs this line of shell.
fn with_prelude(service: &str, line: &str) -> String {
    service.replace("'#!/bin/sh'", &format!("'#!/bin/sh' '{line}'"))
}

/// The body and the status of a response through h1, such as `web 200`.
fn ask(cluster: &Cluster) -> String {
    let curl = ["curl", "-s", "--noproxy", "*", "-m", "9", "-w", " %{http_code}", "-HHost:a.test", "127.0.0.1"];
    cluster.lab.run("h1", &curl).unwrap().stdout
}

/// Deploys `shop` with this one service. Returns the error, if any, and the different responses meanwhile in their order.
fn deploy(cluster: &Cluster, service: &str) -> (Option<String>, Vec<String>) {
    let file = cluster.lab.directory().join("compose.yaml");
    fs::write(&file, format!("services:\n{service}")).unwrap();
    let (line, is_done) = (format!("stack deploy --prune -c {} shop", file.display()), AtomicBool::new(false));
    thread::scope(|scope| {
        let client = scope.spawn(|| (0..REQUESTS).take_while(|_| !is_done.load(SeqCst)).map(|_| ask(cluster)).collect::<Vec<_>>());
        let error = cluster.rconctl("h1").line(&line).err().map(|error| format!("{error:#}"));
        is_done.store(true, SeqCst);
        let mut responses = client.join().unwrap();
        responses.push(ask(cluster));
        responses.dedup();
        (error, responses)
    })
}

#[test]
fn renaming_a_service_fails_no_request_and_neither_does_a_successor_that_never_serves() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    ["h1", "h2"].into_iter().for_each(|host| cluster.import_image(host));
    assert_eq!(deploy(&cluster, &service("web", "h2", 200, "")).0, None);

    let (error, responses) = deploy(&cluster, &service("site", "h1", 200, ""));
    assert_eq!((error, responses.join(", ")), (None, "web 200, site 200".to_owned()));
    assert_eq!(cluster.rconctl("h1").line("service ls --format {{.Name}}").unwrap().trim(), "shop_site");

    let task = cluster.rconctl("h1").wait_for_tasks("shop_site", 1).remove(0).id;
    // With unlimited restarts, the leader would wait for a minute.
    let broken = service("broken", "h2", 200, "").replace("sleep 1", "exit 1") + "      restart_policy: {max_attempts: 2, delay: 100ms}\n";
    let (error, responses) = deploy(&cluster, &broken);
    assert!(error.as_ref().is_some_and(|error| error.contains("release 3 of stack shop has failed")), "{error:?}");
    assert_eq!(responses, ["site 200"]);
    assert_eq!(cluster.rconctl("h1").wait_for_tasks("shop_site", 1)[0].id, task);

    let (error, responses) = deploy(&cluster, &service("closed", "h1", 200, ",allow=192.0.2.0/24"));
    assert_eq!(error, None);
    assert!(responses.len() <= 2 && responses.last().unwrap().ends_with("403"), "{responses:?}");
}

#[test]
fn new_tasks_that_answer_with_server_errors_are_rolled_back_without_any_client() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    cluster.import_image("h1");
    assert_eq!(deploy(&cluster, &service("web", "h1", 200, "")).0, None);
    let file = cluster.lab.directory().join("compose.yaml");
    for name in ["web", "site"] {
        // It answers one request, which is that of its node.
        let broken = with_prelude(&service(name, "h1", 500, ""), r#"mkdir /asked 2>/dev/null && printf "Status: 200 X\r\n\r\n" && exit"#);
        fs::write(&file, format!("services:\n{broken}")).unwrap();
        let error = cluster.rconctl("h1").fail(&["stack", "deploy", "--prune", "-c", file.to_str().unwrap(), "shop"]).unwrap();
        assert!(error.contains("5xx"), "{error}");
        assert_eq!(ask(&cluster), "web 200");
        eventually("the route has no problem", || {
            let routes = cluster.rconctl("h1").finish(&["route", "ls"])?;
            anyhow::ensure!(!routes.stdout.contains("5xx") && !routes.stderr.contains("5xx"), "{}", routes.stdout);
            Ok(())
        });
    }
}

#[test]
fn a_new_task_gets_no_request_until_it_answers_like_the_old_one() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    cluster.import_image("h1");
    // It has half of the deadline to answer.
    let release = |name, status| service(name, "h1", status, "") + "      x-rcon: {update_deadline: 16s}\n";
    assert_eq!(deploy(&cluster, &release("web", 200)).0, None);
    for (broken, expected) in [
        (release("web", 500), "with status 500"),
        (release("site", 500) + "      restart_policy: {condition: none}\n", "with status 500"),
        (with_prelude(&release("web", 200), "sleep 100"), "answer HTTP requests"),
    ] {
        let (error, responses) = deploy(&cluster, &broken);
        assert!(error.as_ref().is_some_and(|error| error.contains(expected) && error.contains("rolled back")), "{error:?}");
        assert_eq!(responses, ["web 200"]);
    }
    let cold = r#"test -e /warm || { printf "Status: 503 X\r\n\r\n"; exit; }"#;
    let warming = with_prelude(&release("web", 200), cold).replace("sleep 1", "(sleep 3; touch /warm) &");
    assert_eq!(deploy(&cluster, &warming), (None, vec!["web 200".to_owned()]));
}
