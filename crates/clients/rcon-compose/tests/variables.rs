//! Interpolation, `.env` and `env_file`.

use crate::files::{Files, assert_has, compose, lines, web};

#[test]
fn variables_are_expanded_with_defaults_and_replacements() {
    for (text, expected) in [
        ("$SET ${SET}x $$SET $ $1", "a ax $SET $ $1"),
        ("${UNSET-d} ${EMPTY-d} ${EMPTY:-d} ${SET:-d}", "d  d a"),
        ("${UNSET+r} ${EMPTY+r} ${EMPTY:+r} ${SET:+r}", " r  r"),
        ("${UNSET:-${EMPTY:-${SET}}} ${SET:-${UNSET:?never}} ${EMPTY?}", "a a "),
        ("${UNSET:-admin:$2y$05$SET} ${UNSET:-$$apr1$$x}", "admin:$2y$05$SET $apr1$x"),
        ("${UNSET:-{a: b}} ${LOOP}", "{a: b} ${LOOP}"),
    ] {
        let files = web(&format!("user: '{text}'")).variable("SET", "a").variable("EMPTY", "").variable("LOOP", "${LOOP}");
        assert_eq!(files.container().user, expected, "{text}");
        assert!(files.diagnostics().warnings.is_empty(), "{text}");
    }
}

#[test]
fn an_unset_variable_is_named_and_a_required_one_refused() {
    let warnings = lines(&web("user: $WHO").diagnostics().warnings).concat();
    assert_has(&warnings, &["compose.yaml:2: services.web.user: the variable WHO is not set"]);
    assert_has(&web("ports: ['${PORT:?say where}']").error(), &["compose.yaml:2", "PORT has no value: say where", "hint: set PORT"]);
    for text in ["${", "${A", "${}", "${A:}", "${A/x/y}", "${1}"] {
        assert_has(&web(&format!("user: '{text}'")).error(), &["services.web.user", "write $$"]);
    }
}

#[test]
fn the_environment_wins_over_dot_env_which_env_file_flags_replace() {
    let mut files = web("user: $A-$B-$COMPOSE_PROJECT_NAME, deploy: {replicas: '${N}'}").file(".env", "A=1\nB=2\nN=4").variable("B", "3");
    assert_eq!((files.container().user.as_str(), files.spec("web").replicas), ("1-3-app", Some(4)));
    files = files.file("one", "A=5\nN=1").file("two", "A=${A}6");
    files.options.env_files = vec!["one".into(), "two".into()];
    files.options.name = Some("shop".into());
    assert_eq!(files.container().user, "56-3-shop");
}

#[test]
fn env_files_have_quotes_and_comments_unless_they_are_raw() {
    let text = "\u{feff}# c\r\nexport A=a b # c\nB = \"1\\n\\\"$A\\\" \\$A\" # c\nC='$A\n\\n'\nD: a#b\n\nSHELL\nUNSET\nOWN=file\n";
    let files = web("env_file: [a, {path: b, format: raw}, {path: c, required: false}], environment: {OWN: own}");
    let files = files.file("a", text).file("b", "RAW=\"$A\" # c").variable("SHELL", "sh");
    assert_eq!(files.container().env, ["A=a b", "B=1\n\"a b\" $A", "C=$A\n\\n", "D=a#b", "OWN=own", "RAW=\"$A\" # c", "SHELL=sh"]);
    assert!(files.diagnostics().warnings.is_empty());
}

#[test]
fn an_error_in_a_file_of_variables_gives_its_line_but_no_value() {
    for text in ["A='1\n2'\nB=\"hunter2", "A=1\n\nmy hunter2", "A=1\n\nB='hunter2' x"] {
        let error = web("env_file: vars").file("vars", text).error();
        assert!(error.starts_with("vars:3") && !error.contains("hunter2"), "{error}");
    }
    assert_has(&web("env_file: vars").error(), &["compose.yaml:2: services.web.env_file", "`/app/vars`"]);
}

#[test]
fn without_interpolation_the_output_can_be_deployed_later() {
    let keys = "ports: ['${P}:80'], command: echo $$HOME $P, labels: ['k$P=v'], volumes: ['${D}:/d'], deploy: {replicas: '${P}'}";
    let mut files = web(keys).variable("P", "8").variable("D", "/data");
    let expected = files.spec("web");
    files.options.skip_interpolation = true;
    assert_eq!(compose(files.yaml()).variable("P", "8").variable("D", "/data").spec("web"), expected);
}

#[test]
fn an_env_file_sees_the_projects_variables_and_then_those_of_its_service() {
    let files =
        web("environment: {HOST: db, PORT: 1}, env_file: app.env").file("app.env", "URL=pg://${HOST}:${PORT}").variable("PORT", "2");
    assert_eq!(files.container().env, ["HOST=db", "PORT=1", "URL=pg://db:2"]);
    assert!(files.diagnostics().warnings.is_empty());
}

#[test]
fn a_value_that_starts_with_a_hash_does_not_end_a_command() {
    let files = web("command: 'serve --password ${PASSWORD} --tls', entrypoint: 'run #1'").variable("PASSWORD", "#k9x");
    assert_eq!(files.container().command, ["serve", "--password", "#k9x", "--tls"]);
    assert_eq!(files.spec("web").task.unwrap().entrypoint_args, ["#1"]);
}

#[test]
fn empty_dns_settings_are_left_out() {
    let names = web("dns: '${DNS:-}', dns_search: ['${DOMAIN:-}', lan], dns_opt: ''").container().names.unwrap();
    assert_eq!((names.servers.len(), names.search, names.options.len()), (0, vec!["lan".to_owned()], 0));
}

#[test]
fn the_request_names_the_variables_with_a_value_and_those_that_left_one_empty() {
    for (keys, is_emptied) in [
        ("user: $A", true),
        ("user: 'x${A}'", true),
        ("user: '${A:-}'", true),
        ("user: '${A:+x}'", true),
        ("environment: [A]", true),
        ("env_file: inherits", true),
        ("env_file: [{path: inherits, format: raw}]", true),
        ("env_file: expands", true),
        ("build: {args: [A]}", true),
        ("user: '${A:-default}'", false),
    ] {
        let files = || web(keys).file("inherits", "A").file("expands", "B=${A}").file(".env", "A\nUNUSED=1");
        let names = |files: Files| {
            let request = files.request();
            (request.set_variables.concat(), request.unset_variables.concat())
        };
        assert_eq!(names(files()), (String::new(), if is_emptied { "A" } else { "" }.to_owned()), "{keys}");
        assert_eq!(names(files().variable("A", "1")), ("A".to_owned(), String::new()), "{keys}");
        assert_eq!(names(files().variable("A", "")), (String::new(), String::new()), "{keys}");
    }
}
