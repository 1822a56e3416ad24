//! Where a redirect leads, and which hosts may see the credentials of a request (RFC 9110, section 15.4).

use reqwest::{Method, Response, StatusCode, Url, header::LOCATION};

use super::http::header;
use crate::{limits::REDIRECTS, transfer::RegistryError};

/// The redirects of one request.
#[derive(Default)]
pub(super) struct Redirects {
    followed: u32,
}

impl Redirects {
    /// The URL to repeat the request at, if the response is a redirect.
    pub(super) fn follow(&mut self, method: &Method, response: &Response) -> Result<Option<Url>, RegistryError> {
        let Some(url) = target(method, response.url(), response.status(), header(response, LOCATION.as_str()))? else { return Ok(None) };
        self.followed += 1;
        if self.followed > REDIRECTS {
            return Err(RegistryError::Other(format!("it redirects more than {REDIRECTS} times")));
        }
        Ok(Some(url))
    }
}

/// The method never changes: the 200 of a GET must not count as the success of a write. A write therefore does not follow a 303.
pub(super) fn target(method: &Method, from: &Url, status: StatusCode, location: Option<&str>) -> Result<Option<Url>, RegistryError> {
    let is_redirect = matches!(status.as_u16(), 301 | 302 | 307 | 308) || (status == StatusCode::SEE_OTHER && method.is_safe());
    let Some(location) = location.filter(|_| is_redirect) else { return Ok(None) };
    // The location is not quoted, because it may have a signature.
    let url = from.join(location).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    url.map(Some).ok_or_else(|| RegistryError::Other("it redirects to a location that is not an HTTP URL".to_owned()))
}

/// Whether credentials for `owner` may be sent to `url`: it is the same origin, or its upgrade from port 80 to TLS on port 443.
pub(super) fn shares_credentials(owner: &Url, url: &Url) -> bool {
    let is_upgrade = (owner.scheme(), url.scheme()) == ("http", "https") && owner.port().is_none() && url.port().is_none();
    owner.origin() == url.origin() || (is_upgrade && owner.host() == url.host())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url(text: &str) -> Url {
        text.parse().unwrap()
    }

    #[test]
    fn a_redirect_leads_to_an_http_url_and_turns_no_write_into_a_read() {
        let next = |method: Method, status, location| {
            let found = target(&method, &url("https://r.test/v2/web/x"), StatusCode::from_u16(status).unwrap(), location);
            found.map(|url| url.map(String::from).unwrap_or_default()).map_err(drop)
        };
        assert_eq!(next(Method::GET, 307, Some("/edge?sig=1")), Ok("https://r.test/edge?sig=1".into()));
        assert_eq!(next(Method::HEAD, 303, Some("//cdn.test/b")), Ok("https://cdn.test/b".into()));
        assert_eq!(next(Method::PUT, 301, Some("y")), Ok("https://r.test/v2/web/y".into()));
        assert_eq!(next(Method::PUT, 303, Some("y")), Ok(String::new()));
        assert_eq!(next(Method::POST, 202, Some("upload")), Ok(String::new()));
        assert_eq!(next(Method::GET, 302, None), Ok(String::new()));
        assert_eq!(next(Method::GET, 302, Some("ftp://r.test/b")), Err(()));
    }

    #[test]
    fn credentials_stay_with_their_origin() {
        for (owner, other, expected) in [
            ("https://r.test/v2/", "https://r.test:443/edge", true),
            ("http://r.test/v2/", "https://r.test/v2/", true),
            ("https://r.test/v2/", "http://r.test/v2/", false),
            ("https://r.test/v2/", "https://cdn.r.test/v2/", false),
            ("https://r.test/v2/", "https://r.test:9000/v2/", false),
            ("http://r.test:5000/v2/", "https://r.test/v2/", false),
            ("http://r.test/v2/", "https://s.test/v2/", false),
        ] {
            assert_eq!(shares_credentials(&url(owner), &url(other)), expected, "{owner} {other}");
        }
    }
}
