//! The configuration of an image: read from the base, changed by instructions, and written when the steps have run.
//!
//! Nothing here depends on the time of the build. Dates come from the results of steps, which the cache keeps.

mod document;

pub(crate) use document::{Defaults, Empty, Healthcheck};
use document::{Document, History};
use rcon_oci::platform::PlatformName;
use rcon_types::{Failure, FailureKind};
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use crate::graph::{StepId, StepResult};

/// Tools that read an image's history recognise its format by this comment.
const HISTORY_COMMENT: &str = "buildkit.dockerfile.v0";

/// A configuration whose new layers and dates are still unknown.
#[derive(Debug, Clone, Default)]
pub(crate) struct Configuration {
    /// Its history and layers are those of the base image.
    pub document: Document,
    /// The history that the build adds.
    pub entries: Vec<Entry>,
    /// `SOURCE_DATE_EPOCH` as RFC 3339: the date of all that the build adds.
    pub fixed_date: Option<String>,
}

/// An instruction in the history.
#[derive(Debug, Clone)]
pub(crate) struct Entry {
    pub created_by: String,
    pub step: Option<StepId>,
}

impl Configuration {
    /// That of `FROM scratch`.
    pub fn scratch(platform: &PlatformName) -> Self {
        let mut configuration = Self::default();
        configuration.set_platform(platform.clone());
        configuration.document.config.working_dir = "/".to_owned();
        configuration
    }

    /// That of a base image.
    pub fn parse(json: &[u8]) -> Result<Self, serde_json::Error> {
        let mut document = Document::parse(json)?;
        // Readers pair the history with the layers by position, and the history is optional.
        let mut layers = document.rootfs.diff_ids.len();
        for entry in document.history.iter_mut().filter(|entry| !entry.empty_layer) {
            entry.empty_layer = layers == 0;
            layers = layers.saturating_sub(1);
        }
        document.history.extend(vec![History { created: document.created.clone(), ..History::default() }; layers]);
        Ok(Self { document, ..Self::default() })
    }

    pub fn platform(&self) -> PlatformName {
        PlatformName::new(&self.document.os, &self.document.architecture, &self.document.variant)
    }

    pub fn set_platform(&mut self, platform: PlatformName) {
        let document = &mut self.document;
        (document.os, document.architecture, document.variant) = (platform.os, platform.architecture, platform.variant);
    }

    /// Roughly the memory that a copy takes.
    pub fn size_bytes(&self) -> usize {
        let entries: usize = self.entries.iter().map(|entry| size_of::<Entry>() + entry.created_by.len()).sum();
        entries + self.document.size_bytes()
    }

    /// The finished JSON. An instruction without a step has the date of the step before it, else of the first step, else of the base.
    pub fn render(&self, result: &dyn Fn(StepId) -> Option<StepResult>) -> Result<Vec<u8>, Failure> {
        let missing = || Failure::new(FailureKind::Internal, "a step of the image has no result");
        let results = self.entries.iter().map(|entry| entry.step.map(|step| result(step).ok_or_else(missing)).transpose());
        let results = results.collect::<Result<Vec<_>, _>>()?;
        let date_of = |result: Option<&StepResult>| self.fixed_date.clone().or_else(|| date(result?.created_ms.into()));

        let mut document = self.document.clone();
        document.created = date_of(results.iter().flatten().next()).or(document.created);
        for (entry, result) in self.entries.iter().zip(results) {
            document.created = date_of(result.as_ref()).or(document.created);
            let diff_id = result.and_then(|result| result.diff_id);
            document.history.push(History {
                created: document.created.clone(),
                created_by: entry.created_by.clone(),
                author: String::new(),
                comment: HISTORY_COMMENT.to_owned(),
                empty_layer: diff_id.is_none(),
            });
            document.rootfs.diff_ids.extend(diff_id);
        }
        serde_json::to_vec(&document).map_err(|error| Failure::from_error(FailureKind::Internal, &error))
    }
}

/// Milliseconds since 1970 as RFC 3339; none beyond its years.
pub(crate) fn date(ms: i128) -> Option<String> {
    OffsetDateTime::from_unix_timestamp_nanos(ms.checked_mul(1_000_000)?).ok()?.format(&Rfc3339).ok()
}
