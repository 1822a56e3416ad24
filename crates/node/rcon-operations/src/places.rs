//! Where in the network a new container is to be: on networks of its own, in the host's, or in that of another container.

use std::{collections::BTreeMap, net::IpAddr};

use rcon_engine::{ContainerRecord, Engine};
use rcon_membership::host::Facts;
use rcon_networking::{
    attachments::{NetworkMode, Notes, Requested},
    local::BRIDGE,
    name_settings::{Link, NameSettings},
    requests,
    stored_policy::StoredPolicy,
};
use rcon_proto::{convert, v1};
use rcon_types::{ContainerId, Failure, FailureKind};

/// What the agent keeps with a new container. Without any network it is on the default one.
pub fn notes(engine: &Engine, mut networks: Vec<v1::NetworkAttachment>, names: Option<v1::NameSettings>) -> Result<Notes, Failure> {
    if networks.is_empty() {
        networks.push(v1::NetworkAttachment { network: BRIDGE.to_owned(), ..Default::default() });
    }
    let resolve = |name: &str| -> Result<ContainerId, Failure> { Ok(engine.resolve(name)?) };
    let (mode, networks) = requests::parse(networks, resolve)?;
    // Whoever shares another's network, which is itself a third one's, shares that.
    let mode = match mode {
        NetworkMode::Container(other) => match Notes::parse(&engine.inspect(other)?.notes).mode {
            NetworkMode::Own => mode,
            shared => shared,
        },
        _ => mode,
    };
    let has_names = networks.iter().any(|requested| requested.network != BRIDGE);
    let complete = |link: Link| -> Result<Link, Failure> {
        match engine.resolve(&link.name).and_then(|id| engine.inspect(id)) {
            Ok(other) => Ok(Link { container: Some(other.id), name: other.name.to_string(), hostname: other.hostname.clone(), ..link }),
            // The target may come later, be on another host or be a service.
            Err(_) if has_names => Ok(link),
            Err(error) => Err(error.into()),
        }
    };
    Ok(Notes { networks, mode, names: NameSettings::parse(names.unwrap_or_default(), complete)?, ..Notes::default() })
}

/// The networks that a container asked for.
pub fn show(view: &mut v1::ContainerView, notes: &Notes) {
    view.network_mode = match notes.mode {
        NetworkMode::Host => "host".to_owned(),
        NetworkMode::Container(other) => format!("container:{other}"),
        NetworkMode::Own => notes.networks.first().map_or_else(|| "none".to_owned(), |first| first.network.clone()),
    };
    let address = |address: Option<IpAddr>| address.map(convert::ip_bytes).unwrap_or_default();
    let wire = |wish: &Requested| v1::NetworkAttachment {
        network: wish.network.clone(),
        aliases: wish.aliases.clone(),
        ipv4: address(wish.ipv4.map(Into::into)),
        ipv6: address(wish.ipv6.map(Into::into)),
        mac: wish.mac.map(|mac| mac.0.to_vec().into()).unwrap_or_default(),
        link_local_ips: wish.link_local.iter().map(|address| convert::ip_bytes(address.addr())).collect(),
        driver_options: wish.driver_options.clone(),
        gateway_priority: wish.gateway_priority,
        links: wish.links.iter().map(Link::to_wire).collect(),
    };
    view.networks = notes.networks.iter().map(wire).collect();
    view.names = Some(notes.names.to_wire());
    view.policy = notes.policy.as_ref().map(StoredPolicy::to_wire);
}

/// The name that a container calls itself by: with somebody else's network it has their name, too, unless it was given one.
pub fn hostname(engine: &Engine, notes: &Notes, asked: String) -> Result<String, Failure> {
    if !asked.is_empty() {
        return Ok(asked);
    }
    Ok(match notes.mode {
        NetworkMode::Own => asked,
        NetworkMode::Host => Facts::read().map(|facts| facts.hostname).unwrap_or_default(),
        NetworkMode::Container(other) => engine.inspect(other)?.hostname,
    })
}

/// A container may change the sysctls of a network that it shares with another container, but not the host's.
pub fn refuse_settings(notes: &Notes, sysctls: &BTreeMap<String, String>) -> Result<(), Failure> {
    match notes.mode {
        NetworkMode::Own | NetworkMode::Container(_) => Ok(()),
        NetworkMode::Host => rcon_request::check_shared_network(sysctls, "the host's"),
    }
}

/// The warning for a container that has settings for names, and gets the files of the container whose network it shares.
pub fn ignored_names(notes: &Notes) -> Option<String> {
    let NameSettings { servers, search, options, extra_hosts, links, .. } = &notes.names;
    let has_any = !(servers.is_empty() && search.is_empty() && options.is_empty() && extra_hosts.is_empty() && links.is_empty());
    let warning =
        "--dns, --dns-search, --dns-option, --add-host and --link have no effect: set them on the container that owns the network";
    (has_any && matches!(notes.mode, NetworkMode::Container(_))).then(|| warning.to_owned())
}

/// Ports belong to whoever has the network, too: those of the host are open without being published.
pub fn refuse_ports(notes: &Notes) -> Result<(), Failure> {
    match notes.mode {
        NetworkMode::Container(_) if notes.publish_all || !notes.publications.is_empty() => {
            let refusal = "a container that shares another container's network cannot publish ports";
            Err(Failure::new(FailureKind::InvalidArgument, refusal).hint("publish them on the container that owns the network"))
        }
        _ => Ok(()),
    }
}

/// A container without a network of its own joins none.
pub fn refuse_shared(record: &ContainerRecord, notes: &Notes) -> Result<(), Failure> {
    let whose = match notes.mode {
        NetworkMode::Own => return Ok(()),
        NetworkMode::Host => "the host's network",
        NetworkMode::Container(_) => "the network of another container",
    };
    Err(Failure::new(FailureKind::FailedPrecondition, format!("container `{}` uses {whose}, and cannot join another", record.name)))
}

/// The single network of a connect request.
pub fn one(attachment: Option<v1::NetworkAttachment>) -> Result<Requested, Failure> {
    let refused = || {
        Failure::new(
            FailureKind::InvalidArgument,
            "a running container can be connected only to a network, not to `none`, `host` or another container",
        )
    };
    let (_, networks) = requests::parse(attachment.into_iter().collect(), |_| Err(refused()))?;
    networks.into_iter().next().ok_or_else(refused)
}
