//! The API version that a request names at the start of its path.

use std::{convert::Infallible, fmt};

use axum::{extract::FromRequestParts, http::request::Parts};

use super::{ApiError, ApiResult};

/// The minor number of a version `1.N`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ApiVersion(pub u32);

impl ApiVersion {
    /// The newest version, which unversioned paths get.
    pub const CURRENT: Self = Self(50);
    /// The oldest version.
    pub const MINIMUM: Self = Self(24);

    /// Whether this is `1.minor` or later.
    pub const fn at_least(self, minor: u32) -> bool {
        self.0 >= minor
    }

    /// The version of a path, and the path without it.
    pub fn split(path: &str) -> ApiResult<(Self, &str)> {
        let versioned = path.strip_prefix("/v").and_then(|rest| rest.find('/').map(|end| rest.split_at(end)));
        let is_version = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
        let Some((text, rest)) = versioned.filter(|(text, _)| is_version(text)) else { return Ok((Self::CURRENT, path)) };
        let mut numbers = text.split('.').map(|number| if number.is_empty() { 0 } else { number.parse().unwrap_or(u32::MAX) });
        let asked = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
        if asked > (1, Self::CURRENT.0) {
            let message = format!("client version {text} is too new. Maximum supported API version is {}", Self::CURRENT);
            return Err(ApiError::bad_request(message));
        }
        if asked < (1, Self::MINIMUM.0) {
            let message = format!("client version {text} is too old. Minimum supported API version is {}", Self::MINIMUM);
            return Err(ApiError::bad_request(format!("{message}, please upgrade your client to a newer version")));
        }
        Ok((Self(asked.1), rest))
    }
}

impl fmt::Display for ApiVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "1.{}", self.0)
    }
}

impl<S: Sync> FromRequestParts<S> for ApiVersion {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(parts.extensions.get().copied().unwrap_or(Self::CURRENT))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_names_its_version_or_gets_the_current_one() {
        assert_eq!(ApiVersion::split("/v1.24/containers/json"), Ok((ApiVersion(24), "/containers/json")));
        for path in ["/volumes/v1.2/x", "/version", "/v/info", "/v1.41"] {
            assert_eq!(ApiVersion::split(path), Ok((ApiVersion::CURRENT, path)));
        }
    }

    #[test]
    fn versions_out_of_range_are_refused() {
        for (version, word) in [("1.23", "old"), ("1", "old"), ("1.51", "new"), ("2.0", "new"), ("1.99999999999", "new")] {
            let error = ApiVersion::split(&format!("/v{version}/info")).unwrap_err();
            assert!(error.message.starts_with(&format!("client version {version} is too {word}")), "{error:?}");
        }
    }
}
