//! How to let a flow through, in the terms of the program that manages the table.

use super::{Dropped, legacy, ruleset::Table};

/// How the names of the host's interfaces begin, unless a network names its bridge itself.
const PREFIX: &str = "rc";
const NODES: &str = "the other nodes";

/// The remedy for a flow that `table` drops.
pub(super) fn remedy(table: &Table, dropped: &Dropped) -> String {
    match dropped {
        Dropped::Forwarded { link } | Dropped::Published { link } => forward(table, link),
        Dropped::Incoming { port } => open(table, *port, "udp", NODES),
        Dropped::Control { port } => open(table, *port, "tcp", NODES),
        Dropped::Routes { port } => open(table, *port, "tcp", "all clients"),
        Dropped::Outgoing { port } if table.has_chain("ufw") => format!("with ufw: `ufw allow out {port}/udp`"),
        Dropped::Outgoing { port } => format!("accept UDP packets to port {port} of the other nodes in that chain"),
    }
}

fn forward(table: &Table, link: &str) -> String {
    let pattern = if link.starts_with(PREFIX) { format!("{PREFIX}+") } else { link.to_owned() };
    // ufw first: beside Docker its rules are reached too, and they last.
    if table.has_chain("ufw") {
        return format!("with ufw: `ufw route allow in on {pattern} && ufw route allow out on {pattern}`");
    }
    if table.name.ends_with(" firewalld") {
        return format!("with firewalld: `firewall-cmd --permanent --zone=trusted --add-interface={pattern} && firewall-cmd --reload`");
    }
    if table.has_chain("DOCKER-USER") {
        let family = if table.family() == "ip6" { "ip6tables" } else { "iptables" };
        let program = if table.name.ends_with(legacy::SUFFIX) { format!("{family}-legacy") } else { family.to_owned() };
        let once = format!("`{program} -I DOCKER-USER -i {link} -j ACCEPT; {program} -I DOCKER-USER -o {link} -j ACCEPT`");
        if link.starts_with(PREFIX) {
            return format!(
                "with Docker's rules: `systemctl enable --now rcon-beside-docker`; or, for this network until the next boot, {once}"
            );
        }
        return format!("with Docker's rules: {once} at each boot");
    }
    let name = pattern.replace('+', "*");
    format!("accept traffic from and to {link} in that chain: `iifname \"{name}\" accept` and `oifname \"{name}\" accept`")
}

fn open(table: &Table, port: u16, protocol: &str, senders: &str) -> String {
    if table.has_chain("ufw") {
        return format!("with ufw: `ufw allow {port}/{protocol}`");
    }
    if table.name.ends_with(" firewalld") {
        return format!("with firewalld: `firewall-cmd --permanent --add-port={port}/{protocol} && firewall-cmd --reload`");
    }
    format!("accept {} port {port} from {senders} in that chain", protocol.to_uppercase())
}
