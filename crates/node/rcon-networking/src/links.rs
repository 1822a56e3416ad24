//! The variables that tell a container of those that it links to, with the names that Docker documents for them ("Legacy container links"). Pure.
//!
//! They say how things were at the container's start. What is true at any time is the name: our name server answers for that.

use std::{collections::BTreeSet, net::IpAddr};

use rcon_types::{ContainerName, ContainerPort};

/// Variables that say nothing about what a container serves.
const OWN_BUSINESS: [&str; 2] = ["HOME", "PATH"];

/// A container that another one links to.
#[derive(Debug, Clone, Copy)]
pub struct Linked<'a> {
    /// What the other one calls it.
    pub alias: &'a str,
    /// Its address on the network of both.
    pub address: IpAddr,
    /// What it exposes.
    pub ports: &'a BTreeSet<ContainerPort>,
    /// `KEY=VALUE`.
    pub env: &'a [String],
}

/// What `container` is told of a container that it links to: `KEY=VALUE`.
#[must_use]
pub fn environment(container: &ContainerName, linked: Linked<'_>) -> Vec<String> {
    let Linked { alias, address, ports, env } = linked;
    let prefix: String = alias.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { '_' }).collect();
    let mut variables = vec![format!("{prefix}_NAME=/{container}/{alias}")];
    let url = |port: &ContainerPort| format!("{}://{}", port.protocol, std::net::SocketAddr::new(address, port.port));
    if let Some(first) = ports.iter().min_by_key(|port| (port.port, port.protocol)) {
        variables.push(format!("{prefix}_PORT={}", url(first)));
    }
    for port in ports {
        let name = format!("{prefix}_PORT_{}_{}", port.port, port.protocol.to_string().to_ascii_uppercase());
        variables.push(format!("{name}={}", url(port)));
        variables.push(format!("{name}_ADDR={address}"));
        variables.push(format!("{name}_PORT={}", port.port));
        variables.push(format!("{name}_PROTO={}", port.protocol));
    }
    let told = env.iter().filter(|text| !OWN_BUSINESS.contains(&text.split('=').next().unwrap_or_default()));
    variables.extend(told.map(|text| format!("{prefix}_ENV_{text}")));
    variables
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_tells_names_ports_and_variables_as_dockers_does() {
        let ports = ["6379/tcp", "53/udp", "53/tcp"].map(|port| port.parse().unwrap()).into();
        let env = ["PATH=/bin", "MODE=fast=yes"].map(str::to_owned);
        let linked = Linked { alias: "my-db", address: "172.17.0.5".parse().unwrap(), ports: &ports, env: &env };
        let told = environment(&"web".parse().unwrap(), linked);
        for line in [
            "MY_DB_NAME=/web/my-db",
            "MY_DB_PORT=tcp://172.17.0.5:53",
            "MY_DB_PORT_6379_TCP=tcp://172.17.0.5:6379",
            "MY_DB_PORT_6379_TCP_ADDR=172.17.0.5",
            "MY_DB_PORT_6379_TCP_PORT=6379",
            "MY_DB_PORT_53_UDP_PROTO=udp",
            "MY_DB_ENV_MODE=fast=yes",
        ] {
            assert!(told.iter().any(|told| told == line), "{line} is not in {told:?}");
        }
        assert_eq!(told.len(), 2 + 3 * 4 + 1);
    }
}
