//! Where this host is, and what it says of itself, for as long as it is a member: its addresses may change at any moment.

use std::{path::PathBuf, sync::Arc, time::Instant};

use rcon_identity::{Identity, IdentityStore};
use rcon_net::HostNet;
use rcon_proto::{convert, v1};
use rcon_types::{Failure, FailureKind, Mtu};
use tokio::sync::{Notify, watch};
use tracing::{info, warn};

use crate::{
    cluster::{devices, duplicate::answers_as_this_node, moving::moved, parts::Parts, settings::NodeSettings},
    host::{Attributes, Facts},
    limits,
    network::{host_routes, name_settings::Resolvers, policies::Support, underlay::underlay_mtu},
    session::{address, ledger::Ledger},
};

/// Looks at the host.
#[derive(Clone)]
pub struct Presence {
    data_dir: PathBuf,
    store: Arc<IdentityStore>,
    ledger: Arc<Ledger>,
    net: HostNet,
    attributes: Attributes,
    version: &'static str,
    policy_support: Support,
}

/// What a host says of itself.
pub struct Described {
    says: v1::NodeDescription,
    /// What is wrong with its address, if something is.
    unreachable: Option<Failure>,
}

impl Described {
    /// For a host on its way into a cluster, which must have its address now.
    pub fn reachable(self) -> Result<v1::NodeDescription, Failure> {
        self.unreachable.map_or(Ok(self.says), Err)
    }
}

/// A member's addresses and description, as whoever needs them hears of them.
pub struct Place {
    /// Its addresses.
    pub settings: watch::Sender<NodeSettings>,
    /// What the cluster is told.
    pub description: watch::Sender<v1::NodeDescription>,
    /// Why others may not reach it, while that is so.
    pub unreachable: watch::Sender<Option<Failure>>,
    /// What the narrowest way to another host carries, where that is less than this host's interface takes.
    pub narrowest: watch::Sender<Option<Mtu>>,
}

impl Presence {
    /// That of the host that a membership is made for.
    pub fn new(parts: &Parts) -> Self {
        Self {
            data_dir: parts.data_dir.clone(),
            store: parts.store.clone(),
            ledger: parts.ledger.clone(),
            net: parts.net.clone(),
            attributes: parts.attributes.clone(),
            version: parts.version,
            policy_support: parts.networking.policy_support.clone(),
        }
    }

    /// The host as it is found at these addresses.
    pub async fn at(&self, settings: NodeSettings) -> Result<Place, Failure> {
        let Described { mut says, unreachable } = self.describe(&settings).await?;
        // A way that was narrow before this daemon started is so until it is measured again.
        let narrowest = Some(self.known_mtu()).filter(|known| (1..says.underlay_mtu).contains(&known.0));
        says.underlay_mtu = within(Mtu(says.underlay_mtu), narrowest).0;
        Ok(Place {
            settings: watch::Sender::new(settings),
            description: watch::Sender::new(says),
            unreachable: watch::Sender::new(unreachable),
            narrowest: watch::Sender::new(narrowest),
        })
    }

    /// Keeps a place up with the host. Returns only when the host turns out to be a copy of a node that runs at its old address.
    pub async fn follow(self, place: Place, changed: Arc<Notify>, identity: Arc<Identity>) {
        let mut ticks = tokio::time::interval(limits::ADDRESS_LOOK);
        let mut narrowest = place.narrowest.subscribe();
        let mut described = Instant::now();
        let mut cdi_versions = Vec::new();
        loop {
            let is_new = tokio::select! {
                _ = ticks.tick() => false,
                () = changed.notified() => true,
                narrowed = narrowest.changed() => narrowed.is_ok(),
            };
            let cdi_before = std::mem::replace(&mut cdi_versions, self.attributes.cdi_dirs.versions());
            let is_new = is_new || cdi_before != cdi_versions;
            // An address that is missing may come at any moment, as a host's network does while it starts.
            let is_missing = place.unreachable.borrow().is_some();
            let before = place.settings.borrow().clone();
            let Some(settings) = self.locate(&before, &identity).await else { return };
            let has_moved = settings.interface_address() != before.interface_address();
            if settings != before {
                place.settings.send_replace(settings.clone());
            }
            // The networks' MTU follows that of the underlay: packets that no longer fit are lost until then.
            let narrow = *narrowest.borrow_and_update();
            let is_resized = || async {
                let known = place.description.borrow().underlay_mtu;
                underlay_mtu(&self.net, settings.interface_address()).await.is_ok_and(|mtu| within(mtu, narrow).0 != known)
            };
            if !has_moved && !is_new && !is_missing && described.elapsed() < limits::RESYNC && !is_resized().await {
                continue;
            }
            described = Instant::now();
            let Ok(mut now) = self.describe(&settings).await else { continue };
            now.says.underlay_mtu = within(Mtu(now.says.underlay_mtu), narrow).0;
            place.description.send_if_modified(|known| {
                // These are kept up by `RelayUse`.
                (now.says.behind_nat, now.says.needs_relay) = (known.behind_nat, known.needs_relay);
                // And these by `ingress`.
                now.says.ingress_problem.clone_from(&known.ingress_problem);
                now.says.route_faults.clone_from(&known.route_faults);
                now.says.connected_routes.clone_from(&known.connected_routes);
                *known != now.says && {
                    *known = now.says;
                    true
                }
            });
            let was = place.unreachable.send_replace(now.unreachable.clone());
            match (was, now.unreachable) {
                (None, Some(failure)) => warn!(%failure, "other nodes cannot reach this one"),
                (Some(_), None) => info!("this host's address is back"),
                _ => {}
            }
        }
    }

