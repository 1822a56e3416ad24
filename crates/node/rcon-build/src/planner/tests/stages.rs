//! Which stages and images a target needs.

use super::*;
use crate::graph::{Base, Origin};

#[test]
fn only_what_the_target_needs_is_planned() {
    let text = "ARG V=1\nFROM unused\nENV A=${B:?}\nFROM --platform=aarch64 base:$V AS a\nFROM scratch AS b\nFROM a AS c\n\
        COPY --from=2 / /\nRUN --mount=from=tools,target=/t --mount=from=B,target=/b a\nFROM later";
    let (graph, images) = rounds(text, &BuildHead { target: "C".to_owned(), ..BuildHead::default() }).unwrap();
    assert_eq!(images, [["base:1 linux/arm64", "tools"]]);
    assert_eq!(Vec::from_iter(graph.stages.iter().map(|stage| stage.name.as_str())), ["a", "b", "c"]);
    assert_eq!(Vec::from_iter(graph.stages[2].dependencies()), [0, 1, 1]);
}

#[test]
fn a_stage_may_have_the_name_of_its_image() {
    let (graph, images) = rounds("FROM base AS base\nFROM base AS base\nFROM base", &BuildHead::default()).unwrap();
    assert_eq!(images, [["base"]]);
    assert_eq!(graph.stages[2].base, Base::Stage(1));
}

#[test]
fn a_trigger_may_need_another_image_or_stage() {
    let (graph, images) = rounds("\nFROM onbuild", &BuildHead::default()).unwrap();
    assert_eq!(images, [["onbuild"], ["tools"]]);
    let step = last_step(&graph);
    assert_eq!((step.line, &*step.text, &*step.inputs[0].selection.path), (2, "ONBUILD COPY --from=tools /$A /", "/trigger"));
    assert_eq!(rendered(&graph)["config"]["OnBuild"], Value::Null);
    assert_eq!(rounds("FROM base AS tools\nFROM onbuild", &BuildHead::default()).unwrap().1, [["onbuild"], ["base"]]);
}

#[test]
fn triggers_run_only_in_direct_children() {
    let graph = plan("FROM base AS a\nONBUILD RUN a\nFROM a AS b\nFROM b AS c\nFROM c\nCOPY --from=onbuild / /");
    assert_eq!(Vec::from_iter(graph.stages.iter().map(|stage| stage.steps.len())), [0, 1, 0, 1]);
}

#[test]
fn a_context_replaces_an_image_or_a_stage() {
    let head = contexts(&[("docker.io/library/base:latest", "docker-image://other:1"), ("assets", "local")]);
    let (graph, images) = rounds("FROM unused AS assets\nRUN a\nFROM base\nCOPY --from=assets / /", &head).unwrap();
    assert_eq!(images, [["other:1"]]);
    assert!(!graph.has_run());
    assert_eq!(last_step(&graph).inputs[0].origin, Origin::NamedContext("assets".to_owned()));

    let graph = plan_with("FROM assets", &head);
    assert_eq!((&graph.stages[0].base, graph.stages[0].instructions[0].step), (&Base::Scratch, Some(0)));
    assert_eq!(rendered(&graph)["rootfs"]["diff_ids"], json!(["0.0"]));
}
