//! Who may use the dashboard. Pure: secrets are passed in.
//!
//! Every local user and every web page can connect to the loopback. A token, printed on the terminal, is exchanged once for a session
//! key. The page keeps that key in its origin's storage and sends it as a header; a cookie would go to all other ports of the host too.

use std::collections::VecDeque;

use subtle::ConstantTimeEq;

use crate::limits;

/// The valid token and session keys.
pub struct Access {
    token: String,
    sessions: VecDeque<String>,
}

impl Access {
    pub const fn new(token: String) -> Self {
        Self { token, sessions: VecDeque::new() }
    }

    /// If `offered` is the token, admits `session` from now on and replaces the token with `next_token`.
    pub fn redeem(&mut self, offered: &str, session: &str, next_token: &str) -> bool {
        if !is_same(offered, &self.token) {
            return false;
        }
        next_token.clone_into(&mut self.token);
        self.sessions.truncate(limits::SESSIONS - 1);
        self.sessions.push_front(session.to_owned());
        true
    }

    pub fn admits(&self, offered: &str) -> bool {
        self.sessions.iter().any(|session| is_same(offered, session))
    }
}

fn is_same(offered: &str, secret: &str) -> bool {
    offered.as_bytes().ct_eq(secret.as_bytes()).into()
}

/// Whether the headers `Host` and `Origin` name this server. Any other name may be a site whose DNS record points at the loopback.
pub fn is_own_site(host: &str, origin: Option<&str>, port: u16) -> bool {
    // Browsers leave out the default port.
    let name = host.strip_suffix(&format!(":{port}")).or((port == 80).then_some(host));
    matches!(name, Some("127.0.0.1" | "localhost")) && origin.is_none_or(|origin| origin.strip_prefix("http://") == Some(host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_opens_one_session_and_is_no_session_key() {
        let mut access = Access::new("first".to_owned());
        assert!(!access.admits("first") && !access.admits(""));
        assert!(!access.redeem("", "a", "second") && !access.redeem("firs", "a", "second") && !access.admits("a"));
        assert!(access.redeem("first", "a", "second"));
        assert!(!access.redeem("first", "b", "third") && !access.redeem("a", "b", "third"));
        assert!(access.admits("a") && !access.admits("b") && !access.admits("second"));
    }

    #[test]
    fn the_oldest_session_makes_room() {
        let mut access = Access::new("t".to_owned());
        (0..=limits::SESSIONS).for_each(|number| assert!(access.redeem("t", &number.to_string(), "t")));
        assert!(!access.admits("0") && access.admits("1") && access.admits(&limits::SESSIONS.to_string()));
    }

    #[test]
    fn only_the_loopback_with_this_port_is_the_own_site() {
        assert!(is_own_site("127.0.0.1:8000", None, 8000) && is_own_site("localhost:8000", Some("http://localhost:8000"), 8000));
        assert!(is_own_site("127.0.0.1", None, 80));
        for host in ["", "127.0.0.1", "127.0.0.1:8001", "127.0.0.1:18000", "site.example:8000", "localhost.site.example:8000"] {
            assert!(!is_own_site(host, None, 8000), "{host}");
        }
        for origin in ["null", "http://127.0.0.1:8001", "http://site.example"] {
            assert!(!is_own_site("127.0.0.1:8000", Some(origin), 8000), "{origin}");
        }
    }
}