    /// The host's addresses as they are now, stored if they have changed. `None` if another host runs as this node at the old ones.
    pub async fn locate(&self, before: &NodeSettings, identity: &Arc<Identity>) -> Option<NodeSettings> {
        let Some(now) = address::interfaces().ok().and_then(|interfaces| moved(before, &interfaces)) else { return Some(before.clone()) };
        if now.advertised != before.advertised && answers_as_this_node(identity, before.advertised).await {
            return None;
        }
        if now.interface_address() != before.interface_address() {
            info!(from = %before.interface_address(), to = %now.interface_address(), "this host's address has changed");
        }
        if let Err(failure) = now.store(&self.data_dir) {
            warn!(%failure, "could not record this host's address");
        }
        Some(now)
    }

    /// What the host says of itself at these addresses.
    pub async fn describe(&self, settings: &NodeSettings) -> Result<Described, Failure> {
        let facts = Facts::read().map_err(|e| Failure::new(FailureKind::Internal, e.to_string()).during("could not read the hostname"))?;
        let key = self.store.wireguard_key().map_err(Failure::from)?;
        let (mtu, unreachable) = match underlay_mtu(&self.net, settings.interface_address()).await {
            Ok(mtu) => (mtu, None),
            // The cluster's networks stay as they are meanwhile.
            Err(failure) => (self.known_mtu(), Some(failure)),
        };
        let mut says = facts.describe(settings.advertised, settings.data_address, mtu, key.public_bytes());
        says.local_address = settings.local_address.map(convert::ip_bytes).unwrap_or_default();
        if let Ok(host) = self.net.surroundings().await {
            let subnets = host_routes::routed_subnets(&host, &Resolvers::of_host().servers);
            says.routed_subnets = subnets.into_iter().map(convert::prefix_to_wire).collect();
        }
        says.engine_version = self.version.to_owned();
        says.policy_support = Some(self.policy_support.current());
        says.engine_labels = self.attributes.labels.clone();
        says.resources.get_or_insert_default().generic = self.attributes.generic_resources.clone();
        says.cdi_devices = devices::reported(&self.attributes.cdi_dirs).await?;
        (says.volume_drivers, says.log_drivers) = (rcon_engine::volume_drivers(), rcon_engine::log_drivers());
        // Whatever is wrong with its certificate, others hear of the host.
        if let Ok(Some((issuer, roots))) = self.store.trust() {
            (says.certificate_issuer, says.trusted_roots) = (issuer.to_vec().into(), roots.to_vec().into());
        }
        Ok(Described { says, unreachable })
    }

    /// The underlay's MTU as this node last said it; 0, which counts for nothing, if it never did.
    fn known_mtu(&self) -> Mtu {
        let set = self.ledger.current();
        Mtu(set.node.as_ref().and_then(|node| node.description.as_ref()).map_or(0, |description| description.underlay_mtu))
    }
}

/// What is left of an interface's MTU on the narrowest way from it.
fn within(mtu: Mtu, narrowest: Option<Mtu>) -> Mtu {
    Mtu(narrowest.map_or(mtu.0, |narrowest| narrowest.0.min(mtu.0)))
}
