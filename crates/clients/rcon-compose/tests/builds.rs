//! The key `build`.

use std::{collections::BTreeMap, path::Path};

use rcon_compose::{Building, Diagnostics, Dockerfile, Stack};
use rcon_proto::v1::{self, BuildPolicy};

use crate::files::{Files, assert_has, compose, lines, web};

fn convert(files: &Files, name: &str, building: Building) -> (Stack, Diagnostics) {
    let mut diagnostics = Diagnostics::default();
    (files.project().convert_with(files, name, building, &mut diagnostics), diagnostics)
}

fn pairs<V: From<&'static str>>(pairs: &[(&str, &'static str)]) -> BTreeMap<String, V> {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), V::from(*value))).collect()
}

#[test]
fn a_service_without_an_image_is_always_built_and_one_with_an_image_if_that_is_missing() {
    let files = compose(
        "services:
  api: {build: ./api, depends_on: [Base]}
  Base: {build: {}}
  web: {build: ../web, image: 'registry.lan/web:1'}
  db: {image: postgres}
",
    );
    let built = |stack: &Stack| -> Vec<String> {
        let always = stack.builds().into_iter().filter(|build| build.policy == BuildPolicy::Always);
        always.map(|build| format!("{} {}", build.image, build.context.display())).collect()
    };
    let (stack, found) = convert(&files, "Shop", Building::ByPolicy);
    assert_eq!(built(&stack), ["shop_base /app", "shop_api /app/api"]);
    assert_eq!(
        stack.services.iter().map(|service| service.image()).collect::<Vec<_>>(),
        ["shop_base", "shop_api", "postgres", "registry.lan/web:1"]
    );
    assert_eq!(stack.builds()[1].policy, BuildPolicy::IfMissing);
    assert!(found.errors.is_empty() && found.warnings.is_empty(), "{found:#?}");

    let (stack, found) = convert(&files, "Shop", Building::All);
    assert_eq!(built(&stack), ["shop_base /app", "registry.lan/web:1 /web", "shop_api /app/api"]);
    assert!(found.errors.is_empty() && found.warnings.is_empty(), "{found:#?}");
}

#[test]
fn the_pull_policy_decides_for_all_services_with_the_image() {
    for (keys, expected) in [
        ("", BuildPolicy::IfMissing),
        ("pull_policy: missing", BuildPolicy::IfMissing),
        ("pull_policy: build", BuildPolicy::Always),
        ("pull_policy: never", BuildPolicy::Always),
        ("pull_policy: always", BuildPolicy::Never),
        ("pull_policy: every_12h", BuildPolicy::Never),
    ] {
        let files = web(&format!("build: ., {keys}")).overridden("services: {worker: {image: 'docker.io/library/nginx:latest'}}");
        let policies = |building| -> Vec<BuildPolicy> {
            let (stack, mut found) = convert(&files, "shop", building);
            let request = stack.request(&files, v1::ImageResolution::Always, &mut found);
            assert!(found.errors.is_empty() && found.warnings.is_empty(), "{found:#?}");
            request.services.iter().map(|service| service.image.as_ref().unwrap().build()).collect()
        };
        assert_eq!(policies(Building::ByPolicy), [expected; 2], "{keys}");
        assert_eq!(policies(Building::All), [BuildPolicy::Always; 2], "{keys}");
    }
    assert_has(&web("build: ., pull_policy: often").error(), &["services.web.pull_policy", "if_not_present"]);
}

#[test]
fn a_build_that_may_not_run_is_refused_when_it_is_needed() {
    let files = web("build: {secrets: [token]}").overridden("secrets: {token: {environment: TOKEN}}");
    let (stack, mut found) = (files.stack(), Diagnostics::default());
    assert!(stack.secrets.is_empty());
    stack.builds()[0].head(&files, 10, &mut found);
    assert_has(&lines(&found.errors).concat(), &["TOKEN is not set"]);
}

#[test]
fn the_settings_of_a_build_reach_its_request_and_its_secrets_are_not_stored() {
    let files = compose(
        "services:
  web:
    platform: arm64
    secrets: [shared]
    build:
      context: web
      dockerfile: docker/Dockerfile.prod
      target: final
      args: [A=1, FROM_SHELL, FROM_FILE, UNSET]
      labels: {team: shop}
      tags: ['web:2']
      network: host
      extra_hosts: {db: 10.0.0.5}
      no_cache: yes
      pull: true
      shm_size: 1m
      ulimits: {nofile: {soft: 10, hard: 20}}
      secrets: [shared, {source: token, target: npm}]
  tool: {profiles: [debug], image: tool, secrets: [token]}
secrets:
  token: {environment: TOKEN}
  shared: {file: shared.txt}
",
    );
    let files = files.variable("FROM_SHELL", "2").variable("TOKEN", "t").file(".env", "FROM_FILE=3").file("shared.txt", "s");
    let (stack, mut found) = convert(&files, "shop", Building::ByPolicy);
    let build = stack.builds()[0];
    let expected = v1::BuildHead {
        tags: vec!["shop_web".into(), "web:2".into()],
        target: "final".into(),
        build_args: pairs(&[("A", "1"), ("FROM_SHELL", "2"), ("FROM_FILE", "3")]),
        labels: pairs(&[("team", "shop")]),
        secrets: pairs(&[("npm", "t"), ("shared", "s")]),
        network: "host".into(),
        extra_hosts: vec!["db:10.0.0.5".into()],
        no_cache: true,
        pull: true,
        platform: "linux/arm64".into(),
        ulimits: vec![v1::Ulimit { name: "nofile".into(), soft: 10, hard: 20 }],
        shm_size_bytes: Some(1 << 20),
        ..Default::default()
    };
    assert_eq!(build.head(&files, 10, &mut found), expected);
    assert_eq!(build.dockerfile, Dockerfile::File("/app/web/docker/Dockerfile.prod".into()));
    assert_eq!(stack.secrets.iter().map(|secret| &secret.name).collect::<Vec<_>>(), ["shop_shared"]);
    assert!(found.errors.is_empty() && found.warnings.is_empty(), "{found:#?}");

    build.head(&files, 0, &mut found);
    assert_has(&lines(&found.errors).concat(), &["secrets.shared", "larger than the limit"]);
}

