//! Whether the self-check of a name allows an order. Pure.
//!
//! What is sure to fail is not ordered. An address that is not a node's and does not answer may be the cluster's own router without hairpin
//! NAT, which only the CA can tell from a closed port. One that answers 403 or 429 may be a CDN whose bot filter lets the CA
//! through. Both are ordered, within the budget of [`crate::schedule`].

use std::{collections::BTreeMap, net::IpAddr};

use rcon_proto::v1::{CertificateProblem, CertificateProblemKind as Kind};

/// What port 80 of an address has said.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// The response of this cluster's proxy.
    Proxy,
    /// Another response, with this status.
    Other(u16),
    /// A redirect that leads to no response, and why.
    BadRedirect(String),
    /// No response, and why.
    Silence(String),
}

/// The node that has an address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KnownNode {
    /// For messages.
    pub hostname: String,
    /// Whether it runs the proxy.
    pub is_ingress: bool,
}

/// The problem of a name without an address.
#[must_use]
pub fn unresolved(host: &str, why: &str) -> CertificateProblem {
    let hint = format!("add an A or AAAA record for {host} with the addresses of the ingress nodes");
    CertificateProblem::new(Kind::Dns, format!("{host} does not resolve: {why}"), hint)
}

/// Allows an order, or says why it would fail.
///
/// # Errors
/// The problem that the route shows.
pub fn judge(host: &str, answers: &[(IpAddr, Answer)], nodes: &BTreeMap<IpAddr, KnownNode>) -> Result<(), CertificateProblem> {
    let mut closed = None;
    for (address, answer) in answers {
        match (answer, nodes.get(address)) {
            (Answer::Proxy, _) | (Answer::Silence(_) | Answer::Other(403 | 429), None) => {}
            (_, Some(KnownNode { hostname, is_ingress: false })) => {
                let message = format!("{host} points to {address} of node {hostname}, which is not an ingress node");
                let hint = "remove that DNS record, or change --ingress-constraint";
                return Err(CertificateProblem::new(Kind::OtherServer, message, hint));
            }
            (Answer::BadRedirect(why), _) => {
                let message = format!("{host} points to {address}, where another server redirects the challenge: {why}");
                let hint = "have that server forward /.well-known/acme-challenge/ to the ingress nodes, or point the DNS records at them";
                return Err(CertificateProblem::new(Kind::OtherServer, message, hint));
            }
            (Answer::Other(status), Some(KnownNode { hostname, .. })) => {
                let message = format!("port 80 of node {hostname} ({address}) answers the challenge for {host} wrongly (HTTP {status})");
                let hint = "stop the other program on that port, or start rcond on that node";
                return Err(CertificateProblem::new(Kind::OtherServer, message, hint));
            }
            (Answer::Other(status), None) => {
                let message = format!("{host} points to {address}, where another server answers (HTTP {status})");
                let hint = "point its DNS records at the ingress nodes; if that is their own router without hairpin NAT, \
                            map the name to an ingress node in /etc/hosts of the managers";
                return Err(CertificateProblem::new(Kind::OtherServer, message, hint));
            }
            (Answer::Silence(why), Some(KnownNode { hostname, .. })) => {
                let message = format!("port 80 of node {hostname} ({address}) cannot be reached: {why}");
                closed =
                    closed.or(Some(CertificateProblem::new(Kind::PortClosed, message, "start that node, and open 80/tcp in its firewall")));
            }
        }
    }
    // A node that is down must not keep a certificate from being renewed while another address may work.
    let may_work = answers.iter().any(|(address, answer)| *answer == Answer::Proxy || !nodes.contains_key(address));
    closed.filter(|_| !may_work).map_or(Ok(()), Err)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_sure_to_fail_is_not_ordered() {
        let [h1, h2, worker, foreign] = [1, 2, 3, 4].map(|last| IpAddr::from([192, 0, 2, last]));
        let node = |is_ingress| KnownNode { hostname: "h".to_owned(), is_ingress };
        let nodes = BTreeMap::from([(h1, node(true)), (h2, node(true)), (worker, node(false))]);
        let silence = || Answer::Silence("timed out".to_owned());
        for (answers, expected) in [
            (vec![(h1, Answer::Proxy), (foreign, Answer::Proxy)], None),
            (vec![(h1, silence()), (h2, Answer::Proxy)], None),
            (vec![(foreign, silence())], None),
            (vec![(foreign, Answer::Other(403))], None),
            (vec![(h1, Answer::Other(403))], Some(Kind::OtherServer)),
            (vec![(foreign, Answer::BadRedirect("a loop".to_owned()))], Some(Kind::OtherServer)),
            (vec![(h1, silence()), (h2, silence())], Some(Kind::PortClosed)),
            (vec![(h1, Answer::Proxy), (foreign, Answer::Other(404))], Some(Kind::OtherServer)),
            (vec![(h1, Answer::Proxy), (h2, Answer::Other(200))], Some(Kind::OtherServer)),
            (vec![(h1, Answer::Proxy), (worker, silence())], Some(Kind::OtherServer)),
        ] {
            assert_eq!(judge("shop.test", &answers, &nodes).err().map(|problem| problem.kind()), expected, "{answers:?}");
        }
    }
}
