//! The networks, secrets and configs of a stack, and its removal.

use rcon_proto::{
    convert,
    v1::{self, op::Op},
};
use rcon_types::{failure::Reason, network_options::VXLAN_ID};

use super::{container, deploy, options, planned, refusals, request, secret, served, service, spec, steps, with_secrets};
use crate::{fixture::Fixture, services::spec::normalise, stacks::remove};

fn network(name: &str, edit: impl FnOnce(&mut v1::NetworkSpec)) -> v1::DesiredNetwork {
    let mut spec = v1::NetworkSpec { name: name.to_owned(), ..Default::default() };
    edit(&mut spec);
    v1::DesiredNetwork { spec: Some(spec), is_external: false }
}

/// The service `web` on the network `back`.
fn on_network(edit: impl FnOnce(&mut v1::NetworkSpec)) -> v1::DeployRequest {
    let mut web = spec("web", "1");
    container(&mut web).networks = vec![v1::NetworkAttachment { network: "back".to_owned(), ..Default::default() }];
    v1::DeployRequest { networks: vec![network("back", edit)], ..request([web]) }
}

fn subnet(text: &str) -> Vec<v1::Subnet> {
    vec![v1::Subnet { prefix: Some(convert::prefix_to_wire(text.parse().unwrap())), ..Default::default() }]
}

#[test]
fn in_a_dry_run_planned_networks_and_secrets_count_as_present_and_keep_their_names() {
    let mut request = v1::DeployRequest { options: Some(v1::ReleaseOptions { dry_run: true, ..options() }), ..on_network(|_| ()) };
    request.services[0].spec = request.services[0].spec.take().map(|web| with_secrets(web, &["key"]));
    assert_eq!(refusals(&planned(&Fixture::new(), request.clone())), ["--secret: there is no secret `key`"]);
    request.secrets.push(secret("key", Some("1")));
    let mut plan = planned(&Fixture::new(), request);
    assert_eq!(steps(&plan), ["Create back", "Create key", "Create web"]);
    let task = plan.objects.remove(2).spec.unwrap().task.unwrap();
    let normal = v1::SecretReference { name: "key".into(), target: "key".into(), data_version: 1, mode: Some(0o444), ..Default::default() };
    assert_eq!((task.container.unwrap().networks[0].network.as_str(), task.secrets), ("back", vec![normal]));
}

#[test]
fn objects_of_others_are_not_taken_over_and_external_ones_must_exist() {
    let mut fixture = Fixture::new();
    fixture.add_network("back", true);
    fixture.add_secret("key", "1");
    let mut request = v1::DeployRequest { secrets: vec![secret("key", Some("2")), secret("site", None)], ..on_network(|_| ()) };
    request.networks.push(v1::DesiredNetwork { is_external: true, ..network("edge", |_| ()) });
    let page = v1::PutSecretRequest { name: "page".to_owned(), kind: v1::SecretKind::Config.into(), ..Default::default() };
    request.secrets.push(v1::DesiredSecret { secret: Some(page) });
    request.services[0].spec = request.services[0].spec.take().map(|web| with_secrets(web, &["site"]));
    let expected = [
        "network `back` exists, and is not part of this stack",
        "the cluster has no overlay network `edge`",
        "secret `key` exists, and is not part of this stack",
        "the cluster has no secret `site`",
        "the cluster has no config `page`",
    ];
    assert_eq!(refusals(&planned(&fixture, request)), expected);
}

