//! Placeholders in the container of a service, as clients send them to a manager.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_compat::task_template::{self, TaskContext};
use rcon_proto::v1;

fuzz_target!(|text: &str| {
    let container = v1::CreateContainerRequest { env: vec![format!("NAME={text}")], ..Default::default() };
    let _ = task_template::check(&container);
    if let Ok(expanded) = task_template::expand(&container, &TaskContext::default()) {
        assert!(expanded.env[0].starts_with("NAME="));
        assert!(text.contains("{{") || expanded == container);
    }
});
