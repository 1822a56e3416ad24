//! Stacks compared with a cluster.

use rcon_compose::{Cluster, Diagnostics, Plan, STACK_LABEL};
use rcon_proto::v1;

use crate::files::{Files, assert_has, compose, lines, web};

/// A cluster in which the files were deployed.
fn deployed(files: &Files) -> Cluster {
    let stack = files.stack();
    let network = |spec: v1::NetworkSpec| v1::Network { subnets: spec.subnets.clone(), spec: Some(spec), ..Default::default() };
    Cluster {
        networks: stack.networks.into_iter().map(|defined| network(defined.spec)).collect(),
        secrets: Vec::new(),
        services: stack.services.into_iter().map(|service| service.spec).collect(),
        encrypts_overlays: false,
    }
}

/// The plan with `--prune`, where the managers store specifications as they are.
fn plan(files: &Files, cluster: &Cluster) -> (Plan, Diagnostics) {
    let (mut stack, mut diagnostics) = (files.stack(), Diagnostics::default());
    let mut plan = Plan::new(&mut stack, cluster, true, &mut diagnostics);
    for service in &stack.services {
        let current = cluster.service(&service.spec.name);
        let view = |spec: &v1::ServiceSpec| v1::ServiceView {
            service: Some(v1::Service { spec: Some(spec.clone()), ..Default::default() }),
            ..Default::default()
        };
        let (spec, changed) = (Some(service.spec.clone()), current != Some(&service.spec));
        plan.add_service(
            service,
            v1::ValidatedService { spec, current: current.map(view), changed, ..Default::default() },
            &mut diagnostics,
        );
    }
    (plan, diagnostics)
}

#[test]
fn an_unchanged_stack_has_no_steps_even_after_a_forced_update() {
    let mut cluster = deployed(&web(""));
    cluster.services[0].task.as_mut().unwrap().force_update = 3;
    assert_eq!(plan(&web(""), &cluster).0.to_string(), "No changes.\n");
}

#[test]
fn a_plan_prints_its_objects_and_the_fields_that_differ() {
    let before = compose("services: {web: {image: a, environment: [A=1, B=2]}, db: {image: a}, old: {image: a}}");
    let after = compose(
        "services: {web: {image: a, environment: [A=1, B=3]}, db: {image: a, scale: 2}, new: {image: a, networks: [back]}}\nnetworks: {back: }",
    );
    let expected = r#"- service shop_old
+ network shop_back
~ service shop_db
    ~ Mode.Replicated.Replicas: 1 -> 2
~ service shop_web (replaces its tasks)
    - TaskTemplate.ContainerSpec.Env: "B=2"
    + TaskTemplate.ContainerSpec.Env: "B=3"
+ service shop_new
"#;
    assert_eq!(plan(&after, &deployed(&before)).0.to_string(), expected);
}

#[test]
fn services_are_stored_together_unless_one_depends_on_another_or_frees_a_port() {
    let before = compose("services: {b: {image: a, ports: ['80:80']}, c: {image: a}}");
    let after = compose("services: {a: {image: a, depends_on: [d]}, b: {image: a}, c: {image: a}, d: {image: a}, e: {image: a}}");
    let (plan, _) = plan(&after, &deployed(&before));
    let groups: Vec<String> = plan.service_groups().map(|group| group.iter().map(|step| &step.spec.name[5..]).collect()).collect();
    assert_eq!(groups, ["b", "c", "de", "a"]);
}

#[test]
fn objects_of_others_are_not_taken_over_and_external_ones_must_exist() {
    let mut cluster = deployed(&web(""));
    cluster.services[0].labels.remove(STACK_LABEL);
    cluster.networks[0].spec.as_mut().unwrap().labels.clear();
    cluster.secrets.push(v1::Secret { name: "shop_key".into(), ..Default::default() });
    let files = compose(
        "services: {web: {image: a, networks: [default, edge], configs: [site]}}\n\
         networks: {edge: {external: true}}\nsecrets: {key: {file: key}}\nconfigs: {site: {external: true}}",
    );
    assert_has(
        &lines(&plan(&files, &cluster).1.errors).concat(),
        &[
            "service `shop_web` exists, and is not part",
            "network `shop_default` exists, and is not part",
            "compose.yaml:2: networks.edge: the cluster has no overlay network `edge`",
            "compose.yaml:3: secrets.key: secret `shop_key` exists, and is not part",
            "compose.yaml:4: configs.site: the cluster has no config `site`",
        ],
    );
}

