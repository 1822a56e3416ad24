//! Dockerfiles and requests that the planner refuses or warns of.

use super::*;

#[track_caller]
fn assert_refused(text: &str, head: &BuildHead, expected: &str) -> Failure {
    let Err(failure) = rounds(text, head) else { panic!("accepted: {text:.200}") };
    assert!(failure.causes.last().unwrap_or(&failure.message).contains(expected), "{text:.200}: {failure:?}");
    failure
}

#[test]
fn an_invalid_instruction_is_named_with_its_line() {
    for (instruction, expected) in [
        ("FROM $U", "base name ($U) should not be blank"),
        ("FROM Upper", "invalid reference format"),
        ("FROM --platform=$U base", "not a platform"),
        ("ENV A=${B:?x}", "failed to process \"${B:?x}\": B: x"),
        ("COPY --from=a / /", "circular dependency"),
        ("COPY --from=later / /", "defined before"),
        ("COPY --from=2 / /", "invalid stage index 2"),
        ("COPY http://h/a /", "URL for COPY"),
        ("ADD --checksum=sha256:0 http://h/a /", "invalid checksum"),
        ("ADD --checksum=0 a /", "needs a URL"),
        ("ADD --checksum=0 git://h/a git://h/b /", "exactly one"),
        ("ADD git://h/r?tag=a#b /", "conflicting"),
        ("ADD git://h/r?depth=1 /", "unknown key"),
        ("ADD git://h/r#--option /", "cannot start with"),
        ("RUN []", "needs a command"),
        ("RUN --mount=target=. a", "invalid mount target"),
        ("RUN --mount=type=cache,target=/c,source=s a", "needs `from`"),
        ("EXPOSE 2-1", "invalid containerPort"),
        ("EXPOSE 1/icmp", "invalid containerPort"),
        ("STOPSIGNAL NONE", "invalid signal"),
        ("VOLUME $U", "empty string"),
    ] {
        let head = BuildHead { target: "a".to_owned(), ..BuildHead::default() };
        let failure = assert_refused(&format!("FROM base AS a\n{instruction}\nFROM base AS later"), &head, expected);
        assert_eq!(failure.message, format!("line 2, `{instruction}`"));
    }
    assert_refused("FROM broken", &BuildHead::default(), "NONSENSE");
}

#[test]
fn an_invalid_request_is_refused() {
    for (head, expected) in [
        (BuildHead { target: "x".to_owned(), ..BuildHead::default() }, "target stage \"x\" could not be found"),
        (BuildHead { platform: "linux/amd64,linux/arm64".to_owned(), ..BuildHead::default() }, "several platforms"),
        (arguments(&[("SOURCE_DATE_EPOCH", "now")]), "invalid SOURCE_DATE_EPOCH"),
        (contexts(&[("a", "oci-layout://a")]), "its source is not"),
        (contexts(&[("a", "local"), ("a:latest", "local")]), "same name"),
        (contexts(&[("scratch", "local")]), "cannot be replaced"),
    ] {
        assert_refused("FROM base", &head, expected);
    }
}

#[test]
fn a_short_dockerfile_cannot_multiply_a_long_value() {
    let long = "x".repeat(400_000);
    for (once, repeated) in [
        ("ARG A=@", "\nARG B=$A"),
        ("ARG A=@", "\nARG B=${A:+}"),
        ("ARG A=@", "\nFROM a AS a"),
        ("ENV A=@", "\nRUN a"),
        ("USER @", "\nWORKDIR /a"),
        ("WORKDIR @", "\nCOPY a b"),
        ("SHELL [\"@\"]", "\nCMD a"),
        ("COPY --exclude=@", " a"),
    ] {
        // In continued lines, as one line has a limit of its own.
        let long = Vec::from_iter(long.as_bytes().chunks(50_000).map(String::from_utf8_lossy)).join("\\\n");
        let text = format!("FROM scratch AS a\n{}{}", once.replace('@', &long), repeated.repeat(250));
        assert_refused(&text, &BuildHead::default(), "expands to more than 64MiB");
    }
}

#[test]
fn stages_images_and_arguments_are_counted() {
    for (instruction, limit, expected) in
        [("FROM scratch", 255, "256 stages"), ("COPY --from=i@ / /", 256, "256 images"), ("ARG A@", 1000, "1000")]
    {
        let text =
            |count: usize| (0..count).fold("FROM scratch".to_owned(), |text, n| text + "\n" + &instruction.replace('@', &n.to_string()));
        plan(&text(limit));
        assert_refused(&text(limit + 1), &BuildHead::default(), expected);
    }
}

#[test]
fn what_only_buildkit_does_is_warned_of_with_its_command() {
    assert_eq!(plan("# syntax=docker.io/docker/dockerfile:1.7-labs\n# check=skip=all\nFROM base").warnings, [""; 0]);
    let text = "# syntax=other/frontend\n# check=error=true\nFROM base\nARG BUILDKIT_SBOM_SCAN_STAGE=true";
    let warnings = plan_with(text, &arguments(&[("BUILDKIT_INLINE_CACHE", "1")])).warnings;
    assert!(warnings.len() == 4 && warnings.iter().all(|warning| warning.contains("`docker buildx build")), "{warnings:?}");
}
