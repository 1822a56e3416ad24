//! Searches of a registry: the request, and the registry's answer.

use rcon_rules::filters::Filters;
use rcon_types::{Failure, FailureKind, go_json};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::invalid;

const DEFAULT_RESULTS: u32 = 25;
const MAX_RESULTS: u32 = 100;

/// A valid search.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Search {
    /// The registry's `HOST[:PORT]`.
    pub host: String,
    /// What to look for there.
    pub term: String,
    /// The most results to ask for.
    pub limit: u32,
    official: Option<bool>,
    automated: Option<bool>,
    min_stars: i64,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Answer {
    results: Vec<Entry>,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
struct Entry {
    name: String,
    description: String,
    star_count: i64,
    is_official: bool,
    is_automated: bool,
}

impl Search {
    /// The keys of its filters.
    pub const FILTERS: [&str; 3] = ["is-automated", "is-official", "stars"];

    /// Reads the parameters. A term that starts with a host is for that registry, any other for Docker Hub. A limit of 0 is the default.
    ///
    /// # Errors
    /// When the term is a URL, the limit is out of range, or a filter is invalid.
    pub fn parse(term: &str, limit: u32, filters: &[String]) -> Result<Self, Failure> {
        if term.contains("://") {
            return Err(invalid(format!("invalid repository name: repository name ({term}) should not have a scheme")));
        }
        if limit > MAX_RESULTS {
            return Err(invalid(format!("limit {limit} is outside the range of [1, {MAX_RESULTS}]")));
        }
        let (host, term) = match rcon_types::registry::split_host(term) {
            (rcon_types::registry::DOCKER_HUB, rest) => ("index.docker.io", rest.strip_prefix("library/").unwrap_or(rest)),
            named => named,
        };
        let filters = Filters::parse(filters, &Self::FILTERS)?;
        let stars = |text: &str| text.parse::<i64>().map_err(|_| invalid(format!("invalid filter 'stars={text}'")));
        let stars = filters.values("stars").map(stars).collect::<Result<Vec<_>, _>>()?;
        Ok(Self {
            host: host.to_owned(),
            term: term.to_owned(),
            limit: if limit == 0 { DEFAULT_RESULTS } else { limit },
            official: filters.boolean("is-official")?,
            automated: filters.boolean("is-automated")?,
            min_stars: stars.into_iter().max().unwrap_or(0),
        })
    }

    /// The entries of the registry's answer that pass the filters.
    ///
    /// # Errors
    /// When the answer is malformed.
    pub fn results(&self, answer: &[u8]) -> Result<Value, Failure> {
        let malformed =
            |error| Failure::new(FailureKind::Unavailable, format!("the search results of {} are malformed: {error}", self.host));
        let Answer { mut results } = go_json::from_slice(answer).map_err(malformed)?;
        results.retain(|entry| {
            entry.star_count >= self.min_stars
                && self.official.is_none_or(|official| official == entry.is_official)
                && self.automated.is_none_or(|automated| automated == entry.is_automated)
        });
        Ok(json!(results))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_term_chooses_the_registry() {
        for (term, expected) in [("web", "index.docker.io web"), ("library/web", "index.docker.io web"), ("r:5000/a/b", "r:5000 a/b")] {
            let search = Search::parse(term, 0, &[]).unwrap();
            assert_eq!((format!("{} {}", search.host, search.term), search.limit), (expected.to_owned(), 25));
        }
        assert!(Search::parse("http://r/web", 0, &[]).is_err() && Search::parse("web", 101, &[]).is_err());
    }

    #[test]
    fn results_are_filtered() {
        let answer = br#"{"results": [{"name": "a", "star_count": 9, "is_official": true}, {"name": "b", "description": null}]}"#;
        let count =
            |filter: &str| Ok::<_, Failure>(Search::parse("x", 0, &[filter.to_owned()])?.results(answer)?.as_array().unwrap().len());
        assert_eq!(["", "stars=9", "stars=10", "is-official=false"].map(|filter| count(filter).unwrap()), [2, 1, 0, 1]);
        assert!(count("stars=many").is_err() && count("is-official=perhaps").is_err());
    }
}
