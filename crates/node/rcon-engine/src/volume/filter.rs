//! `--filter` of volumes.

use rcon_types::filter::{self, Pattern, matches_any};

use crate::{error::EngineError, volume::VolumeRecord};

/// What a volume must be to be listed or removed: all kinds together, any one value of a kind.
#[derive(Debug, Default)]
pub(crate) struct Filters {
    names: Vec<Pattern>,
    drivers: Vec<Pattern>,
    /// Key, value where one was given, and whether it is to be there.
    labels: Vec<(String, Option<String>, bool)>,
    dangling: Option<bool>,
}

impl Filters {
    /// Parses `KEY=VALUE` filters; `known` names the keys that the verb takes.
    pub(crate) fn parse(filters: &[String], known: &[&str]) -> Result<Self, EngineError> {
        let mut parsed = Self::default();
        for filter in filters.iter().filter(|filter| !filter.is_empty()) {
            let invalid = |reason: String| EngineError::Invalid { what: "filter", reason };
            let (key, value) = filter::split(filter).ok_or_else(|| invalid(format!("`{filter}` is not KEY=VALUE")))?;
            // `label!=x` is split before the `=`.
            let (key, wanted) = key.strip_suffix('!').map_or((key.as_str(), true), |key| (key, false));
            if !known.contains(&key) || (!wanted && key != "label") {
                return Err(invalid(format!("unknown filter `{key}`; valid filters: {}", known.join(", "))));
            }
            match key {
                "name" => parsed.names.push(Pattern::regex(value).map_err(|error| invalid(error.to_string()))?),
                "driver" => parsed.drivers.push(Pattern::regex(value).map_err(|error| invalid(error.to_string()))?),
                "dangling" => {
                    let truth = match value {
                        "true" | "1" => true,
                        "false" | "0" => false,
                        _ => return Err(invalid(format!("dangling must be true or false, not `{value}`"))),
                    };
                    parsed.dangling = Some(truth);
                }
                _ => {
                    let (label, value) = value.split_once('=').map_or((value, None), |(label, value)| (label, Some(value.to_owned())));
                    parsed.labels.push((label.to_owned(), value, wanted));
                }
            }
        }
        Ok(parsed)
    }

    /// Whether a volume passes.
    pub(crate) fn accept(&self, volume: &VolumeRecord, is_used: bool) -> bool {
        let has = |label: &String, value: &Option<String>| {
            volume.labels.get(label).is_some_and(|found| value.as_ref().is_none_or(|value| value == found))
        };
        matches_any(&self.names, volume.name.as_str())
            && matches_any(&self.drivers, &volume.driver)
            && self.labels.iter().all(|(label, value, wanted)| has(label, value) == *wanted)
            && self.dangling.is_none_or(|dangling| dangling != is_used)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::volume::tests::volume;

    const ALL: &[&str] = &["name", "driver", "label", "dangling"];

    #[test]
    fn filters_of_one_kind_widen_and_of_several_kinds_narrow() {
        let mut data = volume("web-data");
        data.labels.insert("tier".into(), "db".into());
        for (filters, is_used, accepted) in [
            (&[][..], true, true),
            (&["name=data"], true, true),
            (&["name=logs", "name=data"], true, true),
            (&["name=^web-.*a$"], true, true),
            (&["name=^data"], true, false),
            (&["name=data", "driver=rclone"], true, false),
            (&["label=tier"], true, true),
            (&["label=tier=web"], true, false),
            (&["label!=tier=web"], true, true),
            (&["label!=tier"], true, false),
            (&["dangling=true"], true, false),
            (&["dangling=true"], false, true),
            (&["dangling=false"], false, false),
        ] {
            let texts: Vec<String> = filters.iter().map(|&filter: &&str| filter.to_owned()).collect();
            assert_eq!(Filters::parse(&texts, ALL).unwrap().accept(&data, is_used), accepted, "{filters:?}");
        }
    }

    #[test]
    fn a_filter_that_is_none_is_refused() {
        for filter in ["name", "colour=red", "name!=x", "dangling=maybe"] {
            assert!(Filters::parse(&[filter.to_owned()], ALL).is_err(), "{filter}");
        }
        assert!(Filters::parse(&["dangling=true".into()], &["label"]).is_err());
    }
}
