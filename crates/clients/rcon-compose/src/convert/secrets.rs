//! `secrets` and `configs`

use std::collections::BTreeSet;

use rcon_proto::{
    secrets::TEMPLATE_DRIVER,
    v1::{self, SecretKind},
};

use super::{Converter, field::Field};
use crate::{Secret, node::Value, stack::Source};

const SECTIONS: [(&str, SecretKind); 2] = [("secrets", SecretKind::Secret), ("configs", SecretKind::Config)];

impl<'a> Converter<'a> {
    pub(super) fn secret_references(&mut self, service: Field<'a>) -> Vec<v1::SecretReference> {
        let (mut references, mut paths) = (Vec::new(), BTreeSet::new());
        for (section, kind) in SECTIONS {
            for item in service.get(section).items() {
                let Some(key) = item.require("source") else { continue };
                let definition = self.definition(section, key, item);
                let permissions = |text: &str| text.parse::<u32>().ok().filter(|mode| *mode <= 0o777);
                let reference = v1::SecretReference {
                    kind: kind.into(),
                    name: self.object_name(key, definition),
                    target: item.get("target").text().filter(|target| !target.is_empty()).unwrap_or(key).to_owned(),
                    uid: item.get("uid").count().unwrap_or(0),
                    gid: item.get("gid").count().unwrap_or(0),
                    mode: item.get("mode").parse("permissions in octal, such as 0440", permissions),
                    ..Default::default()
                };
                if !paths.insert(reference.path()) {
                    item.error(format!("another secret or config is at {}", reference.path()), "give it another `target`");
                }
                references.push(reference);
            }
        }
        references
    }

    /// An `auth` that is the key of one of the file's secrets gets that secret's name. Any other is a name in the cluster already.
    pub(super) fn password_files(&mut self, service: Field<'a>, spec: &mut v1::ServiceSpec) {
        let Some(Value::Map(secrets)) = self.root.peek("secrets").map(|secrets| &secrets.value) else { return };
        for route in spec.routes.iter_mut().filter(|route| !route.auth.is_empty()) {
            if let Some((key, _)) = secrets.get_key_value(&route.auth) {
                let definition = self.definition("secrets", key, service);
                route.auth = self.object_name(key, definition);
            }
        }
    }

    pub(super) fn secrets(&self) -> Vec<Secret> {
        let (mut secrets, mut names) = (Vec::new(), BTreeSet::new());
        for (section, kind) in SECTIONS {
            for (key, definition) in self.root.get(section).entries() {
                // A secret that only builds read is not stored in the cluster.
                if kind == SecretKind::Secret && self.build_secrets.contains(key) && !self.used.contains(&(section, key)) {
                    continue;
                }
                let name = self.object_name(key, definition);
                let (position, labels, template_driver) = (definition.position.clone(), Default::default(), String::new());
                let mut secret = Secret { position, kind, name, labels, template_driver, source: Source::External };
                if !definition.get("external").is_true() {
                    if definition.get("driver").is_present() {
                        definition.error("secrets have no drivers", "remove `driver`, and give it a `file` or an `environment`");
                        continue;
                    }
                    let Some(source) = self.source(definition, kind) else { continue };
                    secret.source = source;
                    secret.labels = self.labels(definition.get("labels"));
                    secret.template_driver =
                        definition.get("template_driver").choice(&[TEMPLATE_DRIVER], |name| name).unwrap_or_default().to_owned();
                    if !names.insert((section, secret.name.clone())) {
                        definition.error(format!("another {} has the name `{}`", kind.noun(), secret.name), "rename one of them");
                    }
                } else if !self.used.contains(&(section, key)) {
                    definition.ignore("no service uses it");
                    continue;
                }
                secrets.push(secret);
            }
        }
        secrets
    }

    pub(super) fn source(&self, definition: Field<'a>, kind: SecretKind) -> Option<Source> {
        let variable = definition.get("environment");
        match (definition.get("file").text(), variable.text(), definition.get("content").text()) {
            (Some(file), None, None) => return Some(Source::File(file.into())),
            (None, None, Some(content)) => return Some(Source::Text(content.to_owned())),
            (None, Some(name), None) => match variable.position.scope.variable(self.host, name) {
                Some(value) => return Some(Source::Text(value)),
                None => variable.error(format!("the variable {name} is not set"), "set it in the environment or in .env"),
            },
            _ => {
                let keys = if kind == SecretKind::Config { "`file`, `content`, `environment`" } else { "`file`, `environment`" };
                definition
                    .error(format!("a {} needs exactly one source", kind.noun()), format!("give it one of {keys} and `external: true`"));
            }
        }
        None
    }
}
