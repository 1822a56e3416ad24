//! What happens to the data of a relative directory whose volume is replaced.

use rcon_proto::{
    services::STACK_LABEL,
    v1::{self, FailureAction},
};
use rcon_types::mount::DIRECTORY_LABEL;

use crate::{
    harness::{Cluster, specs::*},
    volumes::assert_pending,
};

const OLD: &str = "shop_dir.data-11111111";
const NEW: &str = "shop_dir.data-22222222";

fn with_directory(spec: Spec, name: &str) -> Spec {
    let labels = [(DIRECTORY_LABEL.to_owned(), "true".to_owned())].into();
    let source = Some(v1::mount::Source::Volume(v1::VolumeMount { name: name.into(), labels, ..Default::default() }));
    spec.container(|container| container.mounts.push(v1::Mount { target: "/data".into(), read_only: false, source }))
        .with(|spec| drop(spec.labels.insert(STACK_LABEL.into(), "shop".into())))
}

fn set_unchanged(cluster: &mut Cluster, equals_seed: bool) {
    cluster.disks.get_mut(&1).unwrap().get_mut(OLD).unwrap().equals_seed = equals_seed;
    cluster.run(1);
}

#[test]
fn a_replacement_waits_if_its_predecessor_writes_at_the_stop_signal() {
    for spec in [web(1), web(1).start_first(), global()] {
        let mut cluster = Cluster::running(1, with_directory(spec.clone().image("stubborn"), OLD));
        set_unchanged(&mut cluster, true);
        cluster.update(with_directory(spec.image("v2"), NEW));
        assert!(cluster.run(5).is_empty());
        set_unchanged(&mut cluster, false);
        assert!(cluster.run(120).iter().all(|event| !event.contains("v2")));
        assert_pending(&mut cluster, "`rconctl stack rollback shop`");
    }
}

#[test]
fn an_automatic_rollback_keeps_a_changed_volume() {
    let spec = web(1).on_failure(FailureAction::Rollback);
    let mut cluster = Cluster::running(1, with_directory(spec.clone(), OLD));
    set_unchanged(&mut cluster, true);
    cluster.update(with_directory(spec.image("crash"), NEW));
    cluster.run(60);
    let task = cluster.service().spec.clone().unwrap().task.unwrap();
    assert_eq!((task.container.as_ref().unwrap().image.as_str(), task.local_volumes().next()), ("v1", Some(NEW)));
}
