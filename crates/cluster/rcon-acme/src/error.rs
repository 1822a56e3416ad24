//! What went wrong with a CA, the remedy, and what follows for the order. Pure.

use std::{error::Error, time::Duration};

use instant_acme::Problem;
use rcon_proto::v1::{CertificateProblem, CertificateProblemKind as Kind};
use rcon_types::text::escape_controls;

use crate::limits::{STORED_LINK, STORED_TEXT};

const CONNECTION_HINT: &str = "check --acme-directory, --acme-ca, and that the managers can reach the CA";
const BINDING_HINT: &str = "set the CA's credentials with --acme-eab-id and --acme-eab-secret; then run `rconctl certificate renew`";

/// A failed step.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[error("{}", .problem.message)]
pub struct AcmeError {
    /// As the route shows it.
    pub problem: CertificateProblem,
    /// What the caller does about it.
    pub consequence: Consequence,
}

/// What follows from an [`AcmeError`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Consequence {
    /// The CA has rejected a nonce, and the step can be repeated at once.
    BadNonce,
    /// It counts against no limit, and the order goes on soon.
    Retry,
    /// The order goes on after the time that the CA has asked for, if it has.
    Wait(Option<Duration>),
    /// The order has failed, which the CA may count.
    Failed,
    /// The CA does not know the account, which has to be registered again.
    UnknownAccount,
}

impl AcmeError {
    pub(crate) fn new(kind: Kind, message: &str, hint: &str, consequence: Consequence) -> Self {
        let message: String = escape_controls(message).chars().take(STORED_TEXT).collect();
        Self { problem: CertificateProblem::new(kind, message, hint), consequence }
    }

    pub(crate) fn unavailable(why: &str) -> Self {
        Self::new(Kind::CaUnavailable, &format!("could not talk to the CA: {why}"), CONNECTION_HINT, Consequence::Retry)
    }

    /// The CA has ended the order, or has answered what cannot be used.
    pub(crate) fn failed(message: &str) -> Self {
        Self::new(Kind::Other, message, "check --acme-directory; `rconctl certificate renew` tries again now", Consequence::Failed)
    }

    /// For the statuses 429 and 503.
    pub(crate) fn throttled(is_rate_limit: bool, detail: &str, wait: Option<Duration>) -> Self {
        // Let's Encrypt pauses a name that has failed for long. Waiting does not end that.
        if is_rate_limit && detail.contains("/unpause?") {
            let message: String = escape_controls(&format!("the CA has paused this name: {detail}")).chars().take(STORED_LINK).collect();
            let hint = "open that link, then run `rconctl certificate renew`";
            return Self { problem: CertificateProblem::new(Kind::Refused, message, hint), consequence: Consequence::Wait(wait) };
        }
        if is_rate_limit {
            let hint = "wait for the next attempt, or upload a certificate with `rconctl certificate create`";
            return Self::new(Kind::RateLimited, &format!("a rate limit of the CA is reached: {detail}"), hint, Consequence::Wait(wait));
        }
        Self { consequence: wait.map_or(Consequence::Retry, |_| Consequence::Wait(wait)), ..Self::unavailable(detail) }
    }

