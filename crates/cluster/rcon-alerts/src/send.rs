//! The requests to receivers. An error has no part of the URL, and nothing of the response but its status, as a body may echo the URL.

use std::time::Duration;

use rcon_acme::{retry_after, root_cause, web_client};
use rcon_proto::v1;
use reqwest::{Client, RequestBuilder, Url};

use crate::{
    format::{Notification, Source, one_line},
    limits,
};

/// Why a request has failed.
#[derive(Debug)]
pub struct SendError {
    /// It is safe to store and to log.
    pub reason: String,
    /// The pause that the receiver asks for, or zero.
    pub retry_after: Duration,
}

impl SendError {
    /// A failure after which the receiver has asked for no pause.
    #[must_use]
    pub fn new(reason: &str) -> Self {
        Self { reason: one_line(reason, limits::TEXT_BYTES), retry_after: Duration::ZERO }
    }
}

/// An HTTP client for receivers.
pub struct Sender(Client);

impl Sender {
    /// Blocks while it reads the host's root certificates.
    ///
    /// # Errors
    /// When TLS cannot be set up.
    pub fn new() -> Result<Self, SendError> {
        web_client(limits::REQUEST_TIMEOUT).map(Self).map_err(|reason| SendError::new(&reason))
    }

    /// Posts a message to the alert URL.
    ///
    /// # Errors
    /// Unless the receiver answers with a 2xx status in time.
    pub async fn post(&self, settings: &v1::Alerting, notification: &Notification, source: &Source) -> Result<(), SendError> {
        let (mut url, payload) = (parse(&settings.alert_url)?, notification.payload(settings.format(), source));
        for (name, value) in payload.query {
            if !url.query_pairs().any(|(given, _)| given == name) {
                url.query_pairs_mut().append_pair(name, &value);
            }
        }
        let request = payload.headers.into_iter().fold(self.0.post(url.clone()), |request, (name, value)| request.header(name, value));
        send(request.body(payload.body), &url).await
    }

    /// Calls the heartbeat URL.
    ///
    /// # Errors
    /// Unless the receiver answers with a 2xx status in time.
    pub async fn heartbeat(&self, url: &str) -> Result<(), SendError> {
        let url = parse(url)?;
        send(self.0.get(url.clone()), &url).await
    }
}

fn parse(url: &str) -> Result<Url, SendError> {
    Url::parse(url).map_err(|error| SendError::new(&error.to_string()))
}

async fn send(request: RequestBuilder, url: &Url) -> Result<(), SendError> {
    let response = request.send().await.map_err(|error| {
        if error.is_timeout() {
            return SendError::new(&format!("the receiver did not answer within {} s", limits::REQUEST_TIMEOUT.as_secs()));
        }
        SendError::new(&explain(&root_cause(&error.without_url()), url))
    })?;
    let status = response.status();
    if status.is_success() {
        return Ok(());
    }
    let note = if status.is_redirection() { ", and redirects are not followed" } else { "" };
    let retry_after = retry_after(response.headers()).unwrap_or_default().min(limits::MAX_RETRY_AFTER);
    Err(SendError { reason: format!("the receiver answered {status}{note}"), retry_after })
}

fn explain(cause: &str, url: &Url) -> String {
    if cause.contains("UnknownIssuer") {
        return "the receiver's certificate is from an unknown CA; add that CA to the system's trust store on each manager".to_owned();
    }
    // An error of TLS names the host, which is the secret part with some receivers.
    format!("the request failed: {}", cause.replace(url.host_str().unwrap_or("HOST"), "HOST"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receivers_unknown_ca_has_a_remedy_and_its_host_is_not_named() {
        let url = parse("https://secret.test/").unwrap();
        assert!(explain("invalid peer certificate: UnknownIssuer", &url).contains("trust store"));
        assert_eq!(explain("not valid for secret.test", &url), "the request failed: not valid for HOST");
    }
}
