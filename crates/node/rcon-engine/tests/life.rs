//! The life of containers, with the real shim and the real kernel.

use crate::support::{Host, create, log_text, output, request, until, within};
use rcon_engine::{
    AttachRequest, ContainerState, CreateRequest, EngineError, EventKind, ExecRequest, InputFrame, ListFilter, LogQuery, NetworkFiles,
    StopRequest,
};
use rcon_types::FailureKind;

#[tokio::test(flavor = "multi_thread")]
async fn a_container_is_created_runs_ends_and_is_removed() {
    let Some(host) = Host::new() else { return };
    let engine = host.engine().await;
    let mut events = engine.events();
    let id = create(&engine, "first", "echo out; echo err >&2; hostname; pwd; exit 3").await;
    assert_eq!(engine.inspect(id).unwrap().state, ContainerState::Created);
    host.start(&engine, id).await;
    let exit = within(engine.wait(id)).await.unwrap();
    assert_eq!((exit.code, exit.error.as_str(), exit.oom_killed), (3, "", false));
    let record = engine.inspect(id).unwrap();
    assert_eq!((record.state, record.pid, record.exit.as_ref()), (ContainerState::Exited, None, Some(&exit)));
    let log = log_text(&engine, id, LogQuery::default()).await;
    for part in ["out\n", "stderr:err\n", "first\n", "/\n"] {
        assert!(log.contains(part), "{log}");
    }
    within(engine.remove(id, false, true)).await.unwrap();
    assert!(matches!(engine.inspect(id), Err(EngineError::Unknown(_))));
    let kinds: Vec<_> = std::iter::from_fn(|| events.try_recv().ok()).map(|event| event.kind).collect();
    assert_eq!(kinds, [EventKind::Created, EventKind::Started, EventKind::Exited(exit), EventKind::Removed]);
    assert_eq!(host.leftovers(), Vec::<String>::new());
    engine.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_container_keeps_what_it_wrote_and_starts_again() {
    let Some(host) = Host::new() else { return };
    let engine = host.engine().await;
    let id = host.run(&engine, "again", "test -e /mark && exit 7; touch /mark; sleep 1000").await;
    until("the mark", || host.data_dir().join(format!("containers/{id}/upper/mark")).exists()).await;
    // sh as process 1 ignores SIGTERM, so patience ends in SIGKILL.
    within(engine.stop(id, StopRequest { timeout_s: Some(0), signal: String::new() })).await.unwrap();
    assert_eq!(engine.inspect(id).unwrap().exit.unwrap().code, 137);
    within(engine.stop(id, StopRequest::default())).await.unwrap();
    host.start(&engine, id).await;
    assert_eq!(within(engine.wait(id)).await.unwrap().code, 7);
    assert_eq!(engine.inspect(id).unwrap().run, 2);
    engine.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_is_killed_after_its_grace_period_also_when_whoever_stops_it_has_lost_patience() {
    let Some(host) = Host::new() else { return };
    let engine = host.engine().await;
    // As process 1 it ignores SIGTERM.
    let id = host.run(&engine, "deaf", "exec sleep 1000").await;
    let mut events = engine.events();
    let mut stopping = Box::pin(engine.stop(id, StopRequest { timeout_s: Some(1), signal: String::new() }));
    let signalled = async { while !matches!(events.recv().await.unwrap().kind, EventKind::Signalled(15)) {} };
    tokio::select! {
        () = signalled => {}
        outcome = &mut stopping => panic!("stopped at once: {outcome:?}"),
    }
    drop(stopping);
    assert_eq!(within(engine.wait(id)).await.unwrap().code, 137);
    engine.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_automatic_removal_leaves_nothing_and_wait_sees_the_end_of_it() {
    let Some(host) = Host::new() else { return };
    let engine = host.engine().await;
    let created = engine.create(CreateRequest { auto_remove: true, ..request("", "exit 4") }).await.unwrap();
    assert!(created.name.as_str().contains('_'), "a random name");
    // The wait begins before the start, so it cannot miss the container.
    let (exit, _) = tokio::join!(biased; within(engine.wait(created.id)), host.start(&engine, created.id));
    assert_eq!(exit.unwrap().code, 4);
    assert!(engine.list(ListFilter::All).is_empty(), "the wait ended before the removal");
    assert!(matches!(engine.wait(created.id).await, Err(EngineError::Unknown(_))));
    until("the clearing up", || host.leftovers().is_empty()).await;
    engine.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_cannot_be_run_says_why_with_dockers_exit_codes() {
    let Some(host) = Host::new() else { return };
    let engine = host.engine().await;
    for (program, code) in [("/no/such", 127), ("nowhere", 127), ("/etc/script", 126), ("/etc", 126)] {
        let created = engine.create(CreateRequest { command: vec![program.into()], ..request("", "") }).await.unwrap();
        let error = within(engine.start(created.id, host.namespace(), NetworkFiles::default())).await.unwrap_err();
        assert!(matches!(&error, EngineError::Start { exit_code, .. } if *exit_code == code), "{program}: {}", error.failure());
        let record = engine.inspect(created.id).unwrap();
        assert_eq!((record.state, record.exit.unwrap().code), (ContainerState::Exited, code));
        within(engine.remove(created.id, false, true)).await.unwrap();
    }
    let created = engine.create(CreateRequest { user: "nobody-knows".into(), ..request("user", "true") }).await.unwrap();
    let error = within(engine.start(created.id, host.namespace(), NetworkFiles::default())).await.unwrap_err();
    assert!(matches!(error, EngineError::Start { exit_code: 125, .. }), "{error}");
    assert_eq!(host.leftovers(), Vec::<String>::new());
    engine.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_that_cannot_be_are_refused_with_a_hint() {
    let Some(host) = Host::new() else { return };
    let engine = host.engine().await;
    let id = host.run(&engine, "taken", "sleep 1000").await;
    let error = engine.create(CreateRequest { image: "unknown".into(), ..request("", "true") }).await.unwrap_err();
    assert_eq!(error.failure().kind, FailureKind::NotFound);
    assert!(error.failure().to_string().contains("image import"), "{}", error.failure());
    let error = engine.create(request("taken", "true")).await.unwrap_err();
    assert_eq!(error.failure().kind, FailureKind::AlreadyExists);
    assert!(error.to_string().contains(&id.short()), "{error}");
    let error = engine.start(id, host.namespace(), NetworkFiles::default()).await.unwrap_err();
    assert!(matches!(error, EngineError::Running(_)), "{error}");
    let error = engine.remove(id, false, true).await.unwrap_err();
    assert!(error.failure().to_string().contains("--force"), "{}", error.failure());
    let error = engine.remove_image("busybox", false).await.unwrap_err();
    assert!(error.failure().to_string().contains("taken"), "{}", error.failure());
    assert!(matches!(engine.kill(id, "SIGNOPE").await, Err(EngineError::Invalid { .. })));
    within(engine.remove(id, true, true)).await.unwrap();
    let error = engine.kill(id, "TERM").await.unwrap_err();
    assert_eq!(error.failure().kind, FailureKind::NotFound);
    engine.remove_image("busybox", false).await.unwrap();
    assert_eq!(host.leftovers(), Vec::<String>::new());
    engine.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_runs_in_a_running_container() {
    let Some(host) = Host::new() else { return };
    let engine = host.engine().await;
    let id = host.run(&engine, "target", "sleep 1000").await;
    let exec = |script: &str| ExecRequest { command: vec!["sh".into(), "-c".into(), script.into()], ..ExecRequest::default() };
    let mut session = within(engine.exec(id, exec("echo hello; exit 5"))).await.unwrap();
    assert_eq!(output(&mut session).await, ("hello\n".into(), Some(5)));

    let request =
        ExecRequest { user: "web".into(), workdir: "/tmp".into(), env: vec!["A=1".into()], ..exec("id -u; id -G; pwd; echo $A $HOME") };
    let mut session = within(engine.exec(id, request)).await.unwrap();
    assert_eq!(output(&mut session).await, ("33\n33 44\n/tmp\n1 /srv\n".into(), Some(0)));

    let request = ExecRequest { user: "web".into(), env: vec!["HOME=/own".into()], ..exec("echo $HOME") };
    let mut session = within(engine.exec(id, request)).await.unwrap();
    assert_eq!(output(&mut session).await, ("/own\n".into(), Some(0)));

    let mut session = within(engine.exec(id, ExecRequest { stdin: true, ..exec("cat") })).await.unwrap();
    session.input.send(InputFrame::Stdin("through\n".into())).await.unwrap();
    session.input.send(InputFrame::StdinClosed).await.unwrap();
    assert_eq!(output(&mut session).await, ("through\n".into(), Some(0)));

    let missing = ExecRequest { command: vec!["nowhere".into()], ..ExecRequest::default() };
    let error = within(engine.exec(id, missing)).await.unwrap_err();
    assert!(matches!(error, EngineError::Exec { exit_code: 127, .. }), "{}", error.failure());
    within(engine.remove(id, true, true)).await.unwrap();
    engine.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn who_attaches_before_the_start_misses_nothing() {
    let Some(host) = Host::new() else { return };
    let engine = host.engine().await;
    let id = engine
        .create(CreateRequest { open_stdin: true, stdin_once: true, ..request("early", "echo first; cat; exit 6") })
        .await
        .unwrap()
        .id;
    let mut session = engine.attach(id, AttachRequest { stdin: true, ..AttachRequest::default() }).await.unwrap();
    host.start(&engine, id).await;
    session.input.send(InputFrame::Stdin("second\n".into())).await.unwrap();
    session.input.send(InputFrame::StdinClosed).await.unwrap();
    assert_eq!(output(&mut session).await, ("first\nsecond\n".into(), Some(6)));
    let never = create(&engine, "never", "true").await;
    let mut session = engine.attach(never, AttachRequest::default()).await.unwrap();
    within(engine.remove(never, false, true)).await.unwrap();
    assert_eq!(output(&mut session).await, (String::new(), None));
    engine.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_followed_log_comes_line_by_line_and_ends_with_the_container() {
    let Some(host) = Host::new() else { return };
    let engine = host.engine().await;
    let id = host.run(&engine, "talker", "echo one; while ! test -e /go; do sleep 0.02; done; seq 1 5000; echo last").await;
    let mut log = engine.logs(id, LogQuery { follow: true, ..LogQuery::default() }).await.unwrap();
    let first = within(log.entries.recv()).await.unwrap().unwrap();
    assert_eq!(&first.data[..], b"one\n");
    std::fs::write(host.data_dir().join(format!("containers/{id}/merged/go")), "").unwrap();
    let mut lines = Vec::new();
    while let Some(entry) = within(log.entries.recv()).await {
        lines.push(String::from_utf8(entry.unwrap().data.to_vec()).unwrap());
    }
    assert_eq!(lines.len(), 5001);
    assert_eq!((lines[0].as_str(), lines[4999].as_str(), lines[5000].as_str()), ("1\n", "5000\n", "last\n"));
    assert_eq!(log_text(&engine, id, LogQuery { tail: Some(2), ..LogQuery::default() }).await, "5000\nlast\n");
    within(engine.remove(id, true, true)).await.unwrap();
    engine.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_files_of_the_network_are_the_agents_and_change_in_place() {
    let Some(host) = Host::new() else { return };
    let engine = host.engine().await;
    let id = create(&engine, "named", "cat /etc/hosts /etc/resolv.conf; sleep 1000").await;
    let mut files = NetworkFiles {
        hosts: vec![("10.1.2.3".parse().unwrap(), vec!["named".into()])],
        nameservers: vec!["127.0.0.11".parse().unwrap()],
        ..NetworkFiles::default()
    };
    engine.start(id, host.namespace(), files.clone()).await.unwrap();
    let mut log = engine.logs(id, LogQuery { follow: true, ..LogQuery::default() }).await.unwrap();
    let mut seen = String::new();
    while !seen.contains("nameserver 127.0.0.11") {
        seen += std::str::from_utf8(&within(log.entries.recv()).await.unwrap().unwrap().data).unwrap();
    }
    assert!(seen.contains("10.1.2.3\tnamed"), "{seen}");
    files.hosts[0].0 = "10.9.9.9".parse().unwrap();
    engine.set_network_files(id, files).await.unwrap();
    let exec = ExecRequest { command: vec!["cat".into(), "/etc/hosts".into()], ..ExecRequest::default() };
    let (text, _) = output(&mut within(engine.exec(id, exec)).await.unwrap()).await;
    assert!(text.contains("10.9.9.9\tnamed"), "{text}");
    within(engine.remove(id, true, true)).await.unwrap();
    engine.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn many_containers_start_and_end_at_once() {
    let Some(host) = Host::new() else { return };
    let engine = host.engine().await;
    let lives = (0..10).map(|number| {
        let (engine, host) = (&engine, &host);
        async move {
            let id = host.run(engine, &format!("c{number}"), &format!("exit {number}")).await;
            let exit = engine.wait(id).await.unwrap();
            engine.remove(id, false, true).await.unwrap();
            exit.code
        }
    });
    let codes = within(futures::future::join_all(lives)).await;
    assert_eq!(codes, (0..10).collect::<Vec<_>>());
    assert_eq!(host.leftovers(), Vec::<String>::new());
    engine.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_exit_is_recorded_before_an_attached_stream_reports_it() {
    let Some(host) = Host::new() else { return };
    let engine = host.engine().await;
    let id = create(&engine, "brief", "exit 7").await;
    for _ in 0..20 {
        let mut session = engine.attach(id, AttachRequest::default()).await.unwrap();
        let reading = async {
            assert_eq!(output(&mut session).await.1, Some(7));
            assert_eq!(engine.inspect(id).unwrap().exit.map(|exit| exit.code), Some(7));
        };
        tokio::join!(host.start(&engine, id), reading);
        within(engine.wait(id)).await.unwrap();
    }
    engine.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_can_tell_that_it_runs_in_a_container_and_in_which() {
    let Some(host) = Host::new() else { return };
    let engine = host.engine().await;
    let id = host.run(&engine, "aware", "test -f /.dockerenv && cat /proc/self/mountinfo").await;
    assert_eq!(within(engine.wait(id)).await.unwrap().code, 0);
    let mounts = log_text(&engine, id, LogQuery::default()).await;
    for file in ["hostname", "hosts", "resolv.conf"] {
        assert!(mounts.contains(&format!("/containers/{id}/{file} /etc/{file} ")), "{mounts}");
    }
    assert!(engine.diff(id).await.unwrap().is_empty());
    assert!(host.data_dir().join(format!("image/overlayfs/layerdb/mounts/{id}/mount-id")).is_file());
    engine.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_inspection_can_wait_for_a_start_that_is_under_way() {
    let Some(host) = Host::new() else { return };
    let engine = host.engine().await;
    let id = create(&engine, "slow", "sleep 1000").await;
    assert_eq!(engine.inspect_after_start(id).await.unwrap().state, ContainerState::Created);
    let inspecting = async {
        until("the start", || engine.inspect(id).unwrap().state != ContainerState::Created).await;
        engine.inspect_after_start(id).await.unwrap().state
    };
    assert_eq!(tokio::join!(host.start(&engine, id), inspecting).1, ContainerState::Running);
    within(engine.remove(id, true, true)).await.unwrap();
    engine.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_health_check_that_a_pause_has_frozen_does_not_fail() {
    let Some(host) = Host::new() else { return };
    let engine = host.engine().await;
    let probe = ["sh", "-c", "touch /probing; until [ -e /ready ]; do sleep 0.1; done"].map(String::from).to_vec();
    let health = rcon_engine::HealthRequest {
        command: probe,
        interval_ms: Some(10),
        timeout_ms: Some(2000),
        retries: Some(1),
        ..Default::default()
    };
    let id = engine.create(CreateRequest { health, ..request("frozen", "exec sleep 1000") }).await.unwrap().id;
    let (upper, mut events) = (host.data_dir().join(format!("containers/{id}/upper")), engine.events());
    host.start(&engine, id).await;
    until("a probe", || upper.join("probing").exists()).await;
    within(engine.pause(id)).await.unwrap();
    let verdict = async { while !matches!(events.recv().await.unwrap().kind, EventKind::Health(_)) {} };
    assert!(tokio::time::timeout(std::time::Duration::from_secs(3), verdict).await.is_err(), "the frozen probe was judged");
    within(engine.unpause(id)).await.unwrap();
    let ready = ExecRequest { command: vec!["touch".into(), "/ready".into()], ..ExecRequest::default() };
    assert_eq!(output(&mut engine.exec(id, ready).await.unwrap()).await.1, Some(0));
    until("a verdict", || !engine.inspect(id).unwrap().health.probes.is_empty()).await;
    assert_eq!(engine.inspect(id).unwrap().health.probes[0].exit_code, 0);
    within(engine.remove(id, true, true)).await.unwrap();
    engine.close().await;
}