#[test]
fn a_difference_of_an_existing_network_is_applied_or_refused() {
    type Edit = fn(&mut v1::NetworkSpec);
    let mut fixture = served(on_network(|spec| spec.subnets = subnet("10.9.0.0/16")));
    let cases: [(&str, Edit); 8] = [
        ("its VXLAN id", |spec| spec.options.extend([(VXLAN_ID.to_owned(), "70000".to_owned())])),
        ("internal", |spec| spec.internal = true),
        ("encrypted", |spec| spec.set_encrypted(false)),
        ("policy", |spec| spec.options.extend([("policy".to_owned(), "deny".to_owned())])),
        ("enable_ipv6", |spec| spec.ipv6 = true),
        ("its MTU", |spec| spec.mtu = 1300),
        ("ipam", |spec| spec.subnets = subnet("10.8.0.0/16")),
        ("ipam", |spec| spec.subnets = vec![v1::Subnet { gateway: vec![10, 9, 0, 9].into(), ..subnet("10.9.0.0/16").remove(0) }]),
    ];
    for (key, edit) in cases {
        assert_eq!(
            refusals(&planned(&fixture, on_network(edit))),
            [format!("network `back` exists and cannot be changed; it differs in {key}")]
        );
    }
    let networks = vec![network("other", |spec| spec.subnets = subnet("10.9.1.0/24"))];
    assert!(refusals(&planned(&fixture, v1::DeployRequest { networks, ..request([]) })).concat().contains("of network `back`"));
    let networks = vec![network("other", |spec| spec.options.extend([(VXLAN_ID.to_owned(), "0".to_owned())]))];
    assert_eq!(refusals(&planned(&fixture, v1::DeployRequest { networks, ..request([]) })), ["the VXLAN id `0` is not available"]);
    let changed = on_network(|spec| (spec.attachable, spec.labels) = (true, [("a".to_owned(), "b".to_owned())].into()));
    assert_eq!(steps(&planned(&fixture, changed.clone())), ["Update back"]);
    deploy(&mut fixture, changed.clone());
    assert!(planned(&fixture, changed).is_unchanged());
}

#[test]
fn subnets_that_are_asked_for_come_first_and_must_be_free() {
    let fixture = Fixture::new();
    let pools = fixture.state.cluster().unwrap().default_address_pools.iter();
    let subnets: Vec<_> = pools.map(|pool| v1::Subnet { prefix: Some(pool.clone()), ..Default::default() }).collect();
    let networks =
        vec![network("any", |_| ()), network("all", |spec| spec.subnets = subnets.clone()), network("same", |spec| spec.subnets = subnets)];
    let plan = planned(&fixture, v1::DeployRequest { networks, ..request([]) });
    let reasons: Vec<_> = plan.refusals.iter().map(|refused| Reason::named(&refused.failure.as_ref().unwrap().reason)).collect();
    assert_eq!(reasons, [Some(Reason::SubnetOverlap), Some(Reason::PoolsExhausted)]);
}

#[test]
fn a_deploy_encrypts_a_network_that_never_asked_to_be_plain_until_its_nodes_have_confirmed() {
    let with = |choice: Option<bool>| on_network(|spec| choice.into_iter().for_each(|encrypted| spec.set_encrypted(encrypted)));
    let set_default = |fixture: &mut Fixture, encrypt_overlays| {
        fixture.apply(vec![Op::PutCluster(v1::Cluster { encrypt_overlays, ..fixture.state.cluster().unwrap().clone() })]);
    };
    for (by_default, before, after, expected) in [
        (true, None, None, "Encrypt back"),
        (true, None, Some(false), "KeepPlain back"),
        (true, Some(false), None, ""),
        (true, Some(false), Some(false), ""),
        (true, Some(true), None, ""),
        (true, Some(true), Some(true), ""),
        (false, Some(true), None, ""),
        (false, None, None, ""),
        (false, None, Some(true), "Encrypt back"),
    ] {
        let mut fixture = Fixture::new();
        set_default(&mut fixture, false);
        deploy(&mut fixture, with(before));
        set_default(&mut fixture, by_default);
        let plan = planned(&fixture, with(after));
        assert_eq!((steps(&plan).concat().as_str(), plan.refusals.len()), (expected, 0), "{by_default} {before:?} {after:?}");
    }
    let mut fixture = served(with(Some(false)));
    let (id, node) = (fixture.state.network_by_name("back").unwrap(), fixture.state.nodes().next().unwrap().0);
    fixture.add_endpoint(node, id, "c");
    fixture.apply(vec![Op::EncryptNetwork(v1::EncryptNetwork { network_id: convert::id_bytes(id), ..Default::default() })]);
    assert_eq!([None, Some(true)].map(|choice| steps(&planned(&fixture, with(choice))).concat()), ["Encrypt back"; 2]);
}

