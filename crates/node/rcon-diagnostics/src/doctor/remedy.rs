//! Remedies that differ between a standalone container and a task. The daemon refuses to change a task, so its service is updated. Pure.

use rcon_proto::v1::{FindResponse, FoundContainer, Place};

use super::{
    judge::OWN_SETTINGS_HINT,
    party::{Seat, has_dns, is_ingress, service_of},
};

/// The commands that put two containers on one network with DNS names.
#[must_use]
pub fn share_network(found: &[FindResponse], a: Seat<'_>, b: Seat<'_>) -> String {
    let is_task = |seat: Seat<'_>| service_of(seat.container).is_some();
    let needs_overlay = a.node != b.node || is_task(a) || is_task(b);
    let network_of = |seat: Seat<'_>| {
        let fits = |place: &&Place| has_dns(place) && (place.driver == "overlay" || (!needs_overlay && place.driver == "bridge"));
        seat.container
            .places
            .iter()
            .filter(|place| !is_ingress(place))
            .filter(fits)
            .find_map(|place| Some(place.endpoint.as_ref()?.network.clone()))
    };
    // Only a standalone container on an overlay proves that it is attachable.
    let existing = [(a, b), (b, a)].into_iter().filter(|(joining, member)| is_task(*joining) || !is_task(*member));
    if let Some(command) = existing.filter_map(|(joining, member)| Some(connect(found, joining, &network_of(member)?))).next() {
        return format!("put them on one network: {command}");
    }
    let network = format!("{}-net", service_of(a.container).unwrap_or(&a.container.name));
    let options = match (needs_overlay, is_task(a) && is_task(b)) {
        (false, _) => "",
        (true, true) => "--driver overlay --opt encrypted ",
        (true, false) => "--driver overlay --opt encrypted --attachable ",
    };
    let host = if needs_overlay { "a manager" } else { found[a.node].hostname.as_str() };
    let (first, second) = (connect(found, a, &network), connect(found, b, &network));
    let joins = if first == second { first } else { format!("{first}, then {second}") };
    format!("put them on a new network: `rconctl network create {options}{network}` on {host}, then {joins}")
}

fn connect(found: &[FindResponse], seat: Seat<'_>, network: &str) -> String {
    match service_of(seat.container) {
        Some(service) => {
            // A task without endpoints is on one of the two networks that exclude all others.
            let leave = if seat.container.places.is_empty() { ", with --network-rm host or none, whichever it is on" } else { "" };
            format!("`rconctl service update --network-add {network} {service}` on a manager{leave}")
        }
        None => format!("`rconctl network connect {network} {}` on {}", seat.container.name, found[seat.node].hostname),
    }
}

/// For a container that has only internal networks.
#[must_use]
pub fn add_gateway(container: &FoundContainer) -> String {
    let how = match service_of(container) {
        Some(service) => format!("add one that has with `rconctl service update --network-add NETWORK {service}`"),
        None => "`rconctl network connect` it to one that has".to_owned(),
    };
    format!("its networks are internal, or have no gateway: {how}")
}

/// For a container that has changed its own interfaces or routes.
#[must_use]
pub fn restore_settings(container: &FoundContainer) -> String {
    match service_of(container) {
        Some(service) => {
            format!("rcond never reverts that: change it back, or replace the tasks with `rconctl service update --force {service}`")
        }
        None => OWN_SETTINGS_HINT.to_owned(),
    }
}

/// For a container that cannot resolve an external name.
#[must_use]
pub fn set_dns(container: &FoundContainer) -> String {
    let how = match service_of(container) {
        Some(service) => format!("add a DNS server with `rconctl service update --dns-add ADDRESS {service}`"),
        None => "set the container's DNS servers with `--dns`".to_owned(),
    };
    format!("check `/etc/resolv.conf` of its host, or {how}; internal networks and an empty allow_to keep queries inside")
}

#[cfg(test)]
mod tests {
    use super::{
        super::party::{
            pairs, party,
            tests::{node, on, standalone, task},
        },
        *,
    };

    #[test]
    fn a_task_joins_a_network_through_its_service_and_a_container_by_itself() {
        let found = [
            node("h1", vec![task("app.1", &[]), standalone("one", &[on("local", "bridge")]), standalone("two", &[])]),
            node("h2", vec![task("api.1", &[on("back", "overlay")]), task("job.1", &[]), standalone("far", &[on("open", "overlay")])]),
        ];
        let commands = |a: &str, b: &str| {
            let [a, b] = [a, b].map(|name| party(name, &found).unwrap().seats[0]);
            share_network(&found, a, b).split('`').skip(1).step_by(2).collect::<Vec<_>>().join("; ").replace("rconctl ", "")
        };
        for (a, b, expected) in [
            ("app", "api", "service update --network-add back app"),
            ("api", "app", "service update --network-add back app"),
            ("far", "app", "service update --network-add open app"),
            ("two", "one", "network connect local two"),
            ("far", "one", "network connect open one"),
            (
                "app",
                "job",
                "network create --driver overlay --opt encrypted app-net; service update --network-add app-net app; service update --network-add app-net job",
            ),
            (
                "one",
                "api",
                "network create --driver overlay --opt encrypted --attachable one-net; network connect one-net one; service update --network-add one-net api",
            ),
        ] {
            assert_eq!(commands(a, b), expected, "{a} and {b}");
        }
    }

    #[test]
    fn a_task_on_host_or_none_has_to_leave_that_network() {
        let found = [node("h1", vec![task("alone.1", &[]), task("plain.1", &[on("bridge", "bridge")])])];
        let leaves = |name| connect(&found, party(name, &found).unwrap().seats[0], "back").contains("--network-rm");
        assert_eq!(["alone", "plain"].map(leaves), [true, false]);
    }

    #[test]
    fn the_ingress_network_is_neither_shared_nor_suggested() {
        let mut places = [on("ingress", "overlay")];
        places[0].endpoint.as_mut().unwrap().network_id = rcon_proto::convert::id_bytes(rcon_proto::services::INGRESS_NETWORK);
        let found = [node("h1", vec![task("app.1", &places), task("api.1", &places)])];
        let [app, api] = ["app", "api"].map(|name| party(name, &found).unwrap());
        assert!(pairs(&app, &api).is_empty());
        assert!(share_network(&found, app.seats[0], api.seats[0]).starts_with("put them on a new network"));
    }

    #[test]
    fn no_remedy_for_a_task_is_a_command_for_containers() {
        for remedy in [add_gateway, restore_settings, set_dns] {
            assert!(remedy(&task("app.1", &[])).contains("`rconctl service update --"));
            assert!(!remedy(&standalone("one", &[])).contains("service"));
        }
    }
}
