//! A Dockerfile up to its cache keys and its image's configuration. After a form feed comes the configuration of its base images.

#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_build::{Planned, Planner, graph::StepResult};
use rcon_proto::v1;

fuzz_target!(|text: &str| {
    let _ = rcon_build::check(&v1::BuildHead { contexts: [("name".to_owned(), text.to_owned())].into(), ..Default::default() });
    let (dockerfile, base) = text.split_once('\x0c').unwrap_or((text, "{}"));
    let Ok(mut planner) = Planner::new(dockerfile, &v1::BuildHead::default(), "linux/amd64") else { return };
    let graph = loop {
        match planner.plan() {
            Ok(Planned::Ready(graph)) => break graph,
            Ok(Planned::Needs(images)) => {
                if images.into_iter().any(|needed| planner.provide(needed.image, base.as_bytes()).is_err()) {
                    return;
                }
            }
            Err(_) => return,
        }
    };
    for (index, stage) in graph.stages.iter().enumerate() {
        assert!(stage.dependencies().all(|dependency| dependency < index));
        assert!(stage.instructions.iter().filter_map(|instruction| instruction.step).eq(0..stage.steps.len()));
        for step in &stage.steps {
            step.cache_key(None, &vec!["digest".to_owned(); step.inputs.len()]).unwrap();
        }
    }
    graph.configuration(|id| graph.stages[id.stage].steps.get(id.step).map(|_| StepResult { diff_id: None, created_ms: 0 })).unwrap();
});
