use std::time::Duration;

use super::*;
use crate::limits::DOCKERFILE_BYTES;

#[track_caller]
fn kind(text: &str) -> Kind {
    let instructions = parse(&format!("FROM a\n{text}")).unwrap().stages.remove(0).instructions;
    assert_eq!(instructions.len(), 1, "{text}");
    instructions[0].kind.clone()
}

#[track_caller]
fn run(text: &str) -> Run {
    let Kind::Run(run) = kind(text) else { panic!("not RUN: {text}") };
    run
}

fn strings(items: &[&str]) -> Vec<String> {
    items.iter().map(|&item| item.to_owned()).collect()
}

#[test]
fn stages_and_instructions_know_their_lines() {
    let file = parse("ARG A B=\n\nfrom --platform=$P x:$A as Build\n  RUN a \\\n# note\n\n b\nCOPY <<E /f\n1\nE\nFROM build").unwrap();
    assert_eq!(file.global_args[0].1, [Arg { name: "A".into(), default: None }, Arg { name: "B".into(), default: Some(String::new()) }]);
    let stage = &file.stages[0];
    assert_eq!((stage.base.as_str(), stage.name.as_deref(), stage.platform.as_deref()), ("x:$A", Some("build"), Some("$P")));
    assert_eq!(stage.instructions[0].location, Location { line: 4, end_line: 7, text: "RUN a  b".into() });
    assert_eq!(stage.instructions[1].location, Location { line: 8, end_line: 10, text: "COPY <<E /f".into() });
    assert_eq!(file.stages[1].location.line, 11);
}

#[test]
fn directives_count_only_at_the_top() {
    let file = parse("\u{feff}# syntax=docker/dockerfile:1\r\n#Escape = `\r\n# check=skip=all\r\nFROM `\r\n a\\\r\n").unwrap();
    assert_eq!((file.frontend.as_deref(), file.check.as_deref()), (Some("docker/dockerfile:1"), Some("skip=all")));
    assert_eq!(file.stages[0].base, "a\\");
    for first in ["", "# note", "# other=1", "#!/bin/build"] {
        assert_eq!(parse(&format!("{first}\n# escape=`\nFROM a")).unwrap().escape, '\\', "{first}");
    }
    assert_eq!(parse("# escape=`\n# escape=`\nFROM a").unwrap_err().line, Some(2));
    assert_eq!(parse("# escape=x\nFROM a").unwrap_err().line, Some(1));
}

