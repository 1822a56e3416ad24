//! A CA and the cluster's account there (RFC 8555).

#[cfg(test)]
mod tests;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use hyper::{HeaderMap, header::LINK};
use instant_acme::{CertificateIdentifier, Identifier, NewOrder, OrderStatus};
use rcon_proto::v1;
use rustls::RootCertStore;
use serde::Deserialize;
use time::OffsetDateTime;
use tokio::sync::Mutex;

use crate::{
    AcmeError, Consequence, ExternalAccount, Order,
    http::Http,
    limits::{LISTED_ORDERS, NONCE_RETRIES, STORED_TEXT},
    read_roots,
    registration::{Registered, Registration},
};

/// A client for one directory. Clones share their connections.
#[derive(Clone)]
pub struct Ca {
    http: Http,
    /// Held while an order is created: Pebble can deadlock on two at a time.
    creating: Arc<Mutex<()>>,
    directory: String,
    /// Empty for the CA's default.
    profile: String,
    external: Option<ExternalAccount>,
}

/// A registered account.
#[derive(Clone)]
pub struct Account {
    ca: Ca,
    stored: v1::AcmeAccount,
    inner: instant_acme::Account,
}

/// When a CA wants a certificate to be renewed (RFC 9773).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RenewalWindow {
    /// Since 1970.
    pub start_ms: u64,
    /// Since 1970.
    pub end_ms: u64,
    /// When to ask again.
    pub retry_after: Duration,
}

impl Ca {
    /// Sends nothing yet. Blocks while it reads the host's roots.
    ///
    /// # Errors
    /// When the settings' roots cannot be read.
    pub fn new(settings: &v1::IngressSettings) -> Result<Self, AcmeError> {
        let mut roots = RootCertStore::empty();
        if settings.acme_ca_pem.is_empty() {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        } else {
            roots = read_roots(&settings.acme_ca_pem).map_err(|failure| AcmeError::unavailable(&failure.message))?;
        }
        if roots.is_empty() {
            return Err(AcmeError::unavailable("the leader has no root certificates; install the package ca-certificates"));
        }
        Ok(Self {
            http: Http::new(roots)?,
            creating: Arc::default(),
            directory: settings.directory().to_owned(),
            profile: settings.acme_profile.clone(),
            external: None,
        })
    }

    /// Sets what [`Ca::register`] binds a new account to.
    #[must_use]
    pub fn with_external_account(self, external: Option<ExternalAccount>) -> Self {
        Self { external, ..self }
    }

    /// Registers a key or finds its account, accepts the CA's terms, and sets the contact. Returns the account's `url` and `orders_url`.
    ///
    /// # Errors
    /// When the CA refuses or does not answer.
    pub async fn register(&self, key_pkcs8: &[u8], email: &str) -> Result<(String, String), AcmeError> {
        let contact = format!("mailto:{email}");
        let registration = Registration { key_pkcs8, contact: &contact, external: self.external.as_ref() };
        let Registered { url, orders_url, is_new } = with_nonce_retries(|| registration.send(&self.http, &self.directory)).await?;
        if !is_new {
            let stored = v1::AcmeAccount { url: url.clone(), key_pkcs8: key_pkcs8.to_vec().into(), ..Default::default() };
            let (account, contacts) = (self.open(self.http.clone(), &stored).await?, [contact.as_str()]);
            with_nonce_retries(|| async { Ok(account.update_contacts(&contacts).await?) }).await?;
        }
        Ok((url, orders_url))
    }

    /// Reads the directory.
    ///
    /// # Errors
    /// When the CA does not answer.
    pub async fn account(&self, stored: &v1::AcmeAccount) -> Result<Account, AcmeError> {
        Ok(Account { ca: self.clone(), stored: stored.clone(), inner: self.open(self.http.clone(), stored).await? })
    }

    async fn open(&self, http: Http, stored: &v1::AcmeAccount) -> Result<instant_acme::Account, AcmeError> {
        let (builder, key) = (instant_acme::Account::builder_with_http(Box::new(http)), stored.key_pkcs8.to_vec());
        Ok(builder.from_parts(stored.url.clone(), key.into(), self.directory.clone()).await?)
    }
}

