//! Which jobs the certificates of a state call for. Pure.

use rcon_acme::schedule;
use rcon_proto::v1;
use rcon_state::{State, migrate};

use crate::certificates::{
    changes::secret_id,
    views::{Views, acme_settings},
};

/// One task of the leader. The strings are names of certificates.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Job {
    /// Makes the account's key, or registers it.
    Account,
    /// Makes or continues an order.
    Order(String),
    RenewalInfo(String),
    /// Removes what has expired and is not used.
    Discard(String),
    /// Brings `expired` of an upload in line with the clock, which the state machine does not have.
    MarkExpiry(String),
    /// Hands an expired upload to ACME, because it has the name that its host's own certificate needs.
    TakeOver(String),
}

impl Job {
    /// Jobs of the same name write the same object, and do not run together.
    pub(super) fn name(&self) -> Option<&str> {
        match self {
            Self::Account => None,
            Self::Order(name) | Self::RenewalInfo(name) | Self::Discard(name) | Self::MarkExpiry(name) | Self::TakeOver(name) => Some(name),
        }
    }

    /// Whether `certificate renew` has cleared the problem of the last attempt.
    pub(super) fn is_requested(&self, state: &State) -> bool {
        match self {
            Self::Account => state.acme_account().is_some_and(|account| account.problem.is_none()),
            Self::Order(name) => state.certificate(name).is_some_and(|stored| stored.renewal_requested && stored.problem.is_none()),
            Self::RenewalInfo(_) | Self::Discard(_) | Self::MarkExpiry(_) | Self::TakeOver(_) => false,
        }
    }
}

/// The jobs, sorted.
pub(super) fn plan(state: &State, now_ms: u64) -> Vec<Job> {
    if !migrate::is_plannable(state) {
        return Vec::new();
    }
    let views = Views::of(state, now_ms);
    let hosts = views.acme_hosts();
    let unused = state.certificates().filter(|stored| !hosts.contains(stored.name.as_str()) && is_obsolete(state, stored, now_ms));
    let mut jobs: Vec<Job> = unused.map(|stored| Job::Discard(stored.name.clone())).collect();
    let unmarked = state.certificates().filter(|stored| has_stale_mark(stored, now_ms));
    jobs.extend(unmarked.map(|stored| Job::MarkExpiry(stored.name.clone())));
    let Some(settings) = acme_settings(state) else { return jobs };
    jobs.extend(state.certificates().filter(|stored| blocks_order(state, stored)).map(|stored| Job::TakeOver(stored.name.clone())));
    let account = state.acme_account();
    let is_usable = account.is_some_and(|account| !account.url.is_empty() && account.directory == settings.directory());
    // The key is made at once, so that nodes get its thumbprint with their first route. The CA hears of it only when a route needs it.
    let needs_job = account.is_none_or(|account| {
        let is_held = account.retry_at_ms > now_ms && account.settings == schedule::settings_hash(settings);
        let is_current = is_usable && account.email == settings.acme_email;
        !(hosts.is_empty() || is_held || is_current)
    });
    jobs.extend(needs_job.then_some(Job::Account));
    let absent = v1::Certificate::default();
    for host in hosts.into_iter().filter(|_| is_usable) {
        let stored = state.certificate(host).unwrap_or(&absent);
        if schedule::is_due(stored, settings, now_ms) {
            let may_start = schedule::hold(stored, settings, now_ms).is_none() && views.account_hold(stored).is_none();
            jobs.extend(may_start.then(|| Job::Order(host.to_owned())));
        } else if stored
            .issued
            .as_ref()
            .is_some_and(|issued| issued.directory == settings.directory() && (1..=now_ms).contains(&issued.renewal_info_at_ms))
        {
            jobs.push(Job::RenewalInfo(host.to_owned()));
        }
    }
    jobs.sort();
    jobs
}

/// An upload with a wildcard is left to its user or job, as the CA's certificate could not replace it.
fn blocks_order(state: &State, stored: &v1::Certificate) -> bool {
    stored.expired
        && stored.issued.as_ref().is_some_and(|issued| !issued.hosts.iter().any(|host| host.starts_with("*.")))
        && state.certificate_for_host(&stored.name).is_some_and(|served| served.expired)
        && state.tls_hosts().contains(stored.name.as_str())
}

fn has_stale_mark(stored: &v1::Certificate, now_ms: u64) -> bool {
    let has_expired = stored.issued.as_ref().is_some_and(|issued| issued.not_after_ms <= now_ms);
    stored.source() == v1::CertificateSource::User && stored.expired != has_expired
}

/// A certificate outlives its route until it expires, as the route may come back.
fn is_obsolete(state: &State, stored: &v1::Certificate, now_ms: u64) -> bool {
    let is_mounted = secret_id(stored).is_some_and(|id| state.services_of_secret(id).next().is_some());
    let is_over = match &stored.issued {
        Some(issued) => issued.not_after_ms <= now_ms,
        None => !schedule::has_history(stored, now_ms),
    };
    stored.source() == v1::CertificateSource::Acme && is_over && !is_mounted
}

#[cfg(test)]
mod tests {
    use rcon_acme::limits::DAY_MS;
    use rcon_proto::{convert, v1::op::Op};

    use super::*;
    use crate::{
        certificates::{
            changes,
            tests::{NOW_MS, add_routes, issue, set_acme, upload},
        },
        fixture::Fixture,
    };

    #[test]
    fn a_name_is_ordered_after_the_email_renewed_while_it_has_a_route_and_removed_when_it_has_expired() {
        let mut fixture = Fixture::new();
        let service = add_routes(&mut fixture, &["a.test", "b.own.test"]);
        upload(&mut fixture, "own", &["*.own.test"], 400);
        assert_eq!(plan(&fixture.state, NOW_MS), []);
        set_acme(&mut fixture, "https://ca.test");
        assert_eq!(plan(&fixture.state, NOW_MS), [Job::Account]);
        let (directory, email) = ("https://ca.test".to_owned(), "ops@example.org".to_owned());
        fixture.apply(vec![Op::PutAcmeAccount(v1::AcmeAccount { directory, email, url: "account".to_owned(), ..Default::default() })]);
        let name = || "a.test".to_owned();
        assert_eq!(plan(&fixture.state, NOW_MS), [Job::Order(name())]);
        issue(&mut fixture, "a.test", "https://ca.test");
        let after = |fixture: &Fixture, days| plan(&fixture.state, NOW_MS + days * DAY_MS);
        assert_eq!([0, 1, 61].map(|days| after(&fixture, days)), [vec![], vec![Job::RenewalInfo(name())], vec![Job::Order(name())]]);
        set_acme(&mut fixture, "https://other.test");
        assert_eq!(after(&fixture, 0), [Job::Account]);
        fixture.apply(vec![Op::RemoveService(convert::id_bytes(service))]);
        assert_eq!([89, 500].map(|days| after(&fixture, days)), [vec![], vec![Job::Discard(name()), Job::MarkExpiry("own".to_owned())]]);
        fixture.apply(changes::discard(fixture.state.certificate("a.test").unwrap(), NOW_MS + 500 * DAY_MS).ops);
        assert_eq!((fixture.state.certificates().count(), fixture.state.secrets().count()), (1, 1));
    }
}
