//! What changes the cache key of a step, and what does not.

use rcon_proto::v1;

use super::*;
use crate::graph::CacheKey;

fn key(instructions: &str, head: &BuildHead) -> CacheKey {
    let step = last_step(&plan_with(&format!("FROM base\n{instructions}"), head));
    step.cache_key(Some("parent"), &vec!["digest".to_owned(); step.inputs.len()]).unwrap()
}

fn assert_distinct<T: std::fmt::Debug>(cases: impl IntoIterator<Item = T>, key: impl Fn(&T) -> CacheKey) {
    let mut seen = BTreeMap::new();
    for case in cases {
        let key = key(&case);
        assert!(!seen.contains_key(&key), "{case:?} has the key of {:?}", seen[&key]);
        seen.insert(key, case);
    }
}

fn secret(id: &str, value: &str) -> BuildHead {
    BuildHead { secrets: [(id.to_owned(), value.as_bytes().to_vec().into())].into(), ..BuildHead::default() }
}

#[test]
fn every_part_of_an_instruction_changes_the_key() {
    let instructions = "RUN a|RUN b|RUN [\"a\", \"b\"]|RUN [\"a b\"]|ENV A=1\nRUN a|ARG A=2\nRUN a|USER u\nRUN a|WORKDIR /w\nRUN a|\
        SHELL [\"bash\"]\nRUN a|RUN --network=none a|RUN <<E\na\nE|RUN <<E\nb\nE|RUN <<E\n#!/a\nE|RUN <<E\n#!/b\nE|\
        WORKDIR /a|WORKDIR /b|USER u\nWORKDIR /a|COPY a b|COPY a b/|COPY c b|COPY a c b|COPY c a b|ADD a b|WORKDIR /w\nCOPY a b|\
        COPY --chown=1 a b|COPY --chmod=1 a b|COPY --chmod=u+x a b|COPY --chmod=u+X a b|COPY --parents a b|COPY --exclude=x a b|\
        COPY <<E b\n$A\nE|ARG A=1\nCOPY <<E b\n$A\nE|COPY <<F b\n$A\nF|ADD http://h/a b|ADD http://h/c b|ADD --unpack=true http://h/a b";
    let mounts = "bind bind,rw bind,source=s cache cache,id=i cache,ro cache,uid=1 cache,gid=1 cache,mode=1 cache,sharing=locked \
        cache,from=base tmpfs tmpfs,size=1m secret secret,id=i secret,env=E secret,required secret,uid=1 ssh ssh,id=i";
    let mounts = mounts.split(' ').flat_map(|options| ["a", "b"].map(|target| format!("RUN --mount=target={target},type={options} a")));
    assert_distinct(instructions.split('|').map(str::to_owned).chain(mounts), |text| key(text, &BuildHead::default()));
}

#[test]
fn every_setting_that_a_step_can_observe_changes_the_key() {
    let heads = [
        BuildHead::default(),
        arguments(&[("A", "")]),
        arguments(&[("A", "1")]),
        arguments(&[("HTTP_PROXY", "declared")]),
        arguments(&[("BUILDKIT_SANDBOX_HOSTNAME", "h")]),
        secret("s", "1"),
        BuildHead { ssh_ids: vec!["default".to_owned()], ..BuildHead::default() },
        BuildHead { network: "none".to_owned(), ..BuildHead::default() },
        BuildHead { extra_hosts: vec!["a:127.0.0.1".to_owned()], ..BuildHead::default() },
        BuildHead { shm_size_bytes: Some(1), ..BuildHead::default() },
        BuildHead { ulimits: vec![v1::Ulimit::default()], ..BuildHead::default() },
        BuildHead { resources: Some(v1::ResourceLimits { memory_bytes: Some(1), ..Default::default() }), ..BuildHead::default() },
    ];
    assert_distinct(0..heads.len(), |index| key("ARG A HTTP_PROXY\nRUN --mount=type=secret,id=s --mount=type=ssh a", &heads[*index]));
}

#[test]
fn the_parent_and_every_input_change_the_key() {
    let step = last_step(&plan("FROM base\nCOPY a b /c/"));
    let cases = [(None, ["1", "2"]), (Some("p"), ["1", "2"]), (None, ["2", "1"]), (None, ["11", "2"]), (None, ["1", "12"])];
    assert_distinct(cases, |(parent, digests)| step.cache_key(*parent, &digests.map(str::to_owned)).unwrap());
    assert!(step.cache_key(None, &["1".to_owned()]).is_err());
    assert!(step.cache_key(None, &["1".to_owned(), String::new()]).is_err());
}

#[test]
fn layout_metadata_proxies_and_the_values_of_secrets_keep_the_key() {
    let plain = BuildHead::default();
    assert_eq!(key("RUN a", &plain), key("# note\nLABEL a=b\nEXPOSE 1\nrun   a", &plain));
    assert_eq!(key("COPY a b", &plain), key("ARG A=1\nUSER u\nCOPY --from=other a /b", &plain));
    let spelled = BuildHead { network: "default".to_owned(), resources: Some(Default::default()), no_cache: true, ..BuildHead::default() };
    for head in [arguments(&[("UNUSED", "1"), ("https_proxy", "p")]), secret("unused", "1"), spelled] {
        assert_eq!(key("RUN a", &plain), key("RUN a", &head));
    }
    let mounted = "RUN --mount=type=secret,id=s a";
    assert_eq!(key(mounted, &secret("s", "1")), key(mounted, &secret("s", "2")));
}

/// An attribute such as `skip` or `untagged` would take something out of the keys without a trace in the types.
#[test]
fn operations_have_no_custom_serialization() {
    for source in [include_str!("../../graph/operation.rs"), include_str!("../../graph/input.rs"), include_str!("../../syntax/chmod.rs")] {
        assert!(!source.contains("#[serde") && !source.contains("Serialize for"));
    }
}
