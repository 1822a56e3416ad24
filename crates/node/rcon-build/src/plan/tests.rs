use super::*;

const OLD: Version = Version(1, 28);
const NEW: Version = Version(1, 43);

fn head(arguments: &[(&str, &str)]) -> v1::BuildHead {
    v1::BuildHead { build_args: arguments.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect(), ..Default::default() }
}

fn rendered(text: &str, head: &v1::BuildHead, version: Version, digest: &str) -> String {
    let plan = Plan::new(text, head, "linux/amd64", version).unwrap();
    let ids: Vec<String> = plan.images.iter().map(|image| format!("<{}>", image.name)).collect();
    plan.render(&ids, &vec![digest.to_owned(); plan.mounted.len()])
}

#[test]
fn the_images_of_the_needed_stages_are_found_and_named_by_id() {
    let text = "ARG V=1\nARG BASE=\"go:${V}\"\n\
        FROM --platform=$BUILDPLATFORM $BASE AS Build\n\
        FROM unused AS other\n\
        FROM build\n\
        RUN --mount=from=tools:2,target=/t \\\n  true\n\
        FROM alpine AS alpine\nCOPY --from=2 /a /a\nCOPY --from=nginx /b /b\nCOPY --from=nginx /c /c\n";
    let plan = Plan::new(text, &head(&[("V", "2")]), "linux/amd64", NEW).unwrap();
    let images: Vec<_> = plan.images.iter().map(|image| (image.name.as_str(), image.platform.as_str(), image.is_run)).collect();
    assert_eq!(images, [("alpine", "", false), ("go:2", "linux/amd64", true), ("tools:2", "", false), ("nginx", "", false)]);
    assert_eq!(
        rendered(text, &head(&[]), NEW, ""),
        "ARG V=1\nARG BASE=\"go:${V}\"\n\
        FROM --platform=$BUILDPLATFORM <go:1> AS Build\n\
        FROM scratch AS other\n\
        FROM Build\n\
        RUN --mount=type=bind,target=/t,from=<tools:2> \\\n  true\n\
        FROM <alpine> AS alpine\nCOPY --from=2 /a /a\nCOPY --from=<nginx> /b /b\nCOPY --from=<nginx> /c /c\n"
    );
    let plan = Plan::new(text, &v1::BuildHead { target: "BUILD".into(), ..head(&[]) }, "linux/amd64", NEW).unwrap();
    assert_eq!((plan.target.as_str(), plan.images.len(), plan.has_run), ("Build", 1, false));
}

#[test]
fn an_instruction_changes_with_the_arguments_that_it_uses_and_with_no_others() {
    let instructions = [
        "ENV B=$B",
        "LABEL l=\"${B}\"",
        "WORKDIR /$B",
        "USER $B",
        "EXPOSE 1 $B",
        "STOPSIGNAL $B",
        "VOLUME [\"/$B\"]",
        "VOLUME /$B",
        "COPY a /$B/",
        "ADD [\"a\", \"/$B/\"]",
        "COPY --chown=$B a /a",
    ];
    for instruction in instructions {
        let text = format!("ARG A=1\nFROM scratch AS base\nARG A\nARG OTHER B=x$A\nFROM base\n{instruction}");
        let last = |text: &str, arguments: &[(&str, &str)]| rendered(text, &head(arguments), NEW, "").lines().last().unwrap().to_owned();
        let usual = last(&text, &[]);
        assert_eq!(cache_key::remove(&usual), instruction);
        assert_eq!(last(&text, &[("OTHER", "2")]), usual);
        for changed in [last(&text, &[("A", "2")]), last(&text, &[("B", "2")]), last(&text.replace("A=1", "A=2"), &[])] {
            assert_ne!(changed, usual);
        }
    }
    assert!(rendered("FROM scratch\nARG A\nVOLUME [ \"/$A\"]", &head(&[]), NEW, "").contains("[ \"${rcon_cache_"));
    assert_eq!(rendered("FROM scratch\nENV PATH=$PATH", &head(&[]), NEW, ""), "FROM scratch\nENV PATH=$PATH");
}