impl Account {
    /// Orders a certificate. `replaces` is the `renewal_id` of its predecessor, which exempts the order from rate limits.
    ///
    /// # Errors
    /// With [`Consequence::Retry`] the CA may have the order nevertheless: see [`Account::find_order`].
    pub async fn new_order(&self, host: &str, replaces: Option<&str>) -> Result<Order, AcmeError> {
        self.check_profile()?;
        let (account, http) = self.recording().await?;
        let _creating = self.ca.creating.lock().await;
        let identifiers = [Identifier::Dns(host.to_owned())];
        let request = || match self.ca.profile.as_str() {
            "" => NewOrder::new(&identifiers),
            profile => NewOrder::new(&identifiers).profile(profile),
        };
        if let Some(id) = replaces.and_then(identifier) {
            let renewal = request().replaces(id);
            let renew = || async {
                match account.new_order(&renewal).await {
                    Ok(order) => Ok(Some(order)),
                    // The CA has no renewal information, does not accept this predecessor, or does not name it in its response.
                    Err(instant_acme::Error::Unsupported(_)) => Ok(None),
                    Err(instant_acme::Error::Api(problem)) if may_reject_predecessor(&problem) => Ok(None),
                    Err(instant_acme::Error::Other(other)) if !other.is::<AcmeError>() => Ok(None),
                    Err(error) => Err(AcmeError::from(error)),
                }
            };
            if let Some(order) = with_nonce_retries(renew).await? {
                return Order::new(order, http);
            }
        }
        let request = request();
        Order::new(with_nonce_retries(|| async { Ok(account.new_order(&request).await?) }).await?, http)
    }

    /// A CA without profiles would ignore the setting.
    fn check_profile(&self) -> Result<(), AcmeError> {
        let mut offered: Vec<&str> = self.inner.profiles().map(|profile| profile.name).collect();
        if self.ca.profile.is_empty() || offered.contains(&self.ca.profile.as_str()) {
            return Ok(());
        }
        offered.sort_unstable();
        let offered = if offered.is_empty() { "none".to_owned() } else { offered.join(", ") };
        let message = format!("the CA has no profile `{}`; it offers {offered}", self.ca.profile);
        let hint = "choose another with `rconctl swarm update --acme-profile`, or '' for the CA's default";
        Err(AcmeError::new(v1::CertificateProblemKind::Refused, &message, hint, Consequence::Retry))
    }

    /// The account on a client of its own, which remembers the last response.
    async fn recording(&self) -> Result<(instant_acme::Account, Http), AcmeError> {
        let http = self.ca.http.recording();
        Ok((self.ca.open(http.clone(), &self.stored).await?, http))
    }

    /// Continues an order.
    ///
    /// # Errors
    /// When the CA has forgotten it, or does not answer.
    pub async fn order(&self, url: &str) -> Result<Order, AcmeError> {
        let (account, http) = self.recording().await?;
        Order::new(account.order(url.to_owned()).await?, http)
    }