#[test]
fn what_cannot_be_changed_is_said_before_anything_is() {
    let with_network = |keys: &str| web("").overridden(&format!("networks: {{default: {{{keys}}}}}"));
    let cluster = deployed(&with_network("ipam: {config: [{subnet: 10.9.0.0/16}]}"));
    let found = plan(&with_network("internal: true"), &cluster).1;
    assert!(found.errors.is_empty());
    assert_has(&lines(&found.warnings).concat(), &["cannot be changed; it differs in internal"]);
    for (files, part) in [
        (with_network("name: other, ipam: {config: [{subnet: 10.9.1.0/24}]}"), "overlaps one of network `shop_default`"),
        (web("deploy: {mode: global}"), "rconctl service rm shop_web"),
    ] {
        assert_has(&lines(&plan(&files, &cluster).1.errors).concat(), &[part]);
    }
}

fn with_encryption(value: bool) -> Files {
    web("").overridden(&format!("networks: {{default: {{driver_opts: {{encrypted: {value}}}}}}}"))
}

#[test]
fn a_file_that_says_nothing_about_encryption_leaves_it_to_the_cluster() {
    let chooses = |files: Files| files.stack().networks[0].spec.chooses_encryption();
    assert_eq!([web(""), with_encryption(false), with_encryption(true)].map(chooses), [false, true, true]);
    let cluster = deployed(&with_encryption(true));
    let (steps, found) = plan(&web(""), &cluster);
    assert!(found.errors.is_empty() && found.warnings.is_empty());
    assert_eq!(steps.to_string(), "No changes.\n");
    assert_has(&lines(&plan(&with_encryption(false), &cluster).1.warnings).concat(), &["differs in encrypted"]);
}

#[test]
fn a_redeploy_encrypts_a_network_until_all_its_nodes_have_confirmed() {
    let steps = |cluster: &Cluster| {
        let (steps, found) = plan(&with_encryption(true), cluster);
        assert!(found.errors.is_empty() && found.warnings.is_empty());
        steps.to_string()
    };
    assert_eq!(steps(&deployed(&web(""))), "~ network shop_default (encrypts it)\n");
    let mut cluster = deployed(&with_encryption(true));
    assert_eq!(steps(&cluster), "No changes.\n");
    cluster.networks[0].pending_encryption = Some(v1::PendingEncryption::default());
    assert_eq!(steps(&cluster), "~ network shop_default (encrypts it)\n");
    assert_eq!(plan(&web(""), &cluster).0.to_string(), "~ network shop_default (encrypts it)\n");
}

#[test]
fn a_redeploy_encrypts_a_network_that_never_asked_to_be_plain() {
    let steps = |before: Files, after: Files| {
        let (steps, found) = plan(&after, &Cluster { encrypts_overlays: true, ..deployed(&before) });
        assert!(found.errors.is_empty() && found.warnings.is_empty());
        steps.to_string()
    };
    assert_eq!(steps(web(""), web("")), "~ network shop_default (encrypts it)\n");
    assert_eq!(steps(web(""), with_encryption(false)), "~ network shop_default (keeps it plain)\n");
    assert_eq!(steps(with_encryption(false), web("")), "No changes.\n");
    assert_eq!(steps(with_encryption(false), with_encryption(false)), "No changes.\n");
    let external = || web("").overridden("networks: {default: {name: shared, external: true}}");
    assert_eq!(steps(external(), external()), "No changes.\n");
    assert_eq!(plan(&web(""), &deployed(&web(""))).0.to_string(), "No changes.\n", "the cluster's default is off");
}