#[test]
fn the_destination_of_a_copy_changes_with_its_owner_and_mode() {
    let destination = |flags: &str| {
        let text = rendered(&format!("FROM scratch\nCOPY {flags} [\"a\", \"/b\"]"), &head(&[]), NEW, "");
        text.split('"').nth(3).unwrap().to_owned()
    };
    let destinations = BTreeSet::from(["", "--chown=700", "--chown=701", "--chmod=700"].map(destination));
    assert_eq!(destinations.len(), 4);
    assert!(destinations.iter().all(|destination| cache_key::remove(destination) == "/b"), "{destinations:?}");
}

#[test]
fn a_bind_mount_has_the_digest_of_its_files_where_buildah_would_miss_a_change() {
    let text = "FROM scratch AS a\nFROM scratch\nRUN --mount=type=cache,target=/c --mount=type=bind,src=go.mod,target=/m x\n\
        RUN --mount=type=bind,target=/a,from=a y\nRUN --mount=type=secret,id=s z";
    assert_eq!(Plan::new(text, &head(&[]), "linux/amd64", OLD).unwrap().mounted, [["go.mod"], ["."]]);
    assert_ne!(rendered(text, &head(&[]), OLD, "1"), rendered(text, &head(&[]), OLD, "2"));
    assert_eq!(cache_key::remove(&rendered(text, &head(&[]), OLD, "1")), text);
    assert_eq!(Plan::new(text, &head(&[]), "linux/amd64", NEW).unwrap().mounted, [["go.mod"]]);
    assert_eq!(cache_key::remove(&rendered(text, &head(&[]), NEW, "1")), text);
    assert_eq!(rendered("FROM scratch\nRUN --mount=target=/m x", &head(&[]), NEW, ""), "FROM scratch\nRUN --mount=type=bind,target=/m x");
}

#[test]
fn a_private_cache_mount_is_locked() {
    let text = "FROM scratch\nRUN --mount=type=cache,target=/c,sharing=private x";
    assert_eq!(rendered(text, &head(&[]), NEW, ""), text.replace("private", "locked"));
}

#[test]
fn commands_in_shell_form_use_the_last_shell_instruction() {
    let start = "FROM scratch AS a\nCMD early\nSHELL [\"bash\", \"-c\"]\nCMD [\"exec\"]\nFROM a\n";
    let text = format!("{start}CMD echo \"$A\" \\\n# comment\n  b\nENTRYPOINT c\n");
    let expected = [start, r#"CMD ["bash","-c","echo \"$A\"   b"]"#, "\n", r#"ENTRYPOINT ["bash","-c","c"]"#, "\n"].concat();
    assert_eq!(rendered(&text, &head(&[]), NEW, ""), expected);
}

#[test]
fn the_platform_is_passed_to_the_variables_that_are_declared_and_to_a_result_on_scratch() {
    let plan = |text: &str| Plan::new(text, &head(&[]), "linux/amd64", OLD).unwrap();
    let on_scratch = plan("FROM scratch\nARG TARGETARCH TARGETOS=plan9");
    assert_eq!(on_scratch.predefined, BTreeMap::from([("TARGETARCH".to_owned(), "amd64".to_owned())]));
    assert_eq!(on_scratch.scratch_platform.as_deref(), Some("linux/amd64"));
    assert_eq!(plan("FROM --platform=linux/arm/v7 scratch").scratch_platform.as_deref(), Some("linux/arm/v7"));
    assert_eq!(plan("FROM a AS b\nFROM b").scratch_platform, None);
}

#[test]
fn what_cannot_be_built_is_refused_with_the_reason() {
    for (text, target, reason) in [
        ("FROM a\nCOPYY a b", "", "line 2"),
        ("FROM a", "test", "no stage `test`"),
        ("FROM $BASE", "", "`$BASE` is empty"),
        ("FROM a\nCOPY --from=0 a b", "", "no earlier stage"),
        ("FROM a\nRUN <<EOF\ntrue\nEOF\n", "", "needs Buildah 1.33 or later, and this node has 1.28"),
    ] {
        let failure = Plan::new(text, &v1::BuildHead { target: target.into(), ..head(&[]) }, "linux/amd64", OLD).unwrap_err();
        assert!(format!("{failure:?}").contains(reason), "{text}: {failure:?}");
    }
    let warnings = |syntax: &str| Plan::new(&format!("# syntax={syntax}\nFROM a"), &head(&[]), "linux/amd64", OLD).unwrap().warnings.len();
    assert_eq!((warnings("docker.io/docker/dockerfile:1"), warnings("example/frontend")), (0, 1));
}
