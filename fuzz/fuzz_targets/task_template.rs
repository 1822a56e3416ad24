//! Placeholders in the container of a service, and templates in secrets, as clients send them to a manager.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_proto::v1;
use rcon_rules::{
    secret::template::Sources,
    task_template::{self, TaskContext},
};

fuzz_target!(|text: &str| {
    let container = v1::CreateContainerRequest { env: vec![format!("NAME={text}")], ..Default::default() };
    let _ = task_template::check(&container);
    if let Ok(expanded) = task_template::expand(&container, &TaskContext::default()) {
        assert!(expanded.env[0].starts_with("NAME="));
        assert!(text.contains("{{") || expanded == container);
    }
    let used = v1::SecretReference { name: "own".into(), target: "own".into(), ..Default::default() };
    let stored = v1::SecretData { data: text.to_owned().into(), template_driver: "golang".into(), ..Default::default() };
    if let Err(failure) = (Sources { context: &TaskContext::default(), env: &[], files: &[(used, stored)] }).contents() {
        assert_eq!(failure.causes, ["the reason is withheld, because it could quote a secret"]);
    }
});
