//! What a deploy mounts in place of a relative bind.

use rcon_proto::{convert::id_bytes, seeds, v1::mount::Source};

use super::*;

/// Mounts as `PATH:TARGET[:ro]`, each with what the client has there: nothing, or files with a digest of that digit.
/// A path with a dot is a file.
fn service_with(name: &str, project: &str, mounts: &[(&str, &str)]) -> v1::DesiredService {
    let (mut spec, mut relative_binds) = (spec(name, "app"), Vec::new());
    for (mount, digit) in mounts {
        let parts: Vec<&str> = mount.split(':').collect();
        let (path, target, digest) = (parts[0].to_owned(), parts[1].to_owned(), digit.repeat(64));
        let bind = v1::BindMount { source: format!("{project}/{path}"), make_missing: true, ..Default::default() };
        container(&mut spec).mounts.push(v1::Mount {
            target: target.clone(),
            read_only: parts.len() > 2,
            source: Some(Source::Bind(bind)),
        });
        let has_files = !digest.is_empty();
        let image = if has_files { seeds::image(&format!("sha256:{digest}")) } else { String::new() };
        relative_binds.push(v1::RelativeBind { target, is_file: path.contains('.'), path, digest, image, has_files });
    }
    v1::DesiredService { spec: Some(spec), relative_binds, ..Default::default() }
}

fn from_laptop(mounts: &[(&str, &str)]) -> v1::DeployRequest {
    v1::DeployRequest { services: vec![service_with("web", "/home/ann", mounts)], ..request([]) }
}

fn on_node(project: &str, mounts: &[(&str, &str)]) -> v1::DeployRequest {
    v1::DeployRequest { services: vec![service_with("web", project, mounts)], is_on_node: true, ..request([]) }
}

/// Each mount as `TARGET=SOURCE[/SUBPATH][+DIGIT]`, with the digit of its seed.
fn mounts(fixture: &Fixture, name: &str) -> Vec<String> {
    let task = service(fixture, name).spec.unwrap().task.unwrap();
    let shown = |mount: &v1::Mount| {
        let source = match mount.source.as_ref().unwrap() {
            Source::Volume(volume) => format!("{}/{}", volume.name, volume.subpath).trim_matches('/').to_owned(),
            Source::Bind(bind) => bind.source.clone(),
            Source::Tmpfs(_) => unreachable!(),
        };
        let seed = task.seed(&mount.target).map(|seed| format!("+{}", &seed.digest[..1])).unwrap_or_default();
        format!("{}={source}{seed}", mount.target)
    };
    task.container.as_ref().unwrap().mounts.iter().map(shown).collect()
}

fn report(fixture: &mut Fixture, name: &str, equals_seed: bool) {
    let node = fixture.state.nodes().next().unwrap().0;
    let version = fixture.state.volume_inventory(node).map_or(0, |inventory| inventory.version);
    let volume = v1::NodeVolume { name: name.to_owned(), content: v1::VolumeContent::Data.into(), equals_seed, ..Default::default() };
    let update = v1::UpdateVolumeInventory { node_id: id_bytes(node), version, is_last: true, changed: vec![volume], ..Default::default() };
    fixture.apply(vec![Op::UpdateVolumeInventory(update)]);
}

#[track_caller]
fn assert_refused(fixture: &Fixture, request: v1::DeployRequest, words: &str) {
    let refusals = refusals(&planned(fixture, request));
    assert!(refusals.len() == 1 && refusals[0].contains(words), "{refusals:?}");
}

#[test]
fn files_travel_with_each_task_and_a_written_directory_is_one_volume_for_all_its_users() {
    let web = service_with("web", "/p", &[("a.conf:/a", "1"), ("www:/www:ro", "2"), ("none:/none:ro", "")]);
    let app = service_with("app", "/p", &[("www/up:/up", "3"), ("www/up/x.y:/x:ro", "4"), ("db:/db", "")]);
    let fixture = served(v1::DeployRequest { services: vec![web, app], ..request([]) });
    assert_eq!(mounts(&fixture, "web"), ["/a=file+1", "/www=+2", "/none=", "/www/up=shop_dir.www.up-33333333+3"]);
    assert_eq!(mounts(&fixture, "app"), ["/up=shop_dir.www.up-33333333+3", "/x=shop_dir.www.up-33333333/x.y+3", "/db=shop_dir.db"]);
}

