//! What people ask of one image: how it came to be, and all that its configuration says.

use std::sync::Arc;

use oci_spec::image::ImageConfiguration;

use crate::{
    digest::Digest,
    documents::{diff_ids, read_configuration},
    error::ImageError,
    image::{Image, time_ms},
    platform::Platform,
    store::ImageStore,
};

/// One image with its configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageDetails {
    /// The image.
    pub image: Arc<Image>,
    /// Its configuration as it is stored: JSON of the image specification, with what others have added to it.
    pub configuration: Vec<u8>,
    /// The digests of its layers after decompression, bottom first.
    pub diff_ids: Vec<Digest>,
    /// How it was made, oldest step first.
    pub history: Vec<Step>,
}

/// One step of an image's history.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Step {
    /// In ms since 1970; 0 when it does not say.
    pub created_ms: u64,
    /// The instruction.
    pub created_by: String,
    /// A remark.
    pub comment: String,
    /// Bytes of the files that it brought.
    pub size_bytes: u64,
}

impl ImageStore {
    /// All that is known of an image.
    ///
    /// # Errors
    /// When there is none of that name or id for that machine, or its configuration is damaged.
    pub fn describe(&self, image: &str, platform: Option<&Platform>) -> Result<ImageDetails, ImageError> {
        let image = self.resolve_checked(image, platform)?;
        let bytes = self.content.document(&image.id)?;
        let configuration = read_configuration(&self.content, &image.id)?;
        let size = |chain_id: &Digest| self.layers.note(chain_id).map_or(0, |note| note.size_bytes);
        let sizes = image.layers.iter().map(size).collect();
        let diff_ids = diff_ids(&configuration)?;
        Ok(ImageDetails { image, configuration: bytes, diff_ids, history: history(&configuration, sizes) })
    }
}

/// The steps of a configuration; those that brought files take the layers' sizes in turn.
fn history(configuration: &ImageConfiguration, sizes: Vec<u64>) -> Vec<Step> {
    let mut sizes = sizes.into_iter();
    let mut steps: Vec<Step> = Vec::new();
    for step in configuration.history().iter().flatten() {
        steps.push(Step {
            created_ms: time_ms(step.created().as_deref()),
            created_by: step.created_by().clone().unwrap_or_default(),
            comment: step.comment().clone().unwrap_or_default(),
            size_bytes: if step.empty_layer() == Some(true) { 0 } else { sizes.next().unwrap_or(0) },
        });
    }
    // Layers that no step tells of are there all the same.
    steps.extend(sizes.map(|size_bytes| Step { size_bytes, ..Step::default() }));
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_without_files_take_no_layers_size() {
        let configuration: ImageConfiguration = serde_json::from_value(serde_json::json!({
            "architecture": "amd64", "os": "linux", "rootfs": {"type": "layers", "diff_ids": []},
            "history": [{"created_by": "ADD"}, {"created_by": "ENV", "empty_layer": true}, {"created_by": "RUN", "created": "1970-01-01T00:00:01Z"}],
        }))
        .unwrap();
        let steps = history(&configuration, vec![5, 7, 9]);
        assert_eq!(steps.iter().map(|step| step.size_bytes).collect::<Vec<_>>(), [5, 0, 7, 9]);
        assert_eq!((steps[2].created_ms, steps[2].created_by.as_str()), (1000, "RUN"));
    }
}