    /// The open order for a host whose URL was lost with a response or a leader. The orders in `known` belong to other hosts.
    ///
    /// Let's Encrypt lists no orders, but answers a repeated request with the open one.
    ///
    /// # Errors
    /// When the CA does not answer.
    pub async fn find_order(&self, host: &str, known: &BTreeSet<String>) -> Result<Option<Order>, AcmeError> {
        #[derive(Deserialize)]
        struct Page {
            orders: Vec<String>,
        }
        #[derive(Deserialize)]
        struct Listed {
            status: OrderStatus,
            identifiers: Vec<Identifier>,
        }
        // This reads the orders of other hosts, and Pebble can deadlock when two requests read one order.
        let http = self.ca.http.recording().exclusive();
        let account = self.ca.open(http.clone(), &self.stored).await?;
        // `instant-acme` signs a request for any URL as for an order; the response is read from the recording.
        let fetch = |url: String| {
            let (account, http) = (account.clone(), http.clone());
            async move {
                match account.order(url).await {
                    Err(instant_acme::Error::Api(problem)) if AcmeError::of_problem(&problem).consequence == Consequence::BadNonce => {
                        Err(AcmeError::of_problem(&problem))
                    }
                    Ok(_) | Err(instant_acme::Error::Json(_) | instant_acme::Error::Api(_)) => Ok(http.last_response()),
                    Err(error) => Err(AcmeError::from(error)),
                }
            }
        };
        let (mut urls, mut next) = (Vec::new(), Some(self.stored.orders_url.clone()).filter(|url| !url.is_empty()));
        for _ in 0..LISTED_ORDERS {
            let Some(url) = next else { break };
            let (headers, body) = with_nonce_retries(|| fetch(url.clone())).await?;
            let page = serde_json::from_slice::<Page>(&body).map(|page| page.orders).unwrap_or_default();
            next = next_page(&headers).filter(|_| !page.is_empty());
            urls.extend(page.into_iter().filter(|url| !known.contains(url)));
            urls.drain(..urls.len().saturating_sub(LISTED_ORDERS));
        }
        while let Some(url) = urls.pop() {
            let Ok(listed) = serde_json::from_slice::<Listed>(&with_nonce_retries(|| fetch(url.clone())).await?.1) else { continue };
            if matches!(listed.status, OrderStatus::Pending | OrderStatus::Ready)
                && listed.identifiers == [Identifier::Dns(host.to_owned())]
            {
                return self.order(&url).await.map(Some);
            }
        }
        Ok(None)
    }

    /// `None` if the CA has no renewal information.
    ///
    /// # Errors
    /// When it does not answer, or does not know the certificate.
    pub async fn renewal_window(&self, renewal_id: &str) -> Result<Option<RenewalWindow>, AcmeError> {
        let Some(id) = identifier(renewal_id) else { return Ok(None) };
        let milliseconds = |time: OffsetDateTime| u64::try_from(time.unix_timestamp()).unwrap_or(0).saturating_mul(1_000);
        match self.inner.renewal_info(&id).await {
            Ok((info, retry_after)) => {
                let window = info.suggested_window;
                Ok(Some(RenewalWindow { start_ms: milliseconds(window.start), end_ms: milliseconds(window.end), retry_after }))
            }
            Err(instant_acme::Error::Unsupported(_)) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}

/// Refuses a URL or a token that is too long for the replicated state.
pub(crate) fn storable(text: &str) -> Result<String, AcmeError> {
    if text.len() > STORED_TEXT {
        return Err(AcmeError::failed(&format!("the CA has sent a URL or a token of more than {STORED_TEXT} bytes")));
    }
    Ok(text.to_owned())
}

/// Whether an order might succeed without `replaces`. A CA that cannot find that certificate may report an internal error, at every attempt.
fn may_reject_predecessor(problem: &instant_acme::Problem) -> bool {
    let is_internal = problem.r#type.as_deref().is_some_and(|kind| kind.ends_with(":serverInternal"));
    is_internal || AcmeError::of_problem(problem).consequence == Consequence::Failed
}

/// `instant-acme` gives up after three rejected nonces.
async fn with_nonce_retries<T, F: Future<Output = Result<T, AcmeError>>>(request: impl Fn() -> F) -> Result<T, AcmeError> {
    for _ in 0..NONCE_RETRIES {
        match request().await {
            Err(error) if error.consequence == Consequence::BadNonce => {}
            result => return result,
        }
    }
    request().await
}

fn identifier(renewal_id: &str) -> Option<CertificateIdentifier<'_>> {
    let (authority, serial) = renewal_id.split_once('.')?;
    Some(CertificateIdentifier { authority_key_identifier: authority.into(), serial: serial.into() })
}

/// The URL in `Link: <URL>;rel="next"`.
fn next_page(headers: &HeaderMap) -> Option<String> {
    let links = headers.get_all(LINK).iter().filter_map(|value| value.to_str().ok()).flat_map(|value| value.split(','));
    let mut links = links.filter_map(|link| link.trim().strip_prefix('<')?.split_once('>'));
    links.find(|(_, parameters)| parameters.contains("next")).map(|(url, _)| url.to_owned())
}
