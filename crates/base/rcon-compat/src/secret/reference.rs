//! A service's references to secrets and configs: `--secret` and `--config`, and Docker's document of one.

use rcon_proto::{
    secrets::{DEFAULT_MODE, SecretIdKind},
    v1::{self, SecretKind},
};
use rcon_rules::text::id_text;
use rcon_types::Failure;
use serde_json::{Value, json};

use crate::invalid;

/// Parses `NAME`, or `source=NAME[,target=PATH][,uid=N][,gid=N][,mode=0400]`.
///
/// # Errors
/// When a field is unknown or malformed, or the source is missing.
pub fn parse(kind: SecretKind, text: &str) -> Result<v1::SecretReference, Failure> {
    let mut reference = v1::SecretReference { kind: kind.into(), ..Default::default() };
    for field in text.split(',') {
        let whole = (field == text).then_some(("source", field));
        let (key, value) = field.split_once('=').or(whole).ok_or_else(|| invalid(format!("`{field}` is not KEY=VALUE")))?;
        let number = || value.parse().map_err(|_| invalid(format!("{key} must be a number, not `{value}`")));
        match key.to_ascii_lowercase().as_str() {
            "source" | "src" => value.clone_into(&mut reference.name),
            "target" => value.clone_into(&mut reference.target),
            "uid" => reference.uid = number()?,
            "gid" => reference.gid = number()?,
            "mode" => {
                reference.mode = Some(mode(value).ok_or_else(|| invalid("mode must be an octal number with a leading 0, such as 0440"))?)
            }
            _ => return Err(invalid(format!("`{key}` is unknown; valid values: source, target, uid, gid and mode"))),
        }
    }
    if reference.name.is_empty() {
        return Err(invalid(format!("the name of the {} is missing: give NAME or source=NAME", kind.noun())));
    }
    Ok(reference)
}

/// As in Docker, a number without a leading 0 is decimal.
fn mode(text: &str) -> Option<u32> {
    let octal = text.strip_prefix("0o").or_else(|| text.starts_with('0').then_some(text));
    octal.map_or_else(|| text.parse(), |digits| u32::from_str_radix(digits, 8)).ok().filter(|mode| *mode <= 0o777)
}

/// The list `Secrets` or `Configs` of a `ContainerSpec`.
#[must_use]
pub fn objects(kind: SecretKind, references: &[v1::SecretReference]) -> Value {
    let (id_key, name_key) = match kind {
        SecretKind::Secret => ("SecretID", "SecretName"),
        SecretKind::Config => ("ConfigID", "ConfigName"),
    };
    let object = |used: &v1::SecretReference| {
        let mode = used.mode.unwrap_or(DEFAULT_MODE);
        json!({
            "File": {"Name": used.target, "UID": used.uid.to_string(), "GID": used.gid.to_string(), "Mode": mode},
            id_key: id_text::<SecretIdKind>(&used.secret_id),
            name_key: used.name,
            "DataVersion": used.data_version,
        })
    };
    references.iter().filter(|used| used.kind() == kind).map(object).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_give_a_path_an_owner_and_a_mode() {
        for (kind, text, expected) in [
            (SecretKind::Secret, "key", ("/run/secrets/key", 0, 0, None)),
            (SecretKind::Config, "site.conf", ("/site.conf", 0, 0, None)),
            (SecretKind::Secret, "src=key,target=tls/key,UID=33,gid=34,mode=0440", ("/run/secrets/tls/key", 33, 34, Some(0o440))),
            (SecretKind::Config, "source=site,target=/etc/a=b,mode=292", ("/etc/a=b", 0, 0, Some(0o444))),
            (SecretKind::Secret, "source=key,mode=0", ("/run/secrets/key", 0, 0, Some(0))),
        ] {
            let parsed = parse(kind, text).unwrap();
            assert_eq!((parsed.path().as_str(), parsed.uid, parsed.gid, parsed.mode), expected);
        }
    }

    #[test]
    fn mistakes_say_what_is_expected() {
        for (text, reason) in [
            ("", "missing"),
            ("target=a", "missing"),
            ("key,target=a", "KEY=VALUE"),
            ("src=a,uid=www", "number"),
            ("src=a,mode=644", "leading 0"),
            ("src=a,mode=0999", "octal"),
            ("src=a,owner=1", "valid values"),
        ] {
            assert!(parse(SecretKind::Secret, text).unwrap_err().message.contains(reason), "{text}");
        }
    }
}
