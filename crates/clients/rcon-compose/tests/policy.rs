//! Allow lists, and the network option `policy`.

use rcon_proto::policy;

use crate::files::{Files, assert_has, compose, lines, web};

fn with(extensions: &str) -> Files {
    web(&format!("deploy: {{x-rcon: {{{extensions}}}}}"))
}

/// The policy of `web` as labels, with `KEY=VALUE` for each.
fn shown(files: &Files) -> String {
    let labels = policy::labels::of(files.spec("web").policy.as_ref());
    labels.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_bare_name_is_a_key_of_the_stack() {
    for (extensions, labels) in [
        (
            "allow_from: [web:80, 'service:proxy', 'stack:ops:9100', '*:53/udp']",
            "rcon.allow-from=*:53/udp,proxy,shop_web:80,stack:ops:9100",
        ),
        ("allow_from: web, allow_to: 'internet:443, 10.0.0.0/8'", "rcon.allow-from=shop_web rcon.allow-to=internet:443,10.0.0.0/8"),
        ("allow_from: none, allow_to: [], policy_mode: audit", "rcon.allow-from=none rcon.allow-to=none rcon.policy-mode=audit"),
    ] {
        assert_eq!(shown(&with(extensions)), labels);
        assert_eq!(lines(&with(extensions).diagnostics().warnings), [""; 0]);
        assert_eq!(shown(&compose(with(extensions).yaml())), shown(&with(extensions)), "`stack config` keeps the meaning");
    }
    assert_eq!(shown(&web("deploy: {labels: [rcon.allow-from=proxy]}")), "rcon.allow-from=proxy");
    assert_has(
        &lines(&with("allow_from: [proxy]").diagnostics().warnings).concat(),
        &["allow_from[0]", "no service `proxy`", "service:proxy"],
    );
}

#[test]
fn a_later_file_adds_entries_unless_it_allows_nothing() {
    for (base, later, merged) in [
        ("[10.0.0.1]", "[10.0.0.2]", "rcon.allow-to=10.0.0.1,10.0.0.2"),
        ("none", "10.0.0.2", "rcon.allow-to=10.0.0.2"),
        ("[10.0.0.1]", "none", "rcon.allow-to=none"),
        ("[10.0.0.1]", "[]", "rcon.allow-to=none"),
        ("[10.0.0.1]", "!override [10.0.0.2]", "rcon.allow-to=10.0.0.2"),
        ("[10.0.0.1]", "!reset null", ""),
    ] {
        let later = format!("services: {{web: {{deploy: {{x-rcon: {{allow_to: {later}}}}}}}}}");
        assert_eq!(shown(&with(&format!("allow_to: {base}")).overridden(&later)), merged, "{base} + {later}");
    }
}

#[test]
fn no_mistake_leaves_a_service_open() {
    for (files, parts) in [
        (with("allow_from: null"), ["x-rcon.allow_from", "write `none`"]),
        (with("allow_from: [web, 'web:0']"), ["allow_from[1]", "1 to 65535"]),
        (with("allow_from: [web, none]"), ["allow_from[1]", "cannot stand beside"]),
        (with("allow_from: [web: 80]"), ["allow_from[0]", "without a space"]),
        (with("allow_from: [*]"), ["invalid YAML", "quotes"]),
        (with("allow_to: ''"), ["allow_to", "is empty"]),
        (with("allow_to: false"), ["allow_to", "`false`"]),
        (with("allow-from: web"), ["unknown key", "did you mean `allow_from`?"]),
        (with("policy_mode: off"), ["policy_mode", "enforce, audit"]),
        (web("deploy: {allow_to: none}"), ["deploy.allow_to", "deploy.x-rcon"]),
        (web("x-rcon: {allow_to: none}"), ["web.x-rcon", "no effect here"]),
        (web("deploy: {x-rcom: {allow_to: none}}"), ["x-rcom", "no effect here"]),
        (web("deploy: {x-allow-to: none}"), ["x-allow-to", "no effect here"]),
        (web("labels: [rcon.allow-to=none]"), ["web.labels", "deploy.labels"]),
        (web("deploy: {labels: [rcon.allow_to=none]}"), ["deploy.labels", "no such label"]),
        (web("deploy: {labels: [rcon.allow-to=none], x-rcon: {allow_to: internet}}"), ["allow_to", "same setting"]),
        (web("").overridden("networks: {default: {driver_opts: {policy: }}}"), ["driver_opts.policy", "deny or allow"]),
    ] {
        assert_has(&files.error(), &parts);
    }
}

#[test]
fn a_network_may_deny_by_default() {
    let stack = web("").overridden("networks: {default: {driver_opts: {policy: deny}}}").stack();
    assert!(policy::denies_by_default(&stack.networks[0].spec));
}
