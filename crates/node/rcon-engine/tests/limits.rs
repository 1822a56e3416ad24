//! Limits of containers through the engine: changed while they run, and told when memory runs out.

use crate::support::{Host, log_text, output, request, within};
use rcon_engine::{Ceiling, CreateRequest, EventKind, ExecRequest, IpcNamespace, PidNamespace, Resources, Security};

fn memory(mib: u64) -> Resources {
    Resources { memory: Some(Ceiling::At(mib << 20)), ..Resources::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn who_runs_out_of_memory_is_told_before_the_end() {
    let Some(host) = Host::new() else { return };
    let engine = host.engine().await;
    let mut events = engine.events();
    // One process is killed and the container goes on; then its first one is.
    let script = "dd if=/dev/zero of=/dev/null bs=100M count=1; exec dd if=/dev/zero of=/dev/null bs=100M count=1";
    let id = engine.create(CreateRequest { resources: memory(16), ..request("hungry", script) }).await.unwrap().id;
    host.start(&engine, id).await;
    let exit = within(engine.wait(id)).await.unwrap();
    assert_eq!((exit.code, exit.oom_killed), (137, true));
    assert!(engine.inspect(id).unwrap().oom_killed);
    let mut seen = Vec::new();
    while !seen.contains(&EventKind::Exited(exit.clone())) {
        seen.push(within(events.recv()).await.unwrap().kind);
    }
    assert!(seen[seen.len() - 2] == EventKind::OutOfMemory, "{seen:?}");
    within(engine.remove(id, true, false)).await.unwrap();
    assert_eq!(host.leftovers(), Vec::<String>::new());
    engine.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn limits_change_while_a_container_runs_and_stay() {
    let Some(host) = Host::new() else { return };
    let engine = host.engine().await;
    let id = engine.create(CreateRequest { resources: memory(64), ..request("elastic", "sleep 1000") }).await.unwrap().id;
    host.start(&engine, id).await;
    let pids = Resources { pids: Some(Ceiling::At(7)), ..memory(32) };
    assert_eq!(engine.update(id, pids, None).await.unwrap(), Vec::<String>::new());
    // The sixth of them has no place beside the first process, the shell and cat.
    let script = "for i in 1 2 3 4 5 6; do sleep 5 & done 2>&1 | cat";
    let exec = ExecRequest { command: vec!["sh".into(), "-c".into(), script.into()], ..ExecRequest::default() };
    let (text, _) = output(&mut within(engine.exec(id, exec)).await.unwrap()).await;
    assert!(text.contains("fork"), "{text}");
    let usage = engine.usage(id).await.unwrap().unwrap().0;
    assert_eq!(usage.memory_limit_bytes, 32 << 20);
    let refused = engine.update(id, Resources { memory_and_swap: Some(Ceiling::At(1 << 20)), ..Resources::default() }, None).await;
    assert!(refused.unwrap_err().to_string().contains("swap"));
    assert_eq!(engine.inspect(id).unwrap().resources.memory, Some(Ceiling::At(32 << 20)));
    within(engine.remove(id, true, false)).await.unwrap();
    engine.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn containers_share_processes_and_memory_when_asked() {
    let Some(host) = Host::new() else { return };
    let engine = host.engine().await;
    let of = |security: Security, name: &str, script: &str| CreateRequest { security, ..request(name, script) };
    let donor = Security { ipc: IpcNamespace::Shareable, ..Security::default() };
    let donor = engine.create(of(donor, "donor", "echo shared > /dev/shm/text; sleep 1000")).await.unwrap().id;
    let guest = Security { ipc: IpcNamespace::Container(donor), pid: PidNamespace::Container(donor), ..Security::default() };
    let script = "until test -s /dev/shm/text; do :; done; cat /dev/shm/text /proc/1/comm";
    let guest = engine.create(of(guest, "guest", script)).await.unwrap().id;
    let early = engine.start(guest, host.namespace(), rcon_engine::NetworkFiles::default()).await.unwrap_err();
    assert!(early.to_string().contains("donor"), "{early}");
    host.start(&engine, donor).await;
    host.start(&engine, guest).await;
    assert_eq!(within(engine.wait(guest)).await.unwrap().code, 0);
    assert_eq!(log_text(&engine, guest, rcon_engine::LogQuery::default()).await, "shared\nsleep\n");
    let lonely = host.run(&engine, "lonely", "sleep 1000").await;
    let joined = Security { ipc: IpcNamespace::Container(lonely), ..Security::default() };
    assert!(engine.create(of(joined, "intruder", "true")).await.unwrap_err().to_string().contains("shareable"));
    for id in [donor, guest, lonely] {
        within(engine.remove(id, true, false)).await.unwrap();
    }
    assert_eq!(host.leftovers(), Vec::<String>::new());
    engine.close().await;
}
