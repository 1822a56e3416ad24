//! Checks a change of the cluster's settings for routes, and applies it. Pure. A refusal names the flag of `rconctl swarm update`.

use rcon_proto::{routes::subnet, v1};
use rcon_types::{Failure, FailureKind};

/// RFC 5321, section 4.5.3.1.3.
const MAX_EMAIL_BYTES: usize = 254;
const MAX_URL_BYTES: usize = 2048;
const MAX_CA_BYTES: usize = 64 << 10;
/// The most constraints, and the most trusted proxies.
const MAX_LIST_ENTRIES: usize = 256;
const MAX_ENTRY_BYTES: usize = 512;

/// The settings after a change; `None` for the defaults.
pub(super) fn changed(old: Option<&v1::IngressSettings>, asked: &v1::IngressUpdate) -> Result<Option<v1::IngressSettings>, Failure> {
    let mut new = old.cloned().unwrap_or_default();
    if let Some(email) = &asked.acme_email {
        check_email(email)?;
        new.acme_email.clone_from(email);
    }
    if let Some(url) = &asked.acme_directory {
        check_directory(url)?;
        new.acme_directory.clone_from(url);
    }
    if let Some(pem) = &asked.acme_ca_pem {
        check_roots(pem)?;
        new.acme_ca_pem = pem.clone();
    }
    if let Some(list) = &asked.constraints {
        new.constraints = entries("--ingress-constraint", list, |text| rcon_planner::check_constraint(text).map(|()| text.to_owned()))?;
    }
    if let Some(list) = &asked.trusted_proxies {
        new.trusted_proxies = entries("--trusted-proxy", list, subnet)?;
    }
    // `crate::certificates::settings` checks these against the state.
    for (setting, value) in [
        (&mut new.default_certificate, &asked.default_certificate),
        (&mut new.acme_profile, &asked.acme_profile),
        (&mut new.acme_eab_id, &asked.acme_eab_id),
        (&mut new.acme_eab_secret, &asked.acme_eab_secret),
    ] {
        if let Some(value) = value {
            setting.clone_from(value);
        }
    }
    Ok(Some(new).filter(|new| *new != v1::IngressSettings::default()))
}

/// One address that can follow `mailto:` as it is (RFC 8555, section 7.3).
fn check_email(email: &str) -> Result<(), Failure> {
    let is_plain = |part: &str| !part.is_empty() && part.chars().all(|c| c.is_ascii_alphanumeric() || "+-._'=".contains(c));
    let is_address = email.split_once('@').is_some_and(|(user, domain)| is_plain(user) && is_plain(domain) && domain.contains('.'));
    if email.is_empty() || (is_address && email.len() <= MAX_EMAIL_BYTES) {
        return Ok(());
    }
    Err(invalid("--acme-email: this is not one email address").hint("give an address such as ops@example.org, or '' to stop all orders"))
}

fn check_directory(url: &str) -> Result<(), Failure> {
    let authority = url.strip_prefix("https://").and_then(|rest| rest.split(['/', '?', '#']).next());
    let has_host = authority.is_some_and(|authority| !authority.is_empty() && !authority.contains('@'));
    if url.is_empty() || (has_host && url.len() <= MAX_URL_BYTES && url.chars().all(|c| c.is_ascii_graphic())) {
        return Ok(());
    }
    let hint = "give the CA's directory, such as https://ca.example.org/acme/directory, or '' for Let's Encrypt";
    Err(invalid(format!("--acme-directory: this is not an https URL of at most {MAX_URL_BYTES} characters without a login")).hint(hint))
}

fn check_roots(pem: &[u8]) -> Result<(), Failure> {
    let hint = "give a PEM file with the root certificates of the directory's server, and nothing else";
    if pem.len() > MAX_CA_BYTES {
        return Err(invalid(format!("--acme-ca: the file has more than {MAX_CA_BYTES} bytes")).hint(hint));
    }
    let text = String::from_utf8_lossy(pem);
    // Settings are no secret.
    if text.contains("PRIVATE KEY-----") {
        return Err(invalid("--acme-ca: the file has a private key").hint(hint));
    }
    if !pem.is_empty() {
        rcon_acme::read_roots(pem).map_err(|failure| failure.in_field("--acme-ca"))?;
    }
    Ok(())
}

/// The normal forms of a list's entries, sorted and without repetitions.
fn entries(flag: &str, list: &v1::StringList, normal: impl Fn(&str) -> Result<String, &'static str>) -> Result<Vec<String>, Failure> {
    if list.values.len() > MAX_LIST_ENTRIES || list.values.iter().any(|text| text.len() > MAX_ENTRY_BYTES) {
        return Err(invalid(format!("{flag}: there can be {MAX_LIST_ENTRIES} values of at most {MAX_ENTRY_BYTES} bytes")));
    }
    let entry = |text: &String| {
        let values: Vec<&str> = text.split([',', ' ', '\n']).filter(|value| !value.is_empty()).collect();
        let is_list = || values.len() > 1 && values.iter().all(|value| normal(value).is_ok());
        normal(text).map_err(|why| Failure {
            hint: is_list().then(|| format!("repeat {flag} for each value")),
            ..invalid(format!("{flag}: `{}`: {why}", text.escape_debug()))
        })
    };
    let mut entries = list.values.iter().map(entry).collect::<Result<Vec<_>, _>>()?;
    entries.sort();
    entries.dedup();
    Ok(entries)
}

