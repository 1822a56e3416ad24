//! The operations and inputs that instructions become.

use super::*;
use crate::graph::{CopySource, Credential, GitSource, InputId, Mount, Origin, Permissions, Selection};

#[test]
fn the_later_of_arg_and_env_wins_until_the_next_stage() {
    let first = "ARG G=global HIDDEN=1\nFROM base AS a\nARG G A=a U GIVEN=${X:?unused} B=$A\nENV E=env A=env\nARG E=arg\nRUN a";
    let environment = |text: &str| last_run(&plan_with(text, &arguments(&[("GIVEN", "$G"), ("OTHER", "1")]))).environment;
    assert_eq!(environment(first), ["PATH=/bin", "G=global", "GIVEN=$G", "B=a", "A=env", "E=arg"]);
    assert_eq!(environment(&format!("{first}\nFROM a\nRUN a")), ["G=global", "GIVEN=$G", "B=a", "PATH=/bin", "E=env", "A=env"]);
    assert_eq!(environment(&format!("{first}\nFROM base\nRUN a")), ["PATH=/bin"]);
}

#[test]
fn predefined_arguments_lack_the_level_of_the_processor() {
    let run = last_run(&plan("FROM base\nARG TARGETPLATFORM TARGETVARIANT BUILDARCH TARGETSTAGE\nRUN a"));
    assert_eq!(run.environment[1..], ["TARGETPLATFORM=linux/amd64", "TARGETVARIANT=", "BUILDARCH=amd64", "TARGETSTAGE=default"]);
}

#[test]
fn a_proxy_reaches_steps_in_both_cases_and_stays_out_of_the_image() {
    let graph = plan_with("FROM base\nENV http_proxy=env\nRUN a", &arguments(&[("http_proxy", "private")]));
    assert_eq!(last_run(&graph).environment[1..], ["http_proxy=private"]);
    assert_eq!(last_run(&graph).proxy_environment.0, ["HTTP_PROXY=private"]);
    assert!(!rendered(&graph).to_string().contains("private"));
}

#[test]
fn mounts_get_their_defaults() {
    let flags =
        "target=.,source=../s type=cache,target=c/ type=secret,id=a type=secret,target=b type=secret,id=c,env=C type=ssh type=ssh,id=x";
    let graph = plan(&format!("FROM base\nWORKDIR /w\nRUN --mount={} a", flags.replace(' ', " --mount=")));
    let run = last_run(&graph);
    assert_eq!(run.mounts[0], Mount::Bind { target: "/w".to_owned(), input: InputId(0), read_only: true });
    assert_eq!(last_step(&graph).inputs[0].selection, Selection::literal("/s"));
    assert!(matches!(&run.mounts[1], Mount::Cache(cache) if cache.id == "c" && cache.target == "/w/c" && cache.seed.is_none()));
    let file = |id: &str, target: &str, mode| Credential {
        id: id.to_owned(),
        target: Some(target.to_owned()),
        variable: None,
        required: false,
        permissions: Permissions { uid: 0, gid: 0, mode },
    };
    let expected = [
        Mount::Secret(file("a", "/run/secrets/a", 0o400)),
        Mount::Secret(file("b", "/w/b", 0o400)),
        Mount::Secret(Credential { target: None, variable: Some("C".to_owned()), ..file("c", "", 0o400) }),
        Mount::Ssh(file("default", "/run/buildkit/ssh_agent.0", 0o600)),
        Mount::Ssh(file("x", "/run/buildkit/ssh_agent.1", 0o600)),
    ];
    assert_eq!(run.mounts[2..], expected);
    assert_eq!(run.environment[1..], ["SSH_AUTH_SOCK=/run/buildkit/ssh_agent.0"]);
}

#[test]
fn a_destination_keeps_the_mark_of_a_directory() {
    for (written, expected) in
        [(".", "/w/"), ("a", "/w/a"), ("a/", "/w/a/"), ("/a/.", "/a/"), ("/a/b/..", "/a"), ("../../", "/"), ("$U", "/w/")]
    {
        let operation = last_step(&plan(&format!("FROM base\nWORKDIR /w\nCOPY f {written}"))).operation;
        assert!(matches!(&operation, Operation::Copy(copy) if copy.destination == expected), "{written}: {operation:?}");
    }
}

#[test]
fn add_unpacks_local_files_and_names_downloads() {
    let step = last_step(&plan("FROM base\nADD a@2x.tar https://h/d/a%20b.tar?x=/y#z http://h.git http://h/%2e%2e /d/"));
    let paths = Vec::from_iter(step.inputs.iter().map(|input| input.selection.path.as_str()));
    assert_eq!(paths, ["a@2x.tar", "a b.tar", "__unnamed__", "__unnamed__"]);
    let Operation::Copy(copy) = step.operation else { panic!("no copy") };
    assert_eq!(copy.sources, [0, 1, 2, 3].map(|index| CopySource::Files { input: InputId(index), unpack: index == 0 }));
}

#[test]
fn git_addresses_are_split() {
    let git = |remote: &str, reference: &str, subdirectory: &str| GitSource {
        remote: remote.to_owned(),
        reference: reference.to_owned(),
        subdirectory: subdirectory.to_owned(),
        keep_git_dir: false,
        submodules: true,
        checksum: None,
    };
    for (written, expected) in [
        ("https://h/r.git", git("https://h/r.git", "", "")),
        ("git@h:o/r#pull/1/head:../d/", git("git@h:o/r", "pull/1/head", "d")),
        ("ssh://git@h:22/r?tag=v1&subdir=d", git("ssh://git@h:22/r", "refs/tags/v1", "d")),
        ("git://h/r?commit=abc", GitSource { checksum: Some("abc".to_owned()), ..git("git://h/r", "abc", "") }),
        ("--checksum=abc git://h/r", GitSource { checksum: Some("abc".to_owned()), ..git("git://h/r", "", "") }),
        ("git://h/r?keep-git-dir&submodules=0", GitSource { keep_git_dir: true, submodules: false, ..git("git://h/r", "", "") }),
    ] {
        assert_eq!(last_step(&plan(&format!("FROM base\nADD {written} /"))).inputs[0].origin, Origin::Git(expected));
    }
}
