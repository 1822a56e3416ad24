//! The settings of `rcond.toml` and their types, found by giving `rcond` one setting at a time. No daemon comes up.

use std::{fs, process::Command};

use rcon_lab::Binaries;

use super::facts::Facts;

/// Types with a value of each. A setting has the first type whose value it accepts.
const TYPES: [(&str, &str); 13] = [
    ("string", r#""/srv/example""#),
    ("integer", "500"),
    ("boolean", "true"),
    ("IP address", r#""192.0.2.1""#),
    ("IP address and port", r#""192.0.2.1:9000""#),
    ("list of URLs", r#"["https://registry.example"]"#),
    ("list of hosts", r#"["registry.example:5000"]"#),
    ("MTU", "1400"),
    ("percentage", "80"),
    ("list of KEY=VALUE", r#"["zone=east"]"#),
    ("list of NAME=COUNT", r#"["gpu=2"]"#),
    ("list of paths", r#"["/srv/example"]"#),
    ("size", r#""4g""#),
];

/// `rcond` cannot create this directory. It gets that far only after it has accepted its configuration.
const IMPOSSIBLE_DIRECTORY: &str = "/dev/null/rcond";

/// Asks the `rcond` under test.
pub fn observe() -> Facts {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("rcond.toml");
    describe(|text| {
        fs::write(&file, text).unwrap();
        let mut rcond = Command::new(Binaries::find().unwrap().program("rcond"));
        rcond.arg("--config").arg(&file).args(["--data-dir", IMPOSSIBLE_DIRECTORY, "--run-dir", IMPOSSIBLE_DIRECTORY]);
        // These three constrain each other; the flags keep them consistent whatever the file says.
        rcond.args(["--heartbeat-ms", "100", "--election-min-ms", "400", "--election-max-ms", "800"]);
        let error = String::from_utf8(rcond.env_clear().output().unwrap().stderr).unwrap();
        if error.contains(IMPOSSIBLE_DIRECTORY) { Ok(()) } else { Err(error) }
    })
}

/// `load` takes the text of a configuration file and returns the error message, which lists the alternatives to an unknown name.
fn describe(load: impl Fn(&str) -> Result<(), String>) -> Facts {
    let mut facts = Facts::default();
    for setting in alternatives(&load("no_such_setting = 1").expect_err("an unknown setting is refused")) {
        let accepts = |value: &str| load(&format!("{setting} = {value}"));
        if let Some((name, _)) = TYPES.iter().find(|(_, value)| accepts(value).is_ok()) {
            facts.add(&setting, *name);
            continue;
        }
        let choices = alternatives(&accepts(r#""no_such_value""#).err().unwrap_or_default());
        for choice in choices.iter().map(|choice| format!("{choice:?}")).filter(|choice| accepts(choice).is_ok()) {
            facts.add(&setting, format!("accepts {choice}"));
        }
        if facts.properties(&setting).is_empty() {
            facts.add(&setting, "has a type that `TYPES` lacks");
        }
    }
    facts
}

/// The names in serde's "expected one of `a`, `b`".
fn alternatives(error: &str) -> Vec<String> {
    let listed = error.split_once("expected ").map_or("", |(_, listed)| listed);
    listed.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

#[test]
fn a_setting_that_is_renamed_or_changes_its_type_is_detected() {
    let only = |name: &'static str, value: &'static str| {
        describe(move |text| if text == format!("{name} = {value}") { Ok(()) } else { Err(format!("unknown field, expected `{name}`")) })
    };
    let recorded = only("limit", "500");
    assert_eq!(recorded.broken_by(&only("limit", "true")), ["limit: was `integer`, is `boolean`"]);
    assert_eq!(recorded.broken_by(&only("maximum", "500")), ["limit: was `integer`, is gone"]);
}