#[test]
fn a_dry_run_asks_for_the_files_without_which_a_deploy_is_refused() {
    let (fixture, mut asked) = (Fixture::new(), from_laptop(&[("www:/www:ro", "2")]));
    asked.services[0].relative_binds[0].image.clear();
    assert_refused(&fixture, asked.clone(), "does not have the files of `./www`");
    asked.options.as_mut().unwrap().dry_run = true;
    assert_eq!(planned(&fixture, asked).objects[0].needed_files, ["www"]);
}

#[test]
fn new_files_replace_only_a_volume_that_no_task_has_changed() {
    let mut fixture = served(from_laptop(&[("data:/data", "1")]));
    report(&mut fixture, "shop_dir.data-11111111", true);
    serve(&mut fixture, from_laptop(&[("data:/data", "2")]));
    report(&mut fixture, "shop_dir.data-22222222", false);
    assert_refused(&fixture, from_laptop(&[("data:/data", "3")]), "tasks have changed that");
    assert_refused(&fixture, from_laptop(&[("other:/data", "")]), "has its data for `/data` in `shop_dir.data-22222222`");
    for keeping in [from_laptop(&[("data:/data", "")]), on_node("/srv", &[("data:/data", "3")])] {
        assert!(planned(&fixture, keeping).is_unchanged());
    }

    let back = rollback::plan(&fixture.state, &options(), 0, 1).unwrap();
    commit(&mut fixture, "shop", &back.change);
    assert_eq!(mounts(&fixture, "web"), ["/data=shop_dir.data-22222222+2"]);

    deploy(&mut fixture, request([spec("other", "app")]));
    assert_refused(&fixture, from_laptop(&[("data:/data", "1")]), "tasks have changed that");
}

#[test]
fn a_bind_of_a_node_stays_when_the_next_deploy_comes_from_elsewhere() {
    let mut fixture = served(on_node("/srv/1", &[("data:/data", "1"), ("a.db:/a", "1")]));
    let node = fixture.state.nodes().next().unwrap().0;
    assert_eq!(service(&fixture, "web").spec.unwrap().origin_node_id, id_bytes(node));
    report(&mut fixture, "/srv/1/data", false);
    for keeping in [from_laptop(&[("data:/data", "2"), ("a.db:/a", "")]), on_node("/srv/2", &[("data:/data", ""), ("a.db:/a", "")])] {
        assert!(planned(&fixture, keeping).is_unchanged());
    }
    assert_refused(&fixture, from_laptop(&[("data:/data", ""), ("a.db:/a", "2")]), "may have written to its node's file");
    assert_refused(&fixture, on_node("/srv/1", &[("db:/data", "")]), "has its data for `/data` in `/srv/1/data`");

    deploy(&mut fixture, v1::DeployRequest { services: vec![service_with("renamed", "/p", &[("data:/var/db", "")])], ..request([]) });
    assert_eq!(mounts(&fixture, "renamed"), ["/var/db=/srv/1/data"]);
}

#[test]
fn a_file_that_no_task_has_changed_is_rolled_back() {
    let mut fixture = served(from_laptop(&[("a.conf:/a", "1")]));
    deploy(&mut fixture, from_laptop(&[("a.conf:/a", "2")]));
    start(&mut fixture, "web");
    assert_eq!(fail(&mut fixture), "");
    assert_eq!(mounts(&fixture, "web"), ["/a=file+1"]);
}

fn of(services: Vec<v1::DesiredService>) -> v1::DeployRequest {
    v1::DeployRequest { services, prune: false, ..request([]) }
}

/// Whether each bind of `web` creates its directory.
fn creates(fixture: &Fixture) -> Vec<bool> {
    service(fixture, "web").spec.unwrap().task.unwrap().binds().map(|(_, bind)| bind.make_missing).collect()
}

