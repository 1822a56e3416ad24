//! `--mount` of a service: that of a container, with placeholders such as `{{.Task.Slot}}` allowed in its values.

use rcon_proto::{
    mounts,
    v1::{self, mount::Source},
};
use rcon_types::{Failure, Mount};

use crate::invalid;

/// With a number and a dash, replaces a placeholder while the fields are parsed. It is valid in volume names and in paths.
const MARKER: &str = "rcon-placeholder-";
/// The most placeholders in one mount.
const MAX_PLACEHOLDERS: usize = 64;

/// Parses `type=…,source=…,target=…`, leaving placeholders as they are.
///
/// # Errors
/// As [`Mount::from_mount_flag`].
pub fn parse(text: &str) -> Result<v1::Mount, Failure> {
    let (masked, placeholders) = mask(text)?;
    let restore = |value: &mut String| {
        for (number, placeholder) in placeholders.iter().enumerate() {
            *value = value.replace(&format!("{MARKER}{number}-"), placeholder);
        }
    };
    let mut mount = mounts::to_wire(Mount::from_mount_flag(&masked).map_err(|error| {
        let mut message = error.to_string();
        restore(&mut message);
        invalid(message)
    })?);
    restore(&mut mount.target);
    match &mut mount.source {
        Some(Source::Volume(volume)) => {
            [&mut volume.name].into_iter().chain(volume.labels.values_mut()).chain(volume.options.values_mut()).for_each(restore);
        }
        Some(Source::Bind(bind)) => restore(&mut bind.source),
        Some(Source::Tmpfs(_)) | None => {}
    }
    if format!("{mount:?}").contains(MARKER) {
        return Err(invalid("placeholders are allowed only in source, target, and the values of volume-label and volume-opt"));
    }
    Ok(mount)
}

/// The text with markers for its placeholders, and the placeholders.
fn mask(text: &str) -> Result<(String, Vec<String>), Failure> {
    if text.contains(MARKER) {
        return Err(invalid(format!("`{MARKER}` is reserved and cannot be part of a mount")));
    }
    let (mut masked, mut placeholders, mut rest) = (String::new(), Vec::new(), text);
    while let Some((before, after)) = rest.split_once("{{") {
        let (action, after) = after.split_once("}}").ok_or_else(|| invalid("a placeholder has no closing `}}`"))?;
        if placeholders.len() == MAX_PLACEHOLDERS {
            return Err(invalid(format!("a mount has at most {MAX_PLACEHOLDERS} placeholders")));
        }
        masked += &format!("{before}{MARKER}{}-", placeholders.len());
        // Quotes are doubled inside a quoted field.
        let is_quoted = masked.matches('"').count() % 2 == 1;
        placeholders.push(["{{", &if is_quoted { action.replace("\"\"", "\"") } else { action.to_owned() }, "}}"].concat());
        rest = after;
    }
    Ok((masked + rest, placeholders))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_survive_parsing() {
        let mount = parse(r#"src={{.Service.Name}}-{{.Task.Slot}},dst=/{{.Task.Slot}},"volume-label=a={{index .Service.Labels ""b,c""}}""#);
        let v1::Mount { target, source: Some(Source::Volume(volume)), .. } = mount.unwrap() else { panic!("not a volume") };
        assert_eq!((volume.name.as_str(), target.as_str()), ("{{.Service.Name}}-{{.Task.Slot}}", "/{{.Task.Slot}}"));
        assert_eq!(volume.labels["a"], r#"{{index .Service.Labels "b,c"}}"#);
    }

    #[test]
    fn misplaced_and_unclosed_placeholders_are_refused() {
        for (text, reason) in [
            ("src=a,dst=/a,volume-driver={{.Task.Slot}}", "allowed only in"),
            ("src=a{{.Task.Slot,dst=/a", "no closing"),
            ("src=a b{{.Task.Slot}},dst=/a", "'a b{{.Task.Slot}}'"),
            ("src=rcon-placeholder-0-,dst=/a", "reserved"),
        ] {
            assert!(parse(text).unwrap_err().message.contains(reason), "{text}");
        }
    }
}
