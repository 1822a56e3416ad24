//! A Dockerfile, up to the text that Buildah gets; and the same bytes as Buildah's output.

#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_build::{Output, Plan, Version};
use rcon_proto::v1;

fuzz_target!(|text: &str| {
    let version = Version::parse(text).unwrap_or(Version(1, 39));
    if let Ok(plan) = Plan::new(text, &v1::BuildHead::default(), "linux/amd64", version) {
        let _ = plan.render(&vec!["id".to_owned(); plan.images.len()], &vec!["digest".to_owned(); plan.mounted.len()]);
    }
    let mut output = Output::default();
    text.as_bytes().chunks(7).for_each(|piece| drop(output.push(piece)));
    output.finish();
    let _ = output.failure("ended", version);
    let _ = rcon_build::configuration::complete(text.as_bytes(), &Default::default(), None);
});