#[test]
fn a_command_that_is_not_json_goes_to_the_shell() {
    assert_eq!(kind("ENTRYPOINT []"), Kind::Entrypoint(Command::Exec(Vec::new())));
    assert_eq!(run(r#"RUN ["a\tb", " <<EOF "]"#).command, Command::Exec(strings(&["a\tb", " <<EOF "])));
    for text in ["", "[ -f a ]", r#"["a"] # b"#, "['a']", r#"["a",]"#, "a # b", r"a \\", "a '<<E' <<<b $((1<<2))", "echo ${A^^}"] {
        assert_eq!(run(&format!("RUN {text}\n")).command, Command::Shell(text.into()));
    }
}

#[test]
fn here_documents_become_part_of_the_command() {
    for (text, command) in [
        ("<<EOF\n# a \\\n\n\tEOF\nEOF", "# a \\\n\n\tEOF\n"),
        ("<<-'EOF'\n\t\ta\tb\n\tEOF", "a\tb\n"),
        ("<< EOF\r\na\r\nEOF\r\n", "a\r\n"),
        ("tee ${A:0:1} <<E\nE", "tee ${A:0:1} <<E\nE"),
        ("cat >f <<EOF\na\nEOF", "cat >f <<EOF\na\nEOF"),
        ("<<A cat && \\\ncat 3<<-\"B C\"\na\nA\n\tb\n\tB C", "<<A cat && cat 3<<-\"B C\"\na\nA\n\tb\nB C"),
    ] {
        let run = run(&format!("RUN {text}"));
        assert_eq!((run.command, run.script), (Command::Shell(command.into()), None), "{text}");
    }
    let run = run("RUN --network=none --mount=from=b,dst=/b <<PY\n#!/bin/python\nPY");
    assert_eq!((run.command, run.network), (Command::Shell("/dev/pipes/PY".into()), Network::None));
    assert_eq!(run.script, Some(InlineFile { name: "PY".into(), content: "#!/bin/python\n".into(), expand: false }));
    assert_eq!(run.mounts[0].from.as_deref(), Some("b"));
}

#[test]
fn copy_takes_flags_paths_and_here_documents() {
    let file = |name: &str, expand| InlineFile { name: name.into(), content: "$A\n".into(), expand };
    let transfer = Transfer {
        sources: strings(&["--x"]),
        inline: vec![file("a", true), file("b", false)],
        destination: "/d/".into(),
        chown: Some("$U".into()),
        chmod: None,
        link: true,
        exclude: strings(&["a b", "*.md"]),
    };
    assert_eq!(
        kind("COPY --chown=\"$U\" --chmod= --link --parents=FALSE --exclude='a b' --exclude=*.md -- --x <<a <<-'b' /d/\n$A\na\n\t$A\nb"),
        Kind::Copy(CopyFrom { transfer, from: None, parents: false })
    );
    let transfer = Transfer { sources: strings(&["a b"]), destination: "c".into(), ..Transfer::default() };
    assert_eq!(
        kind(r#"ADD --unpack=false ["a b", "c"]"#),
        Kind::Add(Add { transfer, checksum: None, keep_git_dir: None, unpack: Some(false) })
    );
}

#[test]
fn metadata_keeps_its_quotes_for_the_expander() {
    let pairs = |items: &[(&str, &str)]| items.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect::<Vec<_>>();
    assert_eq!(
        kind(r#"ENV A="x \" y" B=a\ b=c C='\' D="#),
        Kind::Env(pairs(&[("A", r#""x \" y""#), ("B", r"a\ b=c"), ("C", r"'\'"), ("D", "")]))
    );
    assert_eq!(kind("LABEL a  b  c=d"), Kind::Label(pairs(&[("a", "b  c=d")])));
    assert_eq!(kind("WORKDIR /a 'b' "), Kind::Workdir("/a 'b'".into()));
    assert_eq!(kind("EXPOSE 80\t443"), Kind::Expose(strings(&["443", "80"])));
    assert_eq!(kind(r#"VOLUME [" /a b "]"#), Kind::Volume(strings(&["/a b"])));
}

#[test]
fn a_health_check_has_the_form_of_the_image_configuration() {
    let check = |test: &[&str]| Healthcheck { test: strings(test), ..Healthcheck::default() };
    assert_eq!(kind("HEALTHCHECK none"), Kind::Healthcheck(check(&["NONE"])));
    assert_eq!(kind(r#"HEALTHCHECK --timeout=0 --interval=0s CMD ["a"]"#), Kind::Healthcheck(check(&["CMD", "a"])));
    let expected = Healthcheck { start_interval: Duration::from_secs(90), retries: 2, ..check(&["CMD-SHELL", "a || b"]) };
    assert_eq!(kind("HEALTHCHECK --start-interval=1m30s --retries=2 cmd a || b"), Kind::Healthcheck(expected));
}

#[test]
fn a_stored_trigger_parses_as_the_instruction_itself() {
    for text in ["RUN --mount=from=a,dst=/a b \\\n c", "COPY <<A <<-B /d/\na\nA\n\tb\n\tB", "env A=1"] {
        let Kind::Onbuild(trigger) = kind(&format!("ONBUILD {text}")) else { panic!("not ONBUILD") };
        assert_eq!(parse_trigger(&trigger).unwrap().kind, kind(text));
    }
    assert_eq!(kind("ONBUILD  RUN  a "), Kind::Onbuild("RUN  a ".into()));
    for text in ["", "FROM a", "RUN a\nRUN b", "RUN <<A"] {
        assert_eq!(parse_trigger(text).unwrap_err().line, None, "{text}");
    }
}

#[test]
fn an_error_names_the_first_line_of_its_instruction() {
    for (text, message) in [
        ("COYP a \\\n b", "unknown instruction: COYP (did you mean COPY?)"),
        ("COPY --form=a b c", "unknown flag: --form (did you mean from?)"),
        ("COPY --from a b c", "missing a value on flag: --from"),
        ("COPY --link --link a b", "duplicate flag specified: --link"),
        ("COPY --link=1 a b", "expecting boolean value"),
        ("COPY a", "COPY requires at least two arguments"),
        ("ADD a <<E\nE", "ADD cannot accept a heredoc as a destination"),
        ("COPY << E /f\nE", "COPY takes a heredoc only as one word"),
        ("RUN <<E\n E", "unterminated heredoc"),
        ("RUN <<../E\n#!/bin/sh\n../E", "the delimiter `../E` is not a file name"),
        ("RUN --network=web a", "invalid network mode"),
        ("RUN --security=insecure a", "RUN --security=insecure is not supported"),
        ("CMD --help", "unknown flag: --help"),
        ("CMD [\"sleep\", 1]", "when using JSON array syntax"),
        ("ENV A", "ENV must have two arguments"),
        ("ENV A=1 # note", "Syntax error - can't find = in \"#\""),
        ("ARG A = 1", "ARG names can not be blank"),
        ("USER", "USER requires exactly one argument"),
        ("SHELL bash -c", "SHELL requires the arguments to be in JSON form"),
        ("VOLUME []", "VOLUME requires at least one argument"),
        ("FROM a b", "FROM requires either one or three arguments"),
        ("FROM a AS 1st", "invalid name for build stage"),
        ("ONBUILD from a", "FROM isn't allowed as an ONBUILD trigger"),
        ("HEALTHCHECK CMD []", "Missing command"),
        ("HEALTHCHECK --timeout=5 CMD a", "invalid duration"),
        ("HEALTHCHECK --timeout=1ns CMD a", "invalid duration"),
        ("HEALTHCHECK --retries=-1 CMD a", "invalid count"),
    ] {
        let error = parse(&format!("FROM a\n\n{text}\n")).unwrap_err().to_string();
        assert!(error.starts_with(&format!("dockerfile parse error on line 3: {message}")), "{text}: {error}");
    }
    for text in ["", "# note\n", "ARG A", "RUN a\nFROM b", &format!("FROM a\n{}", "#".repeat(DOCKERFILE_BYTES))] {
        assert!(parse(text).is_err(), "{text:.20}");
    }
}

#[test]
fn errors_point_out_invisible_characters_and_stay_printable() {
    assert!(parse("FROM\u{a0}a").unwrap_err().hint.unwrap().contains("U+00A0"));
    assert!(parse("FROM a\nRUN <<E\nb\nE \n").unwrap_err().hint.unwrap().ends_with("on line 4"));
    let message = parse(&format!("\x1b[2J{}", "é".repeat(10_000))).unwrap_err().message;
    assert!(message.len() < 1000 && !message.contains('\x1b'), "{message}");
}

#[test]
fn encodings_and_line_endings_give_the_same_instructions() {
    let text = "# note\nFROM a\nRUN é \\\n b\n";
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let latin1_comment = [b"#\xe9", text.as_bytes()].concat();
    for bytes in [windows.as_bytes(), &utf16, text.replace('\n', "\r").as_bytes(), &latin1_comment] {
        assert_eq!(parse(&decode(bytes).unwrap()).unwrap(), parse(text).unwrap());
    }
    assert!(decode(&utf16[2..]).is_err());
}

#[test]
fn an_encoding_never_changes_the_image_silently() {
    assert_eq!(decode(b"FROM a\nCOPY <<E /f\n# \xe9\nE\n").unwrap_err().line, Some(2));
    let warnings = parse(&decode(b"FROM a\r\nLABEL a=\xe9\r\nRUN <<E\r\nb\r\nE\r\n").unwrap()).unwrap().warnings;
    assert!(warnings[0].starts_with("line 2 ") && warnings[0].contains("UTF-8"), "{warnings:?}");
    assert!(warnings[1].starts_with("line 3 ") && warnings[1].contains("CRLF"), "{warnings:?}");
}