#[test]
fn the_context_of_an_included_file_is_relative_to_that_file() {
    let other = "services: {api: {build: src}, job: {build: {dockerfile_inline: FROM scratch}}}";
    let stack = compose("include: [parts/api.yaml]").file("parts/api.yaml", other).stack();
    let [api, job] = stack.builds()[..] else { panic!("two builds were expected") };
    assert_eq!((api.context.as_path(), &api.dockerfile), (Path::new("/app/parts/src"), &Dockerfile::Default));
    assert_eq!((job.context.as_path(), &job.dockerfile), (Path::new("/app/parts"), &Dockerfile::Text(b"FROM scratch".to_vec())));
}

#[test]
fn a_git_address_is_a_context_in_which_the_dockerfile_is() {
    let other = "services: {api: {build: {context: 'https://example.org/api.git#main:src', dockerfile: docker/Dockerfile}}}";
    let stack = compose("include: [parts/api.yaml]").file("parts/api.yaml", other).stack();
    let build = stack.builds()[0];
    assert_eq!(build.remote_context.as_deref(), Some("https://example.org/api.git#main:src"));
    assert_eq!(build.dockerfile, Dockerfile::File("docker/Dockerfile".into()));
}

#[test]
fn additional_contexts_and_ssh_are_lists_or_mappings_and_a_service_context_is_built_first() {
    for keys in [
        "ssh: [default, git=keys/git], additional_contexts: [lib=../lib, 'os=docker-image://alpine', 'base=service:z']",
        "ssh: {default: null, git: keys/git}, additional_contexts: {lib: ../lib, os: 'docker-image://alpine', base: 'service:z'}",
    ] {
        let files = compose(format!("services: {{a: {{build: {{context: a, {keys}}}}}, b: {{build: b}}, z: {{build: z}}}}"));
        let (stack, mut found) = convert(&files, "shop", Building::ByPolicy);
        assert_eq!(stack.builds().iter().map(|build| &build.image).collect::<Vec<_>>(), ["shop_z", "shop_a", "shop_b"]);
        let build = stack.builds()[1];
        assert_eq!(build.directories, pairs(&[("lib", "/lib")]));
        assert_eq!(build.ssh, BTreeMap::from([("default".into(), None), ("git".into(), Some("/app/keys/git".into()))]));
        assert_eq!(
            build.head(&files, 0, &mut found).contexts,
            pairs(&[("base", "docker-image://shop_z"), ("os", "docker-image://alpine")])
        );
        assert!(found.errors.is_empty() && found.warnings.is_empty(), "{found:#?}");
    }
}

#[test]
fn what_cannot_be_built_is_refused_only_if_the_service_is_built() {
    for (build, part) in [
        ("{ssh: {default: [a]}}", "a name with one value"),
        ("{additional_contexts: [lib]}", "has no source"),
        ("{additional_contexts: {lib: 'service:db'}}", "no service `db`"),
        ("{additional_contexts: {lib: 'service:web'}}", "form a cycle"),
        ("{dockerfile: a, dockerfile_inline: b}", "remove one of them"),
        ("{no_cache: perhaps}", "true or false"),
        ("{ulimits: {nofile: many}}", "whole number"),
        ("{secrets: [missing]}", "`missing` is not defined"),
        ("{secrets: [stored]}", "a secret of the cluster"),
    ] {
        let files = compose(format!("services: {{web: {{image: web, build: {build}}}}}\nsecrets: {{stored: {{external: true}}}}"));
        assert_eq!(lines(&convert(&files, "shop", Building::ByPolicy).1.errors), [""; 0]);
        assert_has(&lines(&convert(&files, "shop", Building::All).1.errors).concat(), &["compose.yaml:1", part]);
    }
    let pinned = compose("services: {web: {image: 'web@sha256:ab', build: .}}");
    assert_has(&lines(&convert(&pinned, "shop", Building::All).1.errors).concat(), &["services.web.image", "digest"]);
}
