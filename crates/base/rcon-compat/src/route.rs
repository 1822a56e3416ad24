//! Routes for people and scripts: the rows of `route ls`, their entries in `service inspect`, and the cluster's settings in `info`.

use rcon_proto::v1;
use rcon_rules::{
    filters::Filters,
    text::{id_text, printable, shorten, time_text},
};
use rcon_types::{Failure, id::ServiceKind};
use serde_json::{Value, json};

/// The length of `2026-01-31`.
const DATE_CHARACTERS: usize = 10;

/// The entry of a route in an inspect document, with the options that it has.
#[must_use]
pub fn object(route: &v1::Route) -> Value {
    let mut object =
        json!({"Host": route.host, "Path": route.path, "Port": route.port, "Protocol": route.protocol().name(), "TLS": route.tls().name()});
    let options = [
        ("Sticky", route.sticky, json!(true)),
        ("Strip", route.strip, json!(true)),
        ("Redirect", route.is_redirect(), json!(route.redirect)),
        ("Allow", !route.allow.is_empty(), json!(route.allow)),
        ("Auth", !route.auth.is_empty(), json!(route.auth)),
    ];
    for (key, _, value) in options.into_iter().filter(|(_, is_set, _)| *is_set) {
        object[key] = value;
    }
    object
}

/// Where clients reach a route.
#[must_use]
pub fn url(view: &v1::RouteView) -> String {
    let route = view.route.clone().unwrap_or_default();
    printable(&format!("{}://{}", if route.tls() == v1::RouteTls::None { "http" } else { "https" }, route.location()))
}

/// The state of a route as users see it.
#[must_use]
pub fn state_word(view: &v1::RouteView) -> &'static str {
    match view.state() {
        v1::RouteState::Serving => "serving",
        v1::RouteState::Unspecified | v1::RouteState::Pending => "pending",
        v1::RouteState::Degraded => "degraded",
        v1::RouteState::Failing => "failing",
    }
}

/// The row of a route.
#[must_use]
pub fn row(view: &v1::RouteView, no_trunc: bool) -> Value {
    let route = view.route.clone().unwrap_or_default();
    let expires = if view.certificate_expires_ms == 0 { String::new() } else { time_text(view.certificate_expires_ms) };
    let certificate = match expires.get(..DATE_CHARACTERS) {
        _ if route.tls() == v1::RouteTls::None => "none (HTTP only)".to_owned(),
        _ if route.tls() == v1::RouteTls::Passthrough => "of the tasks".to_owned(),
        Some(date) => format!("until {date}"),
        None => "not issued".to_owned(),
    };
    let mut row = object(&route);
    row["Name"] = route.location().into();
    row["Options"] = printable(&route.option_fields().join(",")).into();
    row["Service"] = printable(&view.service_name).into();
    row["ServiceID"] = shorten(id_text::<ServiceKind>(&view.service_id), no_trunc).into();
    row["Tasks"] = view.serving_tasks.into();
    row["Certificate"] = certificate.into();
    row["CertificateName"] = printable(&view.certificate).into();
    row["ExpiresAt"] = expires.into();
    row["State"] = state_word(view).into();
    row["Error"] = printable(&view.problem).into();
    row["Hint"] = printable(&view.hint).into();
    row
}

/// The routes that match the filters `host` and `service`, each a whole name.
///
/// # Errors
/// When a filter is unknown or malformed.
pub fn select(mut views: Vec<v1::RouteView>, filters: &[String]) -> Result<Vec<v1::RouteView>, Failure> {
    let filters = Filters::parse(filters, &["host", "service"])?;
    views.retain(|view| {
        let host = view.route.as_ref().map_or("", |route| &route.host);
        filters.any("host", |name| name.eq_ignore_ascii_case(host)) && filters.any("service", |name| name == view.service_name)
    });
    Ok(views)
}

/// `Swarm.Ingress` of `info`.
#[must_use]
pub fn settings_object(settings: &v1::IngressSettings) -> Value {
    json!({
        "ACMEEmail": settings.acme_email,
        "ACMEDirectory": settings.directory(),
        "ACMECA": String::from_utf8_lossy(&settings.acme_ca_pem),
        "ACMEProfile": settings.acme_profile,
        "ACMEEABID": settings.acme_eab_id,
        "ACMEEABSecret": settings.acme_eab_secret,
        "DefaultCertificate": settings.default_certificate,
        "Constraints": settings.constraints,
        "TrustedProxies": settings.trusted_proxies,
    })
}

/// Lines for the section `Swarm` of `info`.
#[must_use]
pub fn settings_text(settings: &v1::IngressSettings) -> String {
    let directory = if settings.acme_email.is_empty() { settings.acme_directory.as_str() } else { settings.directory() };
    let lines = [
        ("ACME Email", settings.acme_email.clone()),
        ("ACME Directory", directory.to_owned()),
        ("ACME Profile", settings.acme_profile.clone()),
        ("ACME External Account", settings.acme_eab_id.clone()),
        ("Default Certificate", settings.default_certificate.clone()),
        ("Ingress Constraints", settings.constraints.join(", ")),
        ("Trusted Proxies", settings.trusted_proxies.join(", ")),
    ];
    let set = lines.into_iter().filter(|(_, value)| !value.is_empty());
    set.map(|(label, value)| format!(" {label}: {}\n", printable(&value))).collect::<Vec<_>>().concat()
}