/// A list replaces the earlier one, which surprises whoever meant to add to it.
pub(super) fn warnings(old: Option<&v1::IngressSettings>, new: Option<&v1::IngressSettings>) -> Vec<String> {
    let defaults = v1::IngressSettings::default();
    let (old, new) = (old.unwrap_or(&defaults), new.unwrap_or(&defaults));
    let replaced = |flag: &str, old: &[String], new: &[String]| {
        let dropped: Vec<&str> = old.iter().filter(|entry| !new.is_empty() && !new.contains(entry)).map(String::as_str).collect();
        (!dropped.is_empty())
            .then(|| format!("{flag} replaces the list, and has dropped {}; repeat the flag for each entry", dropped.join(", ")))
    };
    let everybody = new.trusted_proxies.iter().find(|subnet| subnet.ends_with("/0") && !old.trusted_proxies.contains(subnet));
    let warnings = [
        replaced("--trusted-proxy", &old.trusted_proxies, &new.trusted_proxies),
        replaced("--ingress-constraint", &old.constraints, &new.constraints),
        everybody.map(|subnet| format!("with --trusted-proxy {subnet}, every client that reaches a node can claim any address")),
    ];
    warnings.into_iter().flatten().collect()
}

fn invalid(message: impl Into<String>) -> Failure {
    Failure::new(FailureKind::InvalidArgument, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(values: &[&str]) -> Option<v1::StringList> {
        Some(v1::StringList { values: values.iter().map(|text| (*text).to_owned()).collect() })
    }

    #[test]
    fn a_list_that_drops_an_entry_or_trusts_everybody_gets_a_warning() {
        let trusting = |subnets| changed(None, &v1::IngressUpdate { trusted_proxies: list(subnets), ..Default::default() }).unwrap();
        let warned = |subnets| warnings(trusting(&["192.0.2.0/24"]).as_ref(), trusting(subnets).as_ref()).concat();
        assert!(warned(&["198.51.100.0/24"]).contains("has dropped 192.0.2.0/24"));
        assert!(warned(&["192.0.2.0/24", "::/0"]).contains("can claim any address"));
        assert_eq!(warned(&["198.51.100.0/24", "192.0.2.0/24"]) + &warned(&[]), "");
    }

    #[test]
    fn an_absent_field_stays_and_an_empty_one_restores_the_default() {
        let trusted_proxies = list(&["192.0.2.7/24", "2001:db8::1", "192.0.2.0/24"]);
        let asked = v1::IngressUpdate { acme_email: Some("ops@example.org".into()), trusted_proxies, ..Default::default() };
        let set = changed(None, &asked).unwrap().unwrap();
        assert_eq!(set.trusted_proxies, ["192.0.2.0/24", "2001:db8::1/128"]);
        let cleared = changed(Some(&set), &v1::IngressUpdate { trusted_proxies: list(&[]), ..Default::default() }).unwrap().unwrap();
        assert_eq!((cleared.acme_email.as_str(), cleared.trusted_proxies.len()), ("ops@example.org", 0));
        assert_eq!(changed(Some(&cleared), &v1::IngressUpdate { acme_email: Some(String::new()), ..Default::default() }), Ok(None));
    }

    #[test]
    fn several_subnets_in_one_value_are_told_to_repeat_the_flag() {
        let hint = |text| changed(None, &v1::IngressUpdate { trusted_proxies: list(&[text]), ..Default::default() }).unwrap_err().hint;
        for text in ["192.0.2.0/24,2001:db8::1", "192.0.2.0/24, 198.51.100.7", "192.0.2.0/24\n198.51.100.7\n"] {
            assert_eq!(hint(text).as_deref(), Some("repeat --trusted-proxy for each value"), "{text}");
        }
        assert_eq!(hint("my proxy"), None);
    }

    #[test]
    fn a_refusal_names_its_flag() {
        let none = v1::IngressUpdate::default;
        for (asked, flag) in [
            (v1::IngressUpdate { acme_email: Some("ops".into()), ..none() }, "--acme-email"),
            (v1::IngressUpdate { acme_email: Some("a@example.org,b@example.org".into()), ..none() }, "--acme-email"),
            (v1::IngressUpdate { acme_directory: Some("http://ca.example.org/dir".into()), ..none() }, "--acme-directory"),
            (v1::IngressUpdate { acme_directory: Some("https:///dir".into()), ..none() }, "--acme-directory"),
            (v1::IngressUpdate { acme_ca_pem: Some("text".into()), ..none() }, "--acme-ca"),
            (v1::IngressUpdate { constraints: list(&["edge"]), ..none() }, "--ingress-constraint"),
            (v1::IngressUpdate { trusted_proxies: list(&["proxy.example.org"]), ..none() }, "--trusted-proxy"),
        ] {
            let message = changed(None, &asked).unwrap_err().message;
            assert!(message.starts_with(&format!("{flag}: ")), "{message}");
        }
    }
}
