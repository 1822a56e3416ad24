//! The bodies and parameters of the Docker API's container routes, and the accounting files behind its statistics.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_compat::container::{api, detach_keys::DetachKeys};
use rcon_proto::v1;
use rcon_types::go_json;

fuzz_target!(|text: &str| {
    let _ = (api::log_time_ns(text), api::archive_name(text), text.parse::<DetachKeys>());
    let names = ["cpu.stat", "cpuacct.stat", "io.stat", "memory.current", "meminfo", "net/dev", "stat"];
    let _ = api::stats(&names.map(|name| (name, text.to_owned())).into(), 1, None);
    let _ =
        go_json::from_slice::<api::ExecConfig>(text.as_bytes()).map(|config| config.instance(String::new()).map(|exec| exec.document()));
    let body = || go_json::from_slice(text.as_bytes()).unwrap_or_default();
    let _ = (api::update(String::new(), body()), api::commit_changes(body()));
    for version in [24, 50] {
        let Ok(api::Creation { request, .. }) = api::creation(body(), version) else { continue };
        let view = v1::ContainerView { declared_options: request.declared_options, networks: request.networks, ..Default::default() };
        let _ = api::summary(&view, None, version, 0);
        assert_eq!(api::inspect(&view, &[], None, version)["Config"]["StdinOnce"], request.stdin_once);
    }
});
