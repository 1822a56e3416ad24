//! Secrets and configs as the API returns, creates and updates them.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use rcon_proto::{
    Bytes,
    secrets::SecretIdKind,
    v1::{self, PutMode, SecretKind},
};
use rcon_rules::text::id_text;
use rcon_types::{Failure, FailureKind};
use serde::Deserialize;
use serde_json::Value;

use super::spec::{Driver, Strings};
use crate::invalid;

/// The body of a request that creates or updates a secret or a config. It has no `Debug`, which would show the data.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct SecretSpec {
    /// The name.
    pub name: String,
    labels: Strings,
    data: String,
    driver: Option<Driver>,
    templating: Option<Driver>,
}

impl SecretSpec {
    /// The request that creates it.
    ///
    /// # Errors
    /// When the data is not base64, or is to come from a driver.
    pub fn create(self, kind: SecretKind) -> Result<v1::PutSecretRequest, Failure> {
        if self.driver.as_ref().is_some_and(|driver| !driver.name.is_empty()) {
            return Err(Failure::new(FailureKind::Unimplemented, "rcon has no secret drivers").hint("send the data instead"));
        }
        Ok(v1::PutSecretRequest {
            kind: kind.into(),
            mode: PutMode::Create.into(),
            data: Some(self.decoded()?),
            template_driver: self.templating.map(|driver| driver.name),
            name: self.name,
            labels: self.labels,
            ..Default::default()
        })
    }

    /// The request that replaces the labels of `current`. As in Docker, data may be sent along if it is the stored data: managers
    /// tell that by a dry run.
    ///
    /// # Errors
    /// When the name differs, or the data is not base64.
    pub fn update(self, current: &v1::Secret) -> Result<v1::PutSecretRequest, Failure> {
        if self.name != current.name {
            return Err(Self::only_labels());
        }
        Ok(v1::PutSecretRequest {
            kind: current.kind,
            name: id_text::<SecretIdKind>(&current.id),
            mode: PutMode::Update.into(),
            version: current.version,
            data: Some(self.decoded()?).filter(|data| !data.is_empty()),
            remove_labels: current.labels.keys().cloned().collect(),
            labels: self.labels,
            ..Default::default()
        })
    }

    /// The refusal of any other change than one of labels.
    #[must_use]
    pub fn only_labels() -> Failure {
        invalid("rpc error: code = InvalidArgument desc = only updates to Labels are allowed")
    }

    fn decoded(&self) -> Result<Bytes, Failure> {
        // Go's decoder skips line breaks.
        let text = self.data.replace(['\r', '\n'], "");
        STANDARD.decode(text).map(Bytes::from).map_err(|_| invalid("invalid JSON: Data is not base64"))
    }
}

/// A secret without its data, or a config with it.
#[must_use]
pub fn secret_document(view: &v1::SecretView) -> Value {
    let mut object = crate::secret::object(view);
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|name, _| ["ID", "Version", "CreatedAt", "UpdatedAt", "Spec"].contains(&name.as_str()));
    }
    object
}
