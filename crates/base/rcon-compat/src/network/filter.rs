//! `--filter` of `network ls`.

use rcon_proto::v1;
use rcon_rules::filters::Filters;
use rcon_types::{
    Failure,
    filter::{Pattern, matches_any},
};

/// What a network must be like. Values of one key are alternatives, but for labels; keys must all fit.
#[derive(Debug)]
pub struct Filter {
    filters: Filters,
    ids: Vec<Pattern>,
    names: Vec<Pattern>,
}

impl Filter {
    /// From `KEY=VALUE` texts.
    ///
    /// # Errors
    /// When a key or a value is unknown.
    pub fn parse(texts: &[String]) -> Result<Self, Failure> {
        let filters = Filters::parse(texts, &["dangling", "driver", "id", "label", "name", "scope", "type"])?;
        filters.require("dangling", &["true", "false", "1", "0"])?;
        filters.require("scope", &["local", "swarm", "global"])?;
        filters.require("type", &["custom", "builtin"])?;
        Ok(Self { ids: filters.patterns("id", Pattern::regex)?, names: filters.patterns("name", Pattern::regex)?, filters })
    }

    /// Whether it matters who is on a network.
    pub fn asks_for_use(&self) -> bool {
        self.filters.has("dangling")
    }

    /// Whether a network is wanted.
    pub fn fits(&self, network: &v1::HostNetwork) -> bool {
        let is_built_in = network.scope == "local" && matches!(network.name.as_str(), "bridge" | "host" | "none");
        self.filters.match_labels(&network.labels)
            // As in Docker, a predefined network is never dangling.
            && self.filters.any("dangling", |value| (!network.in_use && !is_built_in) == matches!(value, "true" | "1"))
            && self.filters.any("driver", |value| network.driver == value)
            && matches_any(&self.ids, &network.id)
            && matches_any(&self.names, &network.name)
            && self.filters.any("scope", |value| network.scope == value)
            && self.filters.any("type", |value| is_built_in == (value == "builtin"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(filters: &[&str]) -> Result<String, Failure> {
        let network = |name: &str, driver: &str, scope: &str, in_use| v1::HostNetwork {
            id: format!("{name}01"),
            name: name.into(),
            driver: driver.into(),
            scope: scope.into(),
            labels: [("tier".to_owned(), name.to_owned())].into(),
            in_use,
            ..Default::default()
        };
        let all = [
            network("bridge", "bridge", "local", false),
            network("front", "bridge", "local", false),
            network("back", "overlay", "swarm", true),
        ];
        let filter = Filter::parse(&filters.iter().map(|&text| text.to_owned()).collect::<Vec<_>>())?;
        Ok(all.iter().filter(|network| filter.fits(network)).map(|network| network.name.as_str()).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn networks_are_filtered_as_in_docker() {
        for (filters, expected) in [
            (&[][..], "bridge front back"),
            (&["driver=bridge"], "bridge front"),
            (&["driver=bridge", "driver=overlay", "type=custom"], "front back"),
            (&["type=builtin"], "bridge"),
            (&["name=b"], "bridge back"),
            (&["name=^(bridge|fr.*)$"], "bridge front"),
            (&["id=back0"], "back"),
            (&["scope=swarm"], "back"),
            (&["label=tier", "label=tier=front"], "front"),
            (&["dangling=true"], "front"),
            (&["dangling=false", "scope=local"], "bridge"),
        ] {
            assert_eq!(names(filters).unwrap(), expected, "{filters:?}");
        }
        for bad in ["colour=red", "name", "type=odd", "dangling=perhaps"] {
            assert!(names(&[bad]).is_err(), "{bad}");
        }
    }
}
