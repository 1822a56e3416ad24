//! Where this host is, and what it says of itself, for as long as it is a member: its addresses may change at any moment.

use std::{
    net::IpAddr,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Instant,
};

use rcon_identity::{Identity, IdentityStore};
use rcon_net::HostNet;
use rcon_networking::{host_routes, name_settings::Resolvers, policies::Support, underlay::underlay_mtu};
use rcon_proto::{convert, v1};
use rcon_session::{
    address,
    file::{self, Durability},
    ledger::Ledger,
    link::ManagerLink,
    manager_addresses,
};
use rcon_types::{Failure, FailureKind, Mtu, MutexExt};
use tokio::sync::{Notify, watch};
use tracing::{info, warn};

use crate::{
    addresses, devices,
    disk_use::DiskUse,
    duplicate::answers_as_this_node,
    host::{Attributes, Facts},
    limits,
    moving::{History, follow_name, has},
    parts::Parts,
    settings::{LOST_ADDRESSES, NodeSettings},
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
    history: Arc<Mutex<History>>,
    /// Held while the disks are measured, so that a hung one blocks only one thread.
    measuring: Arc<tokio::sync::Mutex<()>>,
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
        let lost = std::fs::read(parts.data_dir.join(LOST_ADDRESSES)).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        Self {
            data_dir: parts.data_dir.clone(),
            store: parts.store.clone(),
            ledger: parts.ledger.clone(),
            net: parts.net.clone(),
            attributes: parts.attributes.clone(),
            version: parts.version,
            policy_support: parts.networking.policy_support.clone(),
            history: Arc::new(Mutex::new(History::resume(lost.unwrap_or_default()))),
            measuring: Arc::default(),
        }
    }

    /// The host as it is found at these addresses.
    pub async fn at(&self, settings: NodeSettings) -> Result<Place, Failure> {
        let Described { mut says, unreachable } = self.describe(&settings).await?;
        // A way that was narrow before this daemon started is so until it is measured again.
        let narrowest = Some(self.known_mtu()).filter(|known| (1..says.underlay_mtu).contains(&known.0));
        says.underlay_mtu = within(Mtu(says.underlay_mtu), narrowest).0;
        says.disk_pressure_percent = self.disk_pressure(0).await;
        Ok(Place {
            settings: watch::Sender::new(settings),
            description: watch::Sender::new(says),
            unreachable: watch::Sender::new(unreachable),
            narrowest: watch::Sender::new(narrowest),
        })
    }

    /// Keeps a place up with the host. Returns only when the host turns out to be a copy of a node that runs at its old address.
    pub async fn follow(self, place: Place, changed: Arc<Notify>, identity: Arc<Identity>, link: Arc<ManagerLink>) {
        let mut ticks = tokio::time::interval(limits::ADDRESS_LOOK);
        let mut narrowest = place.narrowest.subscribe();
        let mut described = Instant::now();
        let mut cdi_versions = Vec::new();
        let name = place.settings.borrow().name.clone();
        let mut moved_answers = 0;
        let mut resolving = Box::pin(resolve_later(name.clone()));
        loop {
            let mut of_name = Vec::new();
            let is_new = tokio::select! {
                found = &mut resolving => {
                    let has_moved = !found.is_empty() && !found.contains(&place.settings.borrow().advertised.ip());
                    moved_answers = if has_moved { moved_answers + 1 } else { 0 };
                    if moved_answers >= limits::MOVED_NAME_ANSWERS {
                        (of_name, moved_answers) = (found, 0);
                    }
                    resolving = Box::pin(resolve_later(name.clone()));
                    false
                }
                _ = ticks.tick() => false,
                () = changed.notified() => true,
                narrowed = narrowest.changed() => narrowed.is_ok(),
            };
            let cdi_before = std::mem::replace(&mut cdi_versions, self.attributes.cdi_dirs.versions());
            let pressure_before = place.description.borrow().disk_pressure_percent;
            let pressure = self.disk_pressure(pressure_before).await;
            let is_new = is_new || cdi_before != cdi_versions || pressure != pressure_before;
            // An address that is missing may come at any moment, as a host's network does while it starts.
            let is_missing = place.unreachable.borrow().is_some();
            let before = place.settings.borrow().clone();
            let Some(settings) = self.locate(&before, &identity).await else { return };
            let settings = self.learn(&settings, &of_name, &link);
            let has_moved = settings != before || other_addresses(&settings) != place.description.borrow().other_addresses;
            if settings != before {
                place.settings.send_replace(settings.clone());
            }
            // The networks' MTU follows that of the underlay: packets that no longer fit are lost until then.
            let narrow = *narrowest.borrow_and_update();
            let is_resized = || async {
                let known = place.description.borrow().underlay_mtu;
                underlay_mtu(&self.net, settings.interface_address()).await.is_ok_and(|mtu| within(mtu, narrow).0 != known)
            };
            if !has_moved && !is_new && !is_missing && described.elapsed() < rcon_networking::limits::RESYNC && !is_resized().await {
                continue;
            }
            described = Instant::now();
            let Ok(mut now) = self.describe(&settings).await else { continue };
            now.says.underlay_mtu = within(Mtu(now.says.underlay_mtu), narrow).0;
            now.says.disk_pressure_percent = pressure;
            place.description.send_if_modified(|known| {
                now.says.is_shutting_down = known.is_shutting_down;
                // These are kept up by `RelayUse`.
                (now.says.behind_nat, now.says.needs_relay) = (known.behind_nat, known.needs_relay);
                now.says.only_port = known.only_port;
                // And these by `ingress`.
                now.says.ingress_problem.clone_from(&known.ingress_problem);
                now.says.route_faults.clone_from(&known.route_faults);
                now.says.connected_routes.clone_from(&known.connected_routes);
                // And this by `floating`.
                now.says.floating.clone_from(&known.floating);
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

    /// `volumes` may be on a disk of its own, and the fuller one counts. That may be a network file system that hangs.
    async fn disk_pressure(&self, reported: u32) -> u32 {
        let Ok(in_progress) = self.measuring.clone().try_lock_owned() else { return reported };
        let directories = [self.data_dir.clone(), self.data_dir.join("volumes")];
        let measure = rcon_spawn::blocking(move || {
            let _in_progress = in_progress;
            directories.iter().map(|path| DiskUse::of(path).map_or(reported, |disk| disk.pressure_percent(reported))).max()
        });
        tokio::time::timeout(limits::ADDRESS_LOOK, measure).await.ok().and_then(|measured| measured.ok()?).unwrap_or(reported)
    }

    /// The host's addresses as they are now, stored if they have changed. `None` if another host runs as this node at the old ones.
    pub async fn locate(&self, before: &NodeSettings, identity: &Arc<Identity>) -> Option<NodeSettings> {
        let Ok(interfaces) = addresses::lasting_interfaces() else { return Some(before.clone()) };
        let now = self.follow_interfaces(before, &interfaces);
        // At an address that it still has, this host would answer itself.
        let has_left = now.advertised != before.advertised && address::interfaces().is_ok_and(|all| !has(&all, before.advertised.ip()));
        if has_left && answers_as_this_node(identity, before.advertised).await {
            return None;
        }
        if now.interface_address() != before.interface_address() {
            info!(from = %before.interface_address(), to = %now.interface_address(), "this host's address has changed");
        }
        self.store_if_changed(before, &now);
        Some(now)
    }

    fn follow_interfaces(&self, before: &NodeSettings, interfaces: &address::Interfaces) -> NodeSettings {
        let mut history = self.history.locked();
        let (lost, now) = (history.lost(), history.follow(before, interfaces, Instant::now()));
        if history.lost() != lost
            && let Ok(bytes) = serde_json::to_vec(&history.lost())
            && let Err(error) = file::replace(&self.data_dir.join(LOST_ADDRESSES), &bytes, Durability::Synced)
        {
            warn!(%error, "could not record the address that this host has lost");
        }
        now
    }

    /// The settings with what the advertised name has resolved to, and where managers have been reached; stored if they have changed.
    fn learn(&self, before: &NodeSettings, of_name: &[IpAddr], link: &ManagerLink) -> NodeSettings {
        let interfaces = (!of_name.is_empty()).then(addresses::own_interfaces).and_then(Result::ok);
        let mut now = interfaces.map_or_else(|| before.clone(), |interfaces| follow_name(before, of_name, &interfaces));
        if now.advertised != before.advertised {
            info!(from = %before.advertised, to = %now.advertised, "the advertised name has a new address");
        }
        manager_addresses::remember(&mut now.managers, &self.ledger.current(), link.worked().into_values());
        self.store_if_changed(before, &now);
        now
    }

    fn store_if_changed(&self, before: &NodeSettings, now: &NodeSettings) {
        if now != before
            && let Err(failure) = now.store(&self.data_dir)
        {
            warn!(%failure, "could not record this host's address");
        }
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
        (says.advertised_name, says.other_addresses) = (settings.advertised_name().unwrap_or_default(), other_addresses(settings));
        if let Ok(host) = self.net.surroundings().await {
            let subnets = host_routes::routed_subnets(&host, &Resolvers::of_host().servers);
            says.routed_subnets = subnets.into_iter().map(convert::prefix_to_wire).collect();
        }
        says.engine_version = self.version.to_owned();
        says.policy_support = Some(self.policy_support.current());
        let lack = rcon_engine::replica_support(&self.data_dir).err();
        says.standby_support = Some(v1::StandbySupport { usable: lack.is_none(), reason: lack.unwrap_or_default() });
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

fn other_addresses(settings: &NodeSettings) -> Vec<String> {
    addresses::other_addresses(settings, &addresses::lasting_interfaces().unwrap_or_default())
}

/// The addresses of `name`, after [`limits::RESOLVE_AGAIN`]. Without a name it never returns.
async fn resolve_later(name: Option<String>) -> Vec<IpAddr> {
    let Some(name) = name.and_then(|name| name.parse::<rcon_rpc::Address>().ok()) else { return std::future::pending().await };
    tokio::time::sleep(limits::RESOLVE_AGAIN).await;
    addresses::resolve(&name).await
}

/// What is left of an interface's MTU on the narrowest way from it.
fn within(mtu: Mtu, narrowest: Option<Mtu>) -> Mtu {
    Mtu(narrowest.map_or(mtu.0, |narrowest| narrowest.0.min(mtu.0)))
}