#[test]
fn a_service_may_empty_its_directory() {
    let task = service(&served(from_laptop(&[("spool:/spool", "1")])), "web").spec.unwrap().task.unwrap();
    assert!(task.named_volumes().next().unwrap().1.has_flag(rcon_proto::volumes::MAY_BE_EMPTY_LABEL));
}

#[test]
fn the_nodes_of_a_global_service_create_no_directory_in_place_of_files() {
    let global = |data: &str| {
        let mut request = on_node("/srv", &[("conf:/conf:ro", "1"), ("a.yml:/a", "1"), ("data:/data", data)]);
        let spec = request.services[0].spec.as_mut().unwrap();
        (spec.mode, spec.replicas) = (v1::ServiceMode::Global.into(), None);
        request
    };
    let fixture = served(global(""));
    assert_eq!(creates(&fixture), [false, false, true]);
    assert!(planned(&fixture, global("1")).is_unchanged());
}

#[test]
fn a_reader_keeps_the_volume_of_a_writer_that_is_left_out() {
    let reader = || service_with("backup", "/p", &[("www/up:/up:ro", "1"), ("www/up/a.b:/a:ro", "2"), ("www:/www:ro", "3")]);
    let mut fixture = served(of(vec![service_with("web", "/p", &[("www/up:/up", "1")]), reader()]));
    let before = mounts(&fixture, "backup");
    deploy(&mut fixture, of(vec![reader()]));
    assert_eq!(mounts(&fixture, "backup"), before);
}

#[test]
fn a_bind_is_added_inside_a_kept_volume_only_without_files() {
    let mut fixture = served(from_laptop(&[("data:/data", "")]));
    assert_refused(&fixture, on_node("/srv", &[("data:/data", "1"), ("data/a.b:/a", "1")]), "its files cannot be added");
    deploy(&mut fixture, from_laptop(&[("data:/data", ""), ("data/new:/new", "")]));
    assert_eq!(mounts(&fixture, "web"), ["/data=shop_dir.data", "/new=shop_dir.data/new"]);
}

#[test]
fn a_step_cannot_write_to_a_file_of_which_its_service_gets_a_copy() {
    let mut services = vec![service_with("step", "/p", &[("a.yml:/a", "1")]), service_with("web", "/p", &[("a.yml:/a:ro", "1")])];
    assert_eq!(refusals(&planned(&Fixture::new(), of(services.clone()))), [""; 0]);
    services[0].spec.as_mut().unwrap().labels.insert(rcon_proto::services::PRE_START_LABEL.to_owned(), "web".to_owned());
    assert_refused(&Fixture::new(), of(services), "`web` would not see what `step` writes");
}

#[test]
fn the_creation_of_directories_and_the_origin_alone_replace_no_task_that_has_started() {
    let asked = || on_node("/srv", &[("data:/data", "")]);
    for has_started in [false, true] {
        let mut stored = asked().services.remove(0).spec.unwrap();
        if let Some(Source::Bind(bind)) = &mut container(&mut stored).mounts[0].source {
            bind.make_missing = false;
        }
        let mut fixture = served(request([stored]));
        let task = has_started.then(|| start(&mut fixture, "web"));
        deploy(&mut fixture, asked());
        assert_eq!(creates(&fixture), [!has_started]);
        assert!(task.is_none_or(|task| fixture.state.task(task).unwrap().template_id == service(&fixture, "web").template_id));
        assert!(planned(&fixture, asked()).is_unchanged());
    }
}

#[test]
fn a_sidecar_inherits_the_copy_of_a_file_from_its_primary() {
    let mut services = ["backup", "web"].map(|name| service_with(name, "/p", &[("a.yml:/a", "1")]));
    container(services[0].spec.as_mut().unwrap()).volumes_from = vec!["service:web".to_owned()];
    let fixture = served(v1::DeployRequest { services: services.into(), ..request([]) });
    assert_eq!((mounts(&fixture, "backup"), mounts(&fixture, "web")), (vec![], vec!["/a=file+1".to_owned()]));
}
