//! Plans of whole Dockerfiles. The expected configurations and environments are those of BuildKit in Docker Engine 28.5.

mod configuration;
mod keys;
mod operations;
mod refusals;
mod stages;

use std::collections::BTreeMap;

use rcon_proto::v1::BuildHead;
use rcon_types::Failure;
use serde_json::{Value, json};

use crate::{
    Planned, Planner,
    graph::{Graph, Operation, Run, Step, StepResult},
};

const HOST: &str = "linux/amd64/v3";

fn image(name: &str) -> Value {
    let config = match name {
        "onbuild" => json!({"OnBuild": ["ARG A=trigger", "COPY --from=tools /$A /"]}),
        "broken" => json!({"OnBuild": ["NONSENSE"]}),
        _ => json!({"Env": ["PATH=/bin"], "Cmd": ["sh"], "Labels": null, "Hostname": "old"}),
    };
    json!({"architecture": "amd64", "os": "linux", "created": "2020-01-01T00:00:00Z", "container": "1", "config": config,
        "rootfs": {"type": "layers", "diff_ids": ["sha256:base"]}})
}

/// The graph, and the images that each round has asked for.
fn rounds(text: &str, head: &BuildHead) -> Result<(Graph, Vec<Vec<String>>), Failure> {
    let (mut planner, mut rounds) = (Planner::new(text, head, HOST)?, Vec::new());
    loop {
        match planner.plan()? {
            Planned::Ready(graph) => return Ok((*graph, rounds)),
            Planned::Needs(images) => {
                rounds.push(
                    images.iter().map(|needed| format!("{} {}", needed.image.name, needed.image.platform).trim().to_owned()).collect(),
                );
                for needed in images {
                    planner.provide(needed.image.clone(), image(&needed.image.name).to_string().as_bytes())?;
                }
            }
        }
    }
}

fn plan_with(text: &str, head: &BuildHead) -> Graph {
    rounds(text, head).unwrap_or_else(|failure| panic!("{text}: {failure:?}")).0
}

fn plan(text: &str) -> Graph {
    plan_with(text, &BuildHead::default())
}

fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()
}

fn arguments(pairs: &[(&str, &str)]) -> BuildHead {
    BuildHead { build_args: map(pairs), ..BuildHead::default() }
}

fn contexts(pairs: &[(&str, &str)]) -> BuildHead {
    BuildHead { contexts: map(pairs), ..BuildHead::default() }
}

fn last_step(graph: &Graph) -> Step {
    graph.stages.last().unwrap().steps.last().unwrap().clone()
}

fn last_run(graph: &Graph) -> Run {
    let Operation::Run(run) = last_step(graph).operation else { panic!("the last step is no RUN") };
    run
}

/// The configuration if step N of stage S adds the layer `S.N` in second `SN`.
fn rendered(graph: &Graph) -> Value {
    let json = graph.configuration(|id| {
        Some(StepResult { diff_id: Some(format!("{}.{}", id.stage, id.step)), created_ms: (id.stage * 10 + id.step) as u64 * 1000 })
    });
    serde_json::from_slice(&json.unwrap()).unwrap()
}
