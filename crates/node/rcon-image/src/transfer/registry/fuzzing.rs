//! The parsers of the registry client, for `fuzz/`.

use reqwest::{
    Method, StatusCode, Url,
    header::{HeaderMap, HeaderValue, WWW_AUTHENTICATE},
};
use time::OffsetDateTime;

use super::{auth::Challenge, next_page, proxy::Proxies, redirect, retry::Retry};
use crate::transfer::RegistryError;

/// Reads the text as each header and body that a registry sends, and as each proxy variable.
pub fn parse_registry_input(text: &str) {
    let url: Url = "https://registry.test/v2/".parse().expect("a constant URL");
    if let Ok(value) = HeaderValue::from_str(text) {
        Challenge::of(&HeaderMap::from_iter([(WWW_AUTHENTICATE, value)]));
    }
    next_page(&url, text);
    let _ = redirect::target(&Method::GET, &url, StatusCode::FOUND, Some(text));
    Retry::of_status(StatusCode::TOO_MANY_REQUESTS, Some(text), OffsetDateTime::UNIX_EPOCH);
    let message = RegistryError::of_response(400, text.as_bytes()).to_string();
    assert!(!message.contains(char::is_control), "{message:?}");
    let _ = Proxies::from_variables(|_| Some(text.to_owned())).for_url(&url);
}
