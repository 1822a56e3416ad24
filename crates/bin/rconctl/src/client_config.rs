//! Finds and reads Docker's `config.json`, as tolerantly as Docker does.

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
    sync::OnceLock,
};

use rcon_types::{
    Failure, FailureKind,
    text::{FILE_LIMIT_BYTES, read_text},
};
use serde_json::{Map, Value};

use crate::report::{Report, local};

/// The value of `--config`.
static DIRECTORY: OnceLock<PathBuf> = OnceLock::new();

/// The keys that are read, by where they are. Go matches keys in any case.
const TOP_KEYS: &[&str] = &["auths", "credsStore", "credHelpers", "proxies"];
const ENTRY_KEYS: [(&str, &[&str]); 2] = [
    ("auths", &["auth", "username", "password", "identitytoken", "registrytoken"]),
    ("proxies", &["httpProxy", "httpsProxy", "ftpProxy", "noProxy", "allProxy"]),
];

/// Uses this directory for the rest of the process.
pub fn set_directory(directory: PathBuf) {
    DIRECTORY.get_or_init(|| directory);
}

/// `--config`, else `$DOCKER_CONFIG`, else `~/.docker`.
pub fn directory() -> PathBuf {
    let from_environment = || std::env::var_os("DOCKER_CONFIG").filter(|value| !value.is_empty()).map(PathBuf::from);
    let in_home = || std::env::home_dir().unwrap_or_else(|| "/root".into()).join(".docker");
    DIRECTORY.get().cloned().or_else(from_environment).unwrap_or_else(in_home)
}

/// Reads the file as a JSON object whose known keys have their usual spelling. A missing or empty file is an empty object.
pub fn read(path: &Path) -> Result<Value, Report> {
    let text = match File::open(path).and_then(|file| read_text(file, FILE_LIMIT_BYTES)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        other => other.map_err(|error| local(format!("could not read `{}`", path.display()), &error))?,
    };
    parse(&text).map(Value::Object).map_err(|reason| {
        let failure = Failure::new(FailureKind::InvalidArgument, reason).during(format!("`{}` is malformed", path.display()));
        failure.hint("correct the file, or remove it and log in again").into()
    })
}

/// Parses the text of such a file.
pub fn parse(text: &str) -> Result<Map<String, Value>, String> {
    if text.trim().is_empty() {
        return Ok(Map::new());
    }
    let mut config = serde_json::from_str::<Option<Map<String, Value>>>(text).map_err(|error| error.to_string())?.unwrap_or_default();
    normalize(&mut config, TOP_KEYS);
    for (section, keys) in ENTRY_KEYS {
        let Some(entries) = config.get_mut(section) else { continue };
        let entries = entries.as_object_mut().ok_or_else(|| format!("`{section}` is not a JSON object"))?;
        entries.values_mut().filter_map(Value::as_object_mut).for_each(|entry| normalize(entry, keys));
    }
    Ok(config)
}

/// Gives the known keys their usual spelling, and drops those whose value is `null`.
fn normalize(object: &mut Map<String, Value>, known: &[&str]) {
    for (key, value) in std::mem::take(object) {
        match known.iter().find(|known| known.eq_ignore_ascii_case(&key)) {
            Some(_) if value.is_null() => {}
            Some(known) => _ = object.insert((*known).to_owned(), value),
            None => _ = object.insert(key, value),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read_saved(bytes: &[u8]) -> Result<Value, Report> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), bytes).unwrap();
        read(file.path())
    }

    #[test]
    fn an_empty_file_is_an_empty_configuration() {
        for text in ["", " \r\n", "\u{feff}", "null", r#"{"auths": null}"#] {
            assert_eq!(read_saved(text.as_bytes()).unwrap(), json!({}), "{text:?}");
        }
    }

    #[test]
    fn known_keys_are_read_in_any_case_and_others_are_kept() {
        let text = "\u{feff}{\r\n\"Auths\": {\"R.lan\": {\"Auth\": \"x\"}}, \"credsstore\": \"pass\", \"Other\": null}\r\n";
        let expected = json!({"auths": {"R.lan": {"auth": "x"}}, "credsStore": "pass", "Other": null});
        assert_eq!(read_saved(text.as_bytes()).unwrap(), expected);
    }

    #[test]
    fn a_malformed_or_endless_file_is_refused_with_the_cause() {
        assert!(read_saved(b"{\n,").unwrap_err().to_string().contains("line 2"));
        assert!(read_saved(br#"{"auths": []}"#).unwrap_err().to_string().contains("`auths` is not"));
        assert!(read(Path::new("/dev/zero")).unwrap_err().to_string().contains("limit"));
    }
}
