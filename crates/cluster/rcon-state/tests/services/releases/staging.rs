//! Releases that exceed one transaction.

use bytes::Bytes;
use rcon_proto::{
    Message,
    v1::{self, op::Op},
};
use rcon_state::limits::{MAX_RELEASE_BYTES, STAGED_RELEASE_MS};
use rcon_types::FailureKind;

use super::{member, world};
use crate::operations::{World, id};

fn stage(upload: u8, offset: usize, bytes: Bytes) -> Op {
    Op::StageRelease(v1::StageRelease { upload_id: id(upload), offset: offset as u64, data: Some(v1::ReleaseData { bytes }) })
}

/// Stages the first 10 bytes of a deploy in two parts, and returns its commit.
fn stage_deploy(world: &mut World) -> v1::CommitRelease {
    let bytes = Bytes::from(world.deploy([member(1, "v1")]).encode_to_vec());
    world.run([stage(1, 0, bytes.slice(..3))]);
    world.run([stage(1, 3, bytes.slice(3..10))]);
    let data = Some(v1::ReleaseData { bytes: bytes.slice(10..) });
    v1::CommitRelease { stack: "shop".into(), upload_id: id(1), staged_bytes: 10, data, ..Default::default() }
}

fn uploads(world: &World) -> Vec<u8> {
    world.state.snapshot().staged_releases.iter().map(|upload| upload.upload_id[0]).collect()
}

#[test]
fn staged_parts_take_effect_only_with_their_commit() {
    let mut world = world();
    let commit = stage_deploy(&mut world);
    assert_eq!((world.state.services().count(), world.state.stacks().count()), (0, 0));
    assert_eq!(world.refuse(stage(1, 3, id(0))).kind, FailureKind::Conflict);
    assert_eq!(world.refuse(Op::CommitRelease(v1::CommitRelease { staged_bytes: 3, ..commit.clone() })).kind, FailureKind::Conflict);
    assert_eq!(world.refuse(Op::CommitRelease(v1::CommitRelease { data: None, ..commit.clone() })).kind, FailureKind::InvalidArgument);
    world.run([Op::CommitRelease(commit)]);
    assert_eq!((&world.service(1).spec, uploads(&world).len()), (&Some(member(1, "v1")), 0));
}

#[test]
fn staged_parts_expire() {
    let mut world = world();
    let commit = stage_deploy(&mut world);
    for (passed_ms, left) in [(STAGED_RELEASE_MS - 1, 1), (1, 0)] {
        world.time_ms += passed_ms;
        world.run([Op::BeginRelease(Default::default())]);
        assert_eq!(uploads(&world).len(), left);
    }
    assert_eq!(world.refuse(Op::CommitRelease(commit)).kind, FailureKind::Conflict);
}

#[test]
fn an_upload_has_a_limit_and_the_oldest_makes_room_for_a_new_one() {
    let (mut world, part) = (world(), Bytes::from(vec![0; 512 << 10]));
    for upload in [2, 1] {
        for offset in (0..MAX_RELEASE_BYTES).step_by(part.len()) {
            world.apply([stage(upload, offset, part.clone())]).unwrap();
        }
        world.time_ms += 1;
    }
    assert_eq!(world.refuse(stage(1, MAX_RELEASE_BYTES, id(0))).message, "a release has at most 64 MiB");
    world.apply([stage(3, 0, part)]).unwrap();
    assert_eq!(uploads(&world), [1, 3]);
}