#[test]
fn a_deploy_does_not_encrypt_an_external_network() {
    let mut fixture = Fixture::new();
    let cluster = fixture.state.cluster().unwrap().clone();
    fixture.apply(vec![Op::PutCluster(v1::Cluster { encrypt_overlays: false, ..cluster })]);
    let mut files = on_network(|_| ());
    deploy(&mut fixture, files.clone());
    fixture.apply(vec![Op::PutCluster(v1::Cluster { encrypt_overlays: true, ..fixture.state.cluster().unwrap().clone() })]);
    files.networks[0].is_external = true;
    let plan = planned(&fixture, files);
    assert!(steps(&plan).is_empty() && plan.refusals.is_empty());
}

fn with_data(data: &'static str) -> v1::DeployRequest {
    v1::DeployRequest {
        secrets: vec![secret("a", Some(data)), secret("b", Some(data))],
        ..request([with_secrets(spec("web", "1"), &["a"])])
    }
}

#[test]
fn new_versions_of_secrets_also_reach_a_service_outside_the_stack() {
    let mut fixture = served(with_data("1"));
    fixture.create_service(normalise(&fixture.state, with_secrets(spec("other", "1"), &["a", "b"])).unwrap());
    assert_eq!(steps(&planned(&fixture, with_data("2"))), ["Update a", "Update other", "Update b", "Update other", "Update web"]);
    deploy(&mut fixture, with_data("2"));
    let versions = |name| service(&fixture, name).spec.unwrap().secrets().iter().map(|used| used.data_version).collect::<Vec<_>>();
    assert_eq!((versions("web"), versions("other")), (vec![2], vec![2, 2]));
}

#[test]
fn the_password_file_of_a_route_is_checked_before_it_is_stored() {
    let route = v1::Route { host: "a.org".to_owned(), port: 80, auth: "users".to_owned(), ..Default::default() };
    let web = v1::ServiceSpec { routes: vec![route], ..spec("web", "1") };
    let plan = planned(&Fixture::new(), v1::DeployRequest { secrets: vec![secret("users", Some("no hash"))], ..request([web]) });
    assert_eq!(plan.refusals.iter().map(v1::PlannedObject::kind).collect::<Vec<_>>(), [v1::ObjectKind::Secret]);
}

#[test]
fn stacks_that_use_each_others_secrets_are_removed_together_and_a_secret_in_use_stays() {
    let mut fixture = served(with_data("1"));
    let options = Some(v1::ReleaseOptions { stack: "tools".to_owned(), ..options() });
    deploy(&mut fixture, v1::DeployRequest { options, ..request([with_secrets(spec("tool", "1"), &["a"])]) });
    fixture.create_service(normalise(&fixture.state, with_secrets(spec("other", "1"), &["b"])).unwrap());
    let stacks = ["shop", "tools", "absent"].map(str::to_owned).into();
    let removal = remove::plan(&fixture.state, &v1::RemoveStacksRequest { stacks, ..Default::default() }).unwrap();
    let outcomes: Vec<_> = removal.objects.iter().map(|planned| (planned.name.as_str(), planned.failure.is_none())).collect();
    assert_eq!(outcomes, [("web", true), ("tool", true), ("a", true), ("b", false)]);
    assert_eq!(removal.missing, ["absent"]);
    fixture.apply(removal.change.ops);
    assert_eq!((fixture.state.stacks().count(), fixture.state.services().count(), fixture.state.secrets().count()), (0, 1, 1));
}
