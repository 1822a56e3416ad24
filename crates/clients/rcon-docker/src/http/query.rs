//! Query strings, read as Docker reads them.

use std::{collections::BTreeMap, convert::Infallible, str::FromStr};

use axum::{extract::FromRequestParts, http::request::Parts};
use serde::Deserialize;

use super::{ApiError, ApiResult};
use crate::limits;

/// The parameters of a request, in order.
#[derive(Debug, Clone, Default)]
pub struct Query(Vec<(String, String)>);

/// The values of one filter: a set, or in the older format a list.
#[derive(Deserialize)]
#[serde(untagged)]
enum FilterValues {
    Set(BTreeMap<String, bool>),
    List(Vec<String>),
}

impl Query {
    pub fn parse(query: &str) -> Self {
        Self(form_urlencoded::parse(query.as_bytes()).into_owned().collect())
    }

    /// All values of a parameter.
    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// The first value of a parameter, unless it is absent or empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str()).filter(|value| !value.is_empty())
    }

    /// The first value of a parameter; empty if it is absent.
    pub fn text(&self, name: &str) -> String {
        self.get(name).unwrap_or_default().to_owned()
    }

    /// A boolean that is false by default.
    pub fn flag(&self, name: &str) -> bool {
        self.flag_or(name, false)
    }

    /// A boolean: any value but an empty one, `0`, `no`, `false` and `none` is true.
    pub fn flag_or(&self, name: &str, default: bool) -> bool {
        let is_true = |value: &str| !["", "0", "no", "false", "none"].iter().any(|word| value.trim().eq_ignore_ascii_case(word));
        self.all(name).next().map_or(default, is_true)
    }

    /// A number, unless it is absent or empty.
    pub fn number<T: FromStr>(&self, name: &str) -> ApiResult<Option<T>> {
        let invalid = |value: &str| ApiError::bad_request(format!("invalid value {value:?} for {name}: not a number in range"));
        self.get(name).map(|value| value.parse().map_err(|_| invalid(value))).transpose()
    }

    /// The parameter `filters` as `KEY=VALUE` texts.
    pub fn filters(&self) -> ApiResult<Vec<String>> {
        let Some(text) = self.get("filters") else { return Ok(Vec::new()) };
        let filters: Option<BTreeMap<String, Option<FilterValues>>> = serde_json::from_str(text)
            .map_err(|_| ApiError::bad_request("invalid filter: filters must be a JSON object that maps names to lists of strings"))?;
        let mut texts = Vec::new();
        for (key, values) in filters.unwrap_or_default() {
            if key.contains('=') || key.len() > limits::MAX_FILTER_KEY_BYTES {
                return Err(ApiError::bad_request(format!("invalid filter '{key}'")));
            }
            let values = match values {
                Some(FilterValues::Set(set)) => set.into_keys().collect(),
                Some(FilterValues::List(list)) => list,
                None => Vec::new(),
            };
            texts.extend(values.iter().map(|value| format!("{key}={value}")));
        }
        Ok(texts)
    }

    /// [`Self::filters`], refusing other keys than `known` in Docker's words.
    pub fn filters_of(&self, known: &[&str]) -> ApiResult<Vec<String>> {
        let filters = self.filters()?;
        match filters.iter().filter_map(|text| text.split_once('=')).find(|(key, _)| !known.contains(key)) {
            Some((key, _)) => Err(ApiError::bad_request(format!("invalid filter '{key}'"))),
            None => Ok(filters),
        }
    }
}

impl<S: Sync> FromRequestParts<S> for Query {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self::parse(parts.uri.query().unwrap_or_default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn booleans_have_all_of_dockers_spellings() {
        let query = Query::parse("a=1&b=True&c=yes&d=0&e=False&f=None&g=");
        let flags = ["a", "b", "c", "d", "e", "f", "g", "absent"].map(|name| query.flag_or(name, true));
        assert_eq!(flags, [true, true, true, false, false, false, false, true]);
    }

    #[test]
    fn the_key_of_a_filter_has_a_limit() {
        let filters = |bytes: usize| Query::parse(&format!(r#"filters={{"{}":["x"]}}"#, "k".repeat(bytes))).filters();
        assert_eq!(filters(limits::MAX_FILTER_KEY_BYTES).unwrap().len(), 1);
        assert_eq!(filters(limits::MAX_FILTER_KEY_BYTES + 1).unwrap_err().status, 400);
    }

    #[test]
    fn filters_are_lists_or_sets() {
        let filters = |text: &str| Query::parse(&format!("filters={text}")).filters_of(&["label", "name"]);
        assert_eq!(filters(r#"{"label":{"a%3Db":true},"name":["x","y"]}"#).unwrap(), ["label=a=b", "name=x", "name=y"]);
        for empty in ["", "null", "{}", r#"{"name":null}"#] {
            assert!(filters(empty).unwrap().is_empty(), "{empty}");
        }
        assert_eq!(filters(r#"{"colour":["red"]}"#).unwrap_err().message, "invalid filter 'colour'");
        for bad in ["[]", "{", r#"{"name":"x"}"#, r#"{"name%3Dx":["y"]}"#] {
            assert_eq!(filters(bad).unwrap_err().status, 400, "{bad}");
        }
    }
}
