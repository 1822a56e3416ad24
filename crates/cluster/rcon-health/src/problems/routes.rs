//! The problems of routes and certificates. Managers find them; here they are only grouped.

use std::collections::BTreeMap;

use super::{Kind, Problem, Severity};
use crate::{cluster::Cluster, route::Route};

pub(super) fn find(cluster: &Cluster, now_ms: u64) -> Vec<Problem> {
    // A service without tasks has a problem of its own, or was scaled to 0.
    let troubled = cluster.routes.iter().filter(|route| !route.problem.is_empty() && route.tasks > 0);
    let mut groups: BTreeMap<(&str, &str), Vec<&Route>> = BTreeMap::new();
    for route in troubled {
        groups.entry((route.service.as_str(), route.problem.as_str())).or_default().push(route);
    }
    let of_routes = groups.into_values().map(|routes| {
        let first = routes[0];
        let more = if routes.len() > 1 { format!(" and {} more", routes.len() - 1) } else { String::new() };
        let (severity, title) = if first.tls && first.expires_ms <= now_ms {
            (Severity::Error, format!("No valid certificate for {}{more}", first.location))
        } else if first.state == "failing" {
            (Severity::Error, format!("Requests for {}{more} fail", first.location))
        } else {
            (Severity::Warning, format!("Problem with route {}{more}", first.location))
        };
        Problem {
            subject: format!("route {}", first.location),
            service: Some(first.service.clone()),
            ..Problem::new(Kind::Route, severity, title, &first.problem, &first.hint)
        }
    });
    let mounted = cluster.certificates.iter().filter(|certificate| !certificate.routed && !certificate.problem.is_empty());
    let of_certificates = mounted.map(|certificate| {
        let severity = if certificate.expires_ms <= now_ms { Severity::Error } else { Severity::Warning };
        Problem::new(
            Kind::Route,
            severity,
            format!("Certificate {} is not renewed", certificate.name),
            &certificate.problem,
            &certificate.hint,
        )
    });
    of_routes.chain(of_certificates).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn routes_with_one_cause_are_one_problem_which_is_an_error_without_a_valid_certificate() {
        let route = |(location, problem, expires_ms, tasks): (&str, &str, u64, u64)| Route {
            location: location.to_owned(),
            problem: problem.to_owned(),
            tls: true,
            expires_ms,
            tasks,
            ..Default::default()
        };
        let routes =
            [("a", "no email", 0, 1), ("b", "no email", 0, 1), ("c", "renewal fails", 9, 1), ("d", "", 9, 1), ("e", "no task", 9, 0)];
        let found = find(&Cluster { routes: routes.map(route).to_vec(), ..Default::default() }, 5);
        let found: Vec<_> = found.iter().map(|problem| (problem.severity, problem.title.as_str())).collect();
        assert_eq!(found, [(Severity::Error, "No valid certificate for a and 1 more"), (Severity::Warning, "Problem with route c")]);
    }
}