#[test]
fn a_port_is_given_up_before_it_is_taken() {
    let stack = |[a, b, c]: [u16; 3], rest: &str| {
        let service = |port| format!("image: a, ports: ['{port}:80']");
        compose(format!("services: {{a: {{{}}}, b: {{{}{rest}}}, c: {{{}}}}}", service(a), service(b), service(c)))
    };
    let steps = |after: &Files| {
        let (plan, _) = plan(after, &deployed(&stack([1, 2, 3], "")));
        assert!(plan.port_releases.iter().all(|spec| spec.endpoint.as_ref().unwrap().ports.is_empty()));
        let releases = plan.port_releases.iter().map(|spec| format!("-{}", &spec.name[5..]));
        let groups = plan.service_groups().map(|group| group.iter().map(|step| &step.spec.name[5..]).collect::<String>());
        releases.chain(groups).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(steps(&stack([2, 3, 4], "")), "c b a");
    assert_eq!(steps(&stack([2, 1, 3], "")), "-b ca b");
    assert_eq!(steps(&stack([2, 4, 3], ", depends_on: [a]")), "-b ca b");
}

#[test]
fn a_route_is_given_up_before_it_is_taken_and_so_is_port_80() {
    let stack = |keys: [&str; 2]| {
        let [a, b] = keys
            .map(|key| if key.contains('.') { format!("deploy: {{x-rcon: {{routes: ['{key}:80']}}}}") } else { format!("ports: [{key}]") });
        compose(format!("services: {{a: {{image: a, {a}}}, b: {{image: a, {b}}}}}"))
    };
    let steps = |before, after| {
        let (plan, _) = plan(&stack(after), &deployed(&stack(before)));
        let releases = plan.port_releases.iter().map(|spec| format!("-{}{}", &spec.name[5..], spec.routes.len()));
        let groups = plan.service_groups().map(|group| group.iter().map(|step| &step.spec.name[5..]).collect::<String>());
        releases.chain(groups).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(steps(["a.org", "b.org"], ["b.org", "c.org"]), "b a");
    assert_eq!(steps(["a.org", "b.org"], ["b.org", "a.org"]), "-b0 a b");
    assert_eq!(steps(["", "'80:80'"], ["a.org", "b.org"]), "b a");
    assert_eq!(steps(["", "b.org"], ["'443:443'", ""]), "b a");
}

#[test]
fn ports_on_the_hosts_network_are_kept() {
    let (plan, _) = plan(&web("network_mode: host, ports: [{target: 9100, published: 9100, mode: host}]"), &Cluster::default());
    assert_eq!(plan.services[0].spec.endpoint.as_ref().unwrap().ports.len(), 1);
}

#[test]
fn a_job_is_said_to_run_again_only_if_its_tasks_change() {
    let before = deployed(&web("deploy: {mode: replicated-job}"));
    for (keys, runs) in [("deploy: {mode: replicated-job, labels: [a=b]}", false), ("user: b, deploy: {mode: replicated-job}", true)] {
        assert_eq!(plan(&web(keys), &before).0.to_string().contains("(runs again)"), runs, "{keys}");
    }
}

#[test]
fn a_refusal_is_placed_by_its_field() {
    let stack = web("ports: ['80:80']").stack();
    for (refused_field, key) in [
        (Some(i32::from(v1::ServiceField::Ports)), "services.web.ports: "),
        (Some(i32::from(v1::ServiceField::Unspecified)), "services.web: "),
        (Some(i32::MAX), "services.web: "),
    ] {
        let failure = Some(v1::FailureDetail { message: "--image: refused".to_owned(), ..Default::default() });
        let validated = v1::ValidatedService { failure, refused_field, ..Default::default() };
        let mut diagnostics = Diagnostics::default();
        Plan::default().add_service(&stack.services[0], validated, &mut diagnostics);
        assert_has(&lines(&diagnostics.errors).concat(), &[key]);
    }
}