    /// The types are those of RFC 8555, section 6.7.
    pub(crate) fn of_problem(problem: &Problem) -> Self {
        let (kind, detail) = match problem.subproblems.first() {
            Some(first) => (&first.r#type, &first.detail),
            None => (&problem.r#type, &problem.detail),
        };
        let kind = kind.as_deref().and_then(|kind| kind.rsplit(':').next()).unwrap_or_default();
        let detail = detail.as_deref().unwrap_or(kind);
        let failed = |kind, what: &str, hint| Self::new(kind, &format!("{what}: {detail}"), hint, Consequence::Failed);
        match kind {
            "rateLimited" => Self::throttled(true, detail, None),
            "badNonce" => {
                Self::new(Kind::CaUnavailable, "the CA keeps rejecting its own nonces", "wait for the next attempt", Consequence::BadNonce)
            }
            "serverInternal" | "orderNotReady" => Self::unavailable(detail),
            "accountDoesNotExist" => Self { consequence: Consequence::UnknownAccount, ..Self::unavailable(detail) },
            "dns" => failed(Kind::Dns, "the CA could not resolve the name", "add public A or AAAA records for the ingress nodes"),
            "connection" => failed(
                Kind::PortClosed,
                "the CA could not connect to port 80",
                "open 80/tcp to the internet on every address of the name, IPv6 too; then run `rconctl certificate renew`",
            ),
            "caa" => failed(Kind::Refused, "a CAA record forbids this CA", "add a CAA record for it, or choose another --acme-directory"),
            "rejectedIdentifier" | "unsupportedIdentifier" => failed(
                Kind::Refused,
                "the CA does not issue certificates for this name",
                "upload one with `rconctl certificate create`, or give the route `tls=none`",
            ),
            "invalidContact" | "invalidEmail" | "unsupportedContact" => {
                failed(Kind::Refused, "the CA refuses the email address", "set another one with `rconctl swarm update --acme-email`")
            }
            "externalAccountRequired" => failed(Kind::Refused, "the CA needs external account binding", BINDING_HINT),
            _ => failed(Kind::Refused, "the CA refuses the request", "correct that, then run `rconctl certificate renew`"),
        }
    }

    /// Why an account was not registered. No type of problem stands for a wrong binding.
    pub(crate) fn of_registration(problem: &Problem, has_binding: bool) -> Self {
        let mut error = Self::of_problem(problem);
        if has_binding && problem.r#type.as_deref().is_some_and(|kind| kind.ends_with(":unauthorized") || kind.ends_with(":malformed")) {
            BINDING_HINT.clone_into(&mut error.problem.hint);
        }
        error
    }

    /// Why a challenge has failed. That always ends the order.
    pub(crate) fn of_validation(problem: &Problem) -> Self {
        let is_wrong_answer = problem.r#type.as_deref().is_some_and(|kind| kind.ends_with(":unauthorized") || kind.ends_with("Response"));
        if !is_wrong_answer {
            return Self { consequence: Consequence::Failed, ..Self::of_problem(problem) };
        }
        let message = format!("the CA has reached another server: {}", problem.detail.as_deref().unwrap_or_default());
        let hint = "point all public A and AAAA records of the name at ingress nodes; then run `rconctl certificate renew`";
        Self::new(Kind::OtherServer, &message, hint, Consequence::Failed)
    }
}

impl From<instant_acme::Error> for AcmeError {
    fn from(error: instant_acme::Error) -> Self {
        match error {
            instant_acme::Error::Api(problem) => Self::of_problem(&problem),
            instant_acme::Error::Json(_) => Self::unavailable("its response is not ACME"),
            // Our HTTP client returns these.
            instant_acme::Error::Other(other) => {
                other.downcast::<Self>().map_or_else(|other| Self::unavailable(&root_cause(&*other)), |own| *own)
            }
            other => Self::unavailable(&other.to_string()),
        }
    }
}

/// The text of the innermost error.
pub fn root_cause(mut error: &(dyn Error + 'static)) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problem(kind: &str) -> Problem {
        let r#type = Some(format!("urn:ietf:params:acme:error:{kind}"));
        Problem { r#type, detail: Some(format!("\x1b{}", "x".repeat(5_000))), status: None, subproblems: Vec::new() }
    }

    #[test]
    fn a_paused_name_shows_its_whole_link_and_can_be_renewed() {
        let link = format!("https://portal.test/sfe/v1/unpause?jwt={}", "x".repeat(900));
        let problem = AcmeError::throttled(true, &format!("Please visit: {link}"), None).problem;
        assert!(problem.message.ends_with(&link) && problem.hint.contains("open that link") && problem.kind() == Kind::Refused);
    }

    #[test]
    fn each_error_of_a_ca_has_its_kind_and_consequence_and_is_short_and_printable() {
        for (error, kind, consequence) in [
            (AcmeError::of_problem(&problem("rateLimited")), Kind::RateLimited, Consequence::Wait(None)),
            (AcmeError::of_problem(&problem("badNonce")), Kind::CaUnavailable, Consequence::BadNonce),
            (AcmeError::of_problem(&problem("accountDoesNotExist")), Kind::CaUnavailable, Consequence::UnknownAccount),
            (AcmeError::of_problem(&problem("rejectedIdentifier")), Kind::Refused, Consequence::Failed),
            (AcmeError::of_problem(&problem("unauthorized")), Kind::Refused, Consequence::Failed),
            (AcmeError::of_validation(&problem("unauthorized")), Kind::OtherServer, Consequence::Failed),
            (AcmeError::of_validation(&problem("connection")), Kind::PortClosed, Consequence::Failed),
            (AcmeError::of_validation(&problem("dns")), Kind::Dns, Consequence::Failed),
            (AcmeError::of_validation(&problem("serverInternal")), Kind::CaUnavailable, Consequence::Failed),
        ] {
            assert_eq!((error.problem.kind(), error.consequence), (kind, consequence));
            assert!(error.problem.message.len() <= STORED_TEXT && !error.problem.message.contains('\x1b'));
        }
    }
}
