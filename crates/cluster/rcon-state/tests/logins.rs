//! Which registry login a service has, as it is updated, rolled back and removed.

use rcon_proto::v1::{self, ServiceChange, op::Op};
use rcon_state::State;
use rcon_types::{ServiceId, registry::ImageParts};

use crate::operations::{World, id};

/// The first format in which a login belongs to one service.
const SERVICE_LOGINS_FORMAT: u32 = 6;

fn spec(service: u8, image: &str) -> v1::ServiceSpec {
    let container = Some(v1::CreateContainerRequest { image: image.to_owned(), ..Default::default() });
    v1::ServiceSpec { name: format!("s{service}"), task: Some(v1::TaskSpec { container, ..Default::default() }), ..Default::default() }
}

fn create(service: u8, image: &str) -> Op {
    Op::CreateService(v1::Service { id: id(service), spec: Some(spec(service, image)), ..Default::default() })
}

fn login(service: u8, image: &str, user: &str) -> Op {
    let image = ImageParts::of(image);
    let (host, repository) = (image.host.to_owned(), image.repository.to_owned());
    Op::PutRegistryLogin(v1::RegistryLogin { host, user: user.to_owned(), secret: "x".to_owned(), service_id: id(service), repository })
}

/// Updates service 1 to an image, or rolls it back.
fn change(world: &mut World, image: Option<&str>) {
    let update = v1::UpdateService {
        service_id: id(1),
        spec_version: world.state.service(ServiceId::from_bytes([1; 16])).unwrap().spec_version,
        change: if image.is_some() { ServiceChange::Update } else { ServiceChange::Rollback }.into(),
        spec: image.map(|image| spec(1, image)),
        ..Default::default()
    };
    world.apply([Op::UpdateService(update)]).unwrap();
}

fn user<'world>(world: &'world World, service: u8, image: &str) -> Option<&'world str> {
    world.state.service_login(ServiceId::from_bytes([service; 16]), image).map(|login| login.user.as_str())
}

fn world_at(level: u32) -> World {
    let mut world = World::new();
    let mut snapshot = world.state.snapshot();
    snapshot.cluster.as_mut().unwrap().feature_level = level;
    snapshot.nodes[0].description.as_mut().unwrap().feature_level = SERVICE_LOGINS_FORMAT;
    world.state = State::from_snapshot(snapshot).unwrap();
    world
}

#[test]
fn a_login_serves_only_its_service_and_is_removed_with_it() {
    let (mut world, image) = (world_at(SERVICE_LOGINS_FORMAT), "r.lan/app:1");
    world.apply([create(1, image), login(1, image, "ann"), create(2, image), login(2, image, "bob"), create(3, image)]).unwrap();
    assert_eq!([1, 2, 3].map(|service| user(&world, service, image)), [Some("ann"), Some("bob"), None]);
    assert_eq!(State::from_snapshot(world.state.snapshot()).unwrap().snapshot().logins, world.state.snapshot().logins);
    // A login that arrives after the removal is not kept either.
    world.apply([Op::RemoveService(id(1)), Op::RemoveService(id(2)), login(2, image, "bob")]).unwrap();
    assert_eq!(world.state.snapshot().logins, []);
}

#[test]
fn a_login_follows_updates_within_its_registry_and_a_rollback_finds_the_one_it_had() {
    let mut world = world_at(SERVICE_LOGINS_FORMAT);
    world.apply([create(1, "r.lan/ann/app:1"), login(1, "r.lan/ann/app:1", "ann")]).unwrap();
    change(&mut world, Some("r.lan/bob/app:2"));
    assert_eq!(user(&world, 1, "r.lan/bob/app:2"), Some("ann"));
    world.apply([login(1, "r.lan/bob/app:2", "bob")]).unwrap();
    change(&mut world, None);
    assert_eq!(["r.lan/ann/app:1", "r.lan/bob/app:2"].map(|image| user(&world, 1, image)), [Some("ann"), Some("bob")]);

    change(&mut world, Some("other.lan/ann/app:1"));
    assert_eq!(user(&world, 1, "other.lan/ann/app:1"), None);
    assert_eq!(world.state.snapshot().logins.len(), 1, "only the previous specification needs one");
    change(&mut world, Some("other.lan/ann/app:2"));
    assert_eq!(world.state.snapshot().logins, []);
}

#[test]
fn shared_logins_go_to_the_services_that_use_them_when_the_feature_level_rises() {
    let mut world = world_at(SERVICE_LOGINS_FORMAT - 1);
    let shared = |host: &str| Op::PutRegistryLogin(v1::RegistryLogin { host: host.into(), user: "ann".into(), ..Default::default() });
    world.apply([shared("r.lan"), shared("unused.lan"), create(1, "r.lan/old"), create(2, "busybox")]).unwrap();
    change(&mut world, Some("r.lan/new"));
    assert_eq!(user(&world, 1, "r.lan/new"), Some("ann"));
    assert!(world.state.snapshot().logins.iter().all(|login| login.service_id.is_empty()), "older managers have the same state");

    let cluster = v1::Cluster { feature_level: SERVICE_LOGINS_FORMAT, ..world.state.cluster().unwrap().clone() };
    world.apply([Op::PutCluster(cluster)]).unwrap();
    world.apply([create(3, "r.lan/new")]).unwrap();
    let users = [(1, "r.lan/old"), (1, "r.lan/new"), (2, "busybox"), (3, "r.lan/new")].map(|(service, image)| user(&world, service, image));
    assert_eq!(users, [Some("ann"), Some("ann"), None, None]);
    assert_eq!(world.state.snapshot().logins.len(), 2);
}
