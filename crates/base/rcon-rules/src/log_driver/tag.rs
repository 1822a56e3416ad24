//! `--log-opt tag`: a Go template over the container, with the fields of Docker's `logger.Info`.

use std::collections::BTreeMap;

use rcon_types::Failure;
use serde_json::json;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use super::values::MAX_VALUE_BYTES;
use crate::{invalid, template::Template};

/// The fields whose keys or length differ from container to container.
const COLLECTIONS: [&str; 5] = ["ContainerLabels", "ContainerEnv", "ContainerArgs", "ExtraAttributes", "Config"];
const SHORT_ID_LENGTH: usize = 12;

/// The container that messages come from.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Origin {
    /// Its full id.
    pub id: String,
    /// Its name, without a slash.
    pub name: String,
    /// `sha256:…`
    pub image_id: String,
    /// The image as it was asked for.
    pub image_name: String,
    /// The program and its arguments.
    pub args: Vec<String>,
    /// When it was created, in ms since 1970.
    pub created_ms: u64,
    /// `KEY=VALUE`.
    pub env: Vec<String>,
    /// All of its labels.
    pub labels: BTreeMap<String, String>,
    /// The labels and variables that the log options select.
    pub attributes: BTreeMap<String, String>,
    /// The log options.
    pub options: BTreeMap<String, String>,
    /// The name of the node.
    pub hostname: String,
}

impl Origin {
    /// Renders a tag. The empty template stands for the short id.
    ///
    /// # Errors
    /// When the template is malformed, names an unknown field, or renders more than 4096 bytes.
    pub fn tag(&self, template: &str) -> Result<String, Failure> {
        if template.is_empty() {
            return Ok(short(&self.id));
        }
        let (entrypoint, args) = self.args.split_first().map_or(("", &[][..]), |(first, rest)| (first.as_str(), rest));
        let fields = json!({
            "ID": short(&self.id), "FullID": self.id, "Name": self.name,
            "ImageID": short(&self.image_id), "ImageFullID": self.image_id, "ImageName": self.image_name,
            "Command": self.args.join(" "), "Hostname": self.hostname,
            // The rules of collectors match on it.
            "DaemonName": "docker",
            "ContainerID": self.id, "ContainerName": format!("/{}", self.name), "ContainerCreated": self.created(),
            "ContainerImageID": self.image_id, "ContainerImageName": self.image_name,
            "ContainerEntrypoint": entrypoint, "ContainerArgs": args, "ContainerEnv": self.env, "ContainerLabels": self.labels,
            "ExtraAttributes": self.attributes, "Config": self.options,
        });
        let tag = parse(template)?.render(&fields)?;
        if tag.len() > MAX_VALUE_BYTES {
            return Err(invalid(format!("the tag is longer than the limit of {MAX_VALUE_BYTES} bytes")));
        }
        Ok(tag)
    }

    /// The time of its creation, as in RFC 3339.
    #[must_use]
    pub fn created(&self) -> String {
        let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(self.created_ms) * 1_000_000).ok();
        time.and_then(|time| time.format(&Rfc3339).ok()).unwrap_or_default()
    }
}

/// Checks a tag's template as far as that is possible without the container.
///
/// # Errors
/// When no container could render it.
pub fn check_tag(template: &str) -> Result<(), Failure> {
    let id = "0".repeat(64);
    let long = || "x".repeat(64);
    let sample = Origin { image_id: format!("sha256:{id}"), id, name: long(), image_name: long(), hostname: long(), ..Origin::default() };
    let checked =
        if COLLECTIONS.iter().any(|field| template.contains(field)) { parse(template).map(drop) } else { sample.tag(template).map(drop) };
    checked.map_err(|failure| Failure { message: format!("--log-opt: tag: {}", failure.message), ..failure })
}

fn parse(template: &str) -> Result<Template, Failure> {
    if template.len() > MAX_VALUE_BYTES {
        return Err(invalid(format!("the template is longer than the limit of {MAX_VALUE_BYTES} bytes")));
    }
    // In Docker this is a method, and a template can pass it nothing but nil.
    Template::parse_verbatim(&template.replace(".ExtraAttributes nil", ".ExtraAttributes"))
}

fn short(id: &str) -> String {
    id.rsplit(':').next().unwrap_or_default().chars().take(SHORT_ID_LENGTH).collect()
}
