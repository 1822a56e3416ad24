//! A table as `nft` lists it, taken apart: what comes and goes with containers is not listed anew each time, everything else is compared as text.

use std::{collections::BTreeSet, iter};

use rcon_netplan::{Member, connection_limit, kernel::Table};

/// A listing of one table.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Listing {
    /// All but the elements of published ports and of [`Member`]s.
    rest: String,
    /// Those elements, as nft writes them.
    elements: BTreeSet<String>,
}

impl Listing {
    /// Takes a listing apart. Elements go on over several lines, until the brace that ends them.
    pub(crate) fn read(text: &str) -> Self {
        let mut listing = Self::default();
        let mut lines = text.lines();
        let (mut in_map, mut is_dynamic) = (false, false);
        while let Some(line) = lines.next() {
            let word = line.trim_start();
            if word.ends_with('{') || word == "}" {
                let is_ours = |set: &str| Member::has_set(set.trim_end_matches(" {"));
                let name = word.strip_prefix("set ").or_else(|| word.strip_prefix("map "));
                in_map = word.starts_with("map published") || word.starts_with("set relayed") || name.is_some_and(is_ours);
                is_dynamic = name.is_some_and(|name| name.starts_with(connection_limit::SET_PREFIX));
            }
            let Some(first) = word.strip_prefix("elements = {").filter(|_| in_map || is_dynamic) else {
                listing.rest.push_str(line);
                listing.rest.push('\n');
                continue;
            };
            let mut open = !first.contains('}');
            let more = iter::from_fn(|| {
                let line = if open { lines.next()? } else { return None };
                open = !line.contains('}');
                Some(line)
            });
            for part in iter::once(first).chain(more).flat_map(|line| line.split([',', '}'])) {
                let element = part.trim();
                if !element.is_empty() && !is_dynamic {
                    listing.elements.insert(element.to_owned());
                }
            }
        }
        listing
    }

    /// Whether this is what `sound` was when it was listed, with the elements that `table` should have now.
    pub(crate) fn is(&self, sound: &Self, table: &Table) -> bool {
        let redirects = table.redirects.iter().map(|(entrance, target)| entrance.element(*target));
        self.rest == sound.rest
            && self.elements.len() == table.redirects.len() + table.members.len()
            && redirects.chain(table.members.iter().map(Member::element)).all(|element| self.elements.contains(&element))
    }
}

#[cfg(test)]
mod tests {
    use rcon_netplan::Entrance;
    use rcon_types::Protocol;

    use super::*;

    const TABLE: &str = "table inet rcon {
\tset egress {
\t\ttype ifname
\t\telements = { \"rcb4096\",
\t\t\t     \"rcb4097\" }
\t}

\tmap published_any_v4 {
\t\ttype inet_proto . inet_service : ipv4_addr . inet_service
\t\telements = { tcp . 80 : 10.0.0.2 . 80,
\t\t\t     udp . 53 : 10.0.0.3 . 53 }
\t}
}
";

    fn redirects(ports: &[(Protocol, &str, &str)]) -> Table {
        let entrance =
            |(protocol, at, to): &(Protocol, &str, &str)| (Entrance { protocol: *protocol, at: at.parse().unwrap() }, to.parse().unwrap());
        Table { redirects: ports.iter().map(entrance).collect(), ..Table::default() }
    }

    #[test]
    fn published_ports_are_compared_with_what_they_should_be_and_the_rest_with_what_it_was() {
        let both = [(Protocol::Tcp, "0.0.0.0:80", "10.0.0.2:80"), (Protocol::Udp, "0.0.0.0:53", "10.0.0.3:53")];
        let there = Listing::read(TABLE);
        let without = TABLE.replace("elements = { tcp . 80 : 10.0.0.2 . 80,\n\t\t\t     udp", "elements = { udp");
        let one = Listing::read(&without);
        assert!(there.is(&one, &redirects(&both)) && one.is(&there, &redirects(&both[1..])));
        assert!(!one.is(&there, &redirects(&both)), "one was deleted by hand");
        assert!(!there.is(&one, &redirects(&both[1..])), "one was added by hand");
        let damaged = Listing::read(&TABLE.replace("\"rcb4097\"", "\"eth0\""));
        assert!(!damaged.is(&there, &redirects(&both)));
    }

    #[test]
    fn ports_that_the_relay_takes_are_ports_too() {
        let listed = "table inet rcon {\n\tset relayed_any_v6 {\n\t\telements = { tcp . 80 }\n\t}\n}\n";
        let (there, none) = (Listing::read(listed), Listing::read(&listed.replace("\t\telements = { tcp . 80 }\n", "")));
        let relayed = redirects(&[(Protocol::Tcp, "[::]:80", "127.114.99.110:0")]);
        assert!(there.is(&none, &relayed) && !none.is(&none, &relayed));
    }

    #[test]
    fn elements_that_the_kernel_adds_are_no_damage() {
        let empty = "table inet rcon {\n\tset connections_heavy_all {\n\t}\n}\n";
        let used = empty.replace("\t}", "\t\telements = { \"rcon0\",\n\t\t\t     \"rcn1\" }\n\t}");
        assert!(Listing::read(&used).is(&Listing::read(empty), &Table::default()));
    }

    #[test]
    fn who_may_speak_is_compared_with_who_should() {
        let text = "table bridge rcon {\n\tset speakers_v4 {\n\t\ttype ether_addr . ipv4_addr\n\t\telements = { 02:42:0a:00:00:02 . 10.0.0.2 }\n\t}\n}\n";
        let (address, mac) = ("10.0.0.2".parse().unwrap(), "02:42:0a:00:00:02".parse().unwrap());
        let there = Listing::read(text);
        let table = |member| Table { members: [member].into(), ..Table::default() };
        assert!(there.is(&there, &table(Member::Speaker(mac, address))));
        assert!(!there.is(&there, &Table::default()) && !there.is(&there, &table(Member::Taken(address))));
    }
}
