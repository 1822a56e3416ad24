//! Which cached steps a later build has run again.

use std::collections::{BTreeMap, BTreeSet};

/// A cached step, as its image's configuration describes it.
#[derive(Debug)]
pub struct Step {
    id: String,
    /// The id of the image before it; empty on `scratch`.
    parent: String,
    /// The instruction with its inputs, and whether it has a layer.
    key: String,
}

impl Step {
    /// None for a base image that Buildah's cache would not take for a step.
    #[must_use]
    pub fn read(id: &str, configuration: &[u8]) -> Option<Self> {
        let document: serde_json::Value = serde_json::from_slice(configuration).ok()?;
        let parent = document["parent"].as_str().unwrap_or_default().trim_start_matches("sha256:");
        let (last, earlier) = document["history"].as_array()?.split_last()?;
        let key = format!("{} {}", last["empty_layer"], last["created_by"].as_str()?);
        let is_step = document["container"].is_string() && (!parent.is_empty() || earlier.is_empty());
        is_step.then(|| Self { id: id.to_owned(), parent: parent.to_owned(), key })
    }
}

/// The ids of the steps that were run again later, and of those that follow them, the latest first.
/// `steps` is in the order in which they were added.
#[must_use]
pub fn superseded(steps: &[Step]) -> Vec<String> {
    let latest: BTreeMap<_, _> = steps.iter().map(|step| ((&step.parent, &step.key), &step.id)).collect();
    let mut ids = BTreeSet::new();
    for step in steps {
        if ids.contains(&step.parent) || *latest[&(&step.parent, &step.key)] != step.id {
            ids.insert(&step.id);
        }
    }
    steps.iter().rev().filter(|step| ids.contains(&step.id)).map(|step| step.id.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_that_was_run_again_is_superseded_with_what_follows_it() {
        let step = |(id, parent, instruction): (&str, &str, &str)| {
            let history = serde_json::json!([{"created_by": "earlier"}, {"created_by": instruction}]);
            Step::read(id, serde_json::json!({"container": "c", "parent": parent, "history": history}).to_string().as_bytes())
        };
        let images = [
            ("base", "", "CMD sh"),
            ("old", "sha256:base", "update"),
            ("child", "sha256:old", "install"),
            ("other", "sha256:base", "make"),
            ("base2", "", "CMD sh"),
            ("elsewhere", "sha256:base2", "update"),
            ("new", "sha256:base", "update"),
            ("new child", "sha256:new", "install"),
        ];
        assert_eq!(superseded(&images.into_iter().filter_map(step).collect::<Vec<_>>()), ["child", "old"]);
    }
}
