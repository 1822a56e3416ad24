//! Secrets and configs whose data is a template. It sees a task's placeholders, and the functions `secret`, `config` and `env`.
//!
//! A template's errors quote its text and its values. So they are withheld where the template is a secret, or has read one.

use std::cell::Cell;

use rcon_proto::{
    Bytes,
    v1::{self, SecretKind},
};
use rcon_types::Failure;

use crate::{
    invalid,
    task_template::TaskContext,
    template::{Style, Template},
};

const WITHHELD: &str = "the reason is withheld, because it could quote a secret";
const HINT: &str = "a template has the placeholders of --env, and {{secret \"TARGET\"}}, {{config \"TARGET\"}} and {{env \"NAME\"}} for \
                    the service's own files and variables";

/// What the templates of one task can read.
pub struct Sources<'a> {
    /// The placeholders.
    pub context: &'a TaskContext,
    /// `NAME=VALUE`, as the container gets them.
    pub env: &'a [String],
    /// The task's secrets and configs, as they are stored.
    pub files: &'a [(v1::SecretReference, v1::SecretData)],
}

/// Checks the syntax of a template.
///
/// # Errors
/// When it is not UTF-8, or is malformed.
pub fn check(kind: SecretKind, data: &[u8]) -> Result<(), Failure> {
    parse(data).map(drop).map_err(|why| failure(format!("the {} is not a valid template", kind.noun()), why, kind == SecretKind::Secret))
}

impl Sources<'_> {
    /// The content of each file, in order.
    ///
    /// # Errors
    /// When a template cannot be expanded.
    pub fn contents(&self) -> Result<Vec<Bytes>, Failure> {
        let content = |(used, stored): &(v1::SecretReference, v1::SecretData)| {
            if stored.template_driver.is_empty() { Ok(stored.data.clone()) } else { self.expand(used, &stored.data) }
        };
        self.files.iter().map(content).collect()
    }

    fn expand(&self, used: &v1::SecretReference, data: &[u8]) -> Result<Bytes, Failure> {
        let is_sensitive = Cell::new(used.kind() == SecretKind::Secret);
        let read = |function: &str, key: &str| match function {
            "secret" => self.file(SecretKind::Secret, key).map(str::to_owned).inspect(|_| is_sensitive.set(true)),
            "config" => self.file(SecretKind::Config, key).map(str::to_owned),
            _ => Ok(self.variable(key).to_owned()),
        };
        let render = |template: Template| template.render_as(&self.context.to_value(), Style::File(&read));
        let rendered = parse(data).and_then(|template| render(template).map_err(|failure| failure.message));
        rendered.map(Bytes::from).map_err(|why| {
            failure(format!("could not expand the template in {} `{}`", used.kind().noun(), used.name), why, is_sensitive.get())
        })
    }

    /// Empty where it is not set, as in Swarm.
    fn variable(&self, name: &str) -> &str {
        self.env.iter().rev().find_map(|variable| variable.strip_prefix(name)?.strip_prefix('=')).unwrap_or_default()
    }

    /// A file that is a template itself is not expanded, as in Swarm.
    fn file(&self, kind: SecretKind, target: &str) -> Result<&str, String> {
        let found = self.files.iter().find(|(used, _)| used.kind() == kind && (used.target == target || used.path() == target));
        let (_, stored) = found.ok_or_else(|| format!("the service has no {} with the target `{target}`", kind.noun()))?;
        str::from_utf8(&stored.data).map_err(|_| format!("{} `{target}` is not UTF-8 text", kind.noun()))
    }
}

fn parse(data: &[u8]) -> Result<Template, String> {
    Template::parse_unquoted(str::from_utf8(data).map_err(|_| "it is not UTF-8 text")?)
}

fn failure(message: String, why: String, is_sensitive: bool) -> Failure {
    invalid(if is_sensitive { WITHHELD.to_owned() } else { why }).during(message).hint(HINT)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expand(kind: SecretKind, text: &str) -> Result<Bytes, Failure> {
        let file = |kind: SecretKind, name: &str, data: &str, driver: &str| {
            let used = v1::SecretReference { kind: kind.into(), name: name.into(), target: format!("to-{name}"), ..Default::default() };
            (used, v1::SecretData { data: data.to_owned().into(), template_driver: driver.into(), ..Default::default() })
        };
        let files = [
            file(kind, "own", text, "golang"),
            file(SecretKind::Secret, "key", "5ecret", ""),
            file(SecretKind::Config, "raw", "{{x}}", ""),
        ];
        let context = TaskContext { task_slot: "2".into(), ..Default::default() };
        Sources { context: &context, env: &["A=1".into(), "AB=2".into()], files: &files }.contents().map(|mut contents| contents.remove(0))
    }

    #[test]
    fn a_template_reads_the_tasks_files_variables_and_placeholders() {
        let text = r#"{{secret "to-key"}} {{config "/to-raw"}} {{env "A"}}{{env "none"}} {{.Task.Slot}} {{"to-key" | secret | upper}}\n"#;
        assert_eq!(expand(SecretKind::Config, text).unwrap(), r"5ecret {{x}} 1 2 5ECRET\n");
    }

    #[test]
    fn a_config_says_why_it_fails_until_it_has_read_a_secret() {
        let missing = expand(SecretKind::Config, r#"{{secret "key"}}"#).unwrap_err();
        assert_eq!(missing.causes, ["the service has no secret with the target `key`"]);
        for (kind, text) in [
            (SecretKind::Config, r#"{{range secret "to-key"}}{{end}}"#),
            (SecretKind::Config, r#"{{config (secret "to-key")}}"#),
            (SecretKind::Secret, "{{.X5ecret}}"),
            (SecretKind::Secret, "{{ 5ecret ? }}"),
        ] {
            assert_eq!(expand(kind, text).unwrap_err().causes, [WITHHELD], "{text}");
        }
    }
}
