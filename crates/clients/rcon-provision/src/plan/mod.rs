//! The planner: refuses what must not be touched, and orders all other work.

mod addresses;
mod firewalls;
mod refusals;
mod roles;
mod software;

use rcon_types::{Failure, FailureKind, Role};

use crate::{Action, Cluster, Format, Host, Node, OverlayPorts, Package, Plan, Privilege, Rank, Topology, deciding_member, why_not_ready};
use firewalls::Missing;
use roles::Roles;

/// What the user has asked for.
#[derive(Debug, Clone)]
pub struct Request {
    /// What the hosts are to run.
    pub package: Package,
    /// The same version for other architectures, or in another format.
    pub alternatives: Vec<Package>,
    /// `--managers`.
    pub managers: Option<usize>,
    /// `--open-firewall`.
    pub open_firewall: bool,
    /// `--advertise-addr` for each host; empty where none was given.
    pub advertise: Vec<String>,
}

impl Request {
    fn packages(&self) -> impl Iterator<Item = &Package> {
        std::iter::once(&self.package).chain(&self.alternatives)
    }

    /// The package that suits a host best. [`plan`] refuses a host that needs it and cannot install it.
    #[must_use]
    pub fn package_for(&self, host: &Host) -> &Package {
        let runnable = self.packages().filter(|package| package.architecture == host.system.architecture);
        runnable.max_by_key(|package| (package.format == Format::Deb) == software::prefers_deb(host)).unwrap_or(&self.package)
    }
}

/// The steps that make `hosts` one cluster. That is the cluster of the first host, or a new one.
///
/// `cluster` is the answer of a manager among the hosts, or why there is none. It is not looked at if the first host is in no cluster.
///
/// # Errors
/// The reasons why nothing is done, at least one.
pub fn plan(request: &Request, hosts: &[Host], cluster: Result<&Cluster, &Failure>) -> Result<Plan, Vec<Failure>> {
    let exists = deciding_member(hosts).is_some();
    let known = cluster.ok().filter(|_| exists);
    let refusals = refusals::of_hosts(request, hosts, known);
    if !refusals.is_empty() {
        return Err(refusals);
    }
    if let Some(refusal) = software::skipped_release(request, hosts, known) {
        return Err(vec![refusal]);
    }
    let upgrades = members(hosts).filter(|(_, host)| software::is_upgraded(request.package_for(host), host)).map(|(at, _)| at).collect();
    if let (true, Err(failure)) = (exists, cluster) {
        return revive(request, hosts, failure).map(|plan| Plan { upgrades, ..plan }).map_err(|failure| vec![failure]);
    }
    let topology = Topology::new(request, hosts, known);
    let roles = Roles::choose(&topology).map_err(|failure| vec![failure])?;
    addresses::check(&topology, &roles.managers).map_err(|failure| vec![failure])?;
    let is_half_upgraded = known.is_some_and(software::is_half_upgraded);
    let mut plan = Plan { managers: roles.managers.clone(), upgrades, is_half_upgraded, ..Plan::default() };
    plan.warnings
        .extend(hosts.iter().filter_map(|host| software::newer_than(request.package_for(host), host)).chain(roles.warning.clone()));
    let firewalls = Missing::find(&topology, &roles.managers);
    plan.warnings.extend(firewalls.warnings(known.is_some_and(|cluster| hosts.iter().all(|host| is_ready(host, cluster)))));
    plan.warnings.extend(addresses::warnings(&topology));
    if let Some(cluster) = known {
        plan.warnings.extend(absent_manager_warnings(hosts, cluster));
        plan.warnings.extend(software::older_nodes_warning(&request.package, hosts, cluster));
        // Before any member is waited for: its firewall may be why it is not ready.
        plan.together(members(hosts).map(|(at, _)| (at, firewalls.actions(at))));
        repair_members(&mut plan, request, hosts, cluster);
        upgrade_members(&mut plan, request, hosts, cluster).map_err(|failure| vec![failure])?;
    }
    prepare(&mut plan, &topology, &firewalls);
    form(&mut plan, &topology, &roles);
    let lacks_access = |host: &Host| host.login.privilege != Privilege::Root && !host.system.has_access;
    let users = roles.managers.iter().filter(|at| lacks_access(&hosts[**at]));
    plan.together(users.map(|at| (*at, vec![Action::GrantAccess(hosts[*at].login.user.clone())])));
    Ok(plan)
}

fn members(hosts: &[Host]) -> impl Iterator<Item = (usize, &Host)> {
    hosts.iter().enumerate().filter(|(_, host)| host.member.is_some())
}

/// No manager has a quorum. Starting the stopped ones may bring it back; they must not wait for each other.
fn revive(request: &Request, hosts: &[Host], why: &Failure) -> Result<Plan, Failure> {
    let mut plan = Plan { is_partial: true, ..Plan::default() };
    let managers = || members(hosts).filter(|(_, host)| host.member.is_some_and(|member| member.role == Role::Manager));
    let stopped = managers().filter(|(_, host)| host.daemon.is_none());
    plan.together(stopped.map(|(at, host)| (at, software::actions(request.package_for(host), host))));
    if !plan.stages.is_empty() {
        return Ok(plan);
    }
    let refused = |message: String| Failure::new(FailureKind::FailedPrecondition, message);
    if let Some((_, locked)) = managers().find(|(_, host)| host.daemon.as_ref().is_some_and(|daemon| daemon.is_locked)) {
        return Err(refused(format!("{} is a locked manager", locked.name)).hint("run `rconctl swarm unlock` there"));
    }
    Err(match managers().next() {
        Some(_) => why.clone().during("could not read the state of the cluster"),
        None => refused("none of the hosts is a manager of their cluster".to_owned())
            .hint(format!("name at least one manager too; {}", refusals::IF_MANAGERS_LOST)),
    })
}

fn is_ready(host: &Host, cluster: &Cluster) -> bool {
    host.daemon.as_ref().zip(host.member).is_some_and(|(daemon, member)| why_not_ready(daemon, member, cluster).is_none())
}

fn restarts_daemon(actions: &[Action]) -> bool {
    actions.iter().any(|action| *action != Action::Enable)
}

/// Members that an interruption or a failed upgrade has left behind come first, so that no healthy one is touched before they are back.
/// No running daemon is restarted here: during an election all of them may seem not ready.
fn repair_members(plan: &mut Plan, request: &Request, hosts: &[Host], cluster: &Cluster) {
    let repair = |host: &Host| {
        let actions = software::actions(request.package_for(host), host);
        match &host.daemon {
            Some(daemon) if daemon.is_locked => vec![Action::Unlock, Action::Wait],
            Some(_) if is_ready(host, cluster) || restarts_daemon(&actions) => Vec::new(),
            _ => [actions, vec![Action::Wait]].concat(),
        }
    };
    plan.together(members(hosts).map(|(at, host)| (at, repair(host))));
}

/// Nodes that are not ready go first, because the package may be their remedy. Workers precede managers, because the cluster cannot be
/// downgraded once its last manager is upgraded. The leader goes last, for one election.
fn upgrade_members(plan: &mut Plan, request: &Request, hosts: &[Host], cluster: &Cluster) -> Result<(), Failure> {
    let comes_back = |node| hosts.iter().any(|host| host.member.is_some_and(|member| member.node == node) && !is_ready(host, cluster));
    let mut upgrades = Vec::new();
    for (at, host) in members(hosts) {
        let (Some(member), Some(daemon)) = (host.member, &host.daemon) else { continue };
        let (mut actions, is_ready) = (software::actions(request.package_for(host), host), is_ready(host, cluster));
        if restarts_daemon(&actions) {
            cluster.check_restart(member.node, &host.name, comes_back)?;
            actions.push(Action::Wait);
        } else if !is_ready && !daemon.is_locked {
            // Its repair has done these.
            continue;
        }
        upgrades.push((is_ready, cluster.node(member.node).map_or(Rank::None, |node| node.rank), at, actions));
    }
    upgrades.sort_by_key(|(is_ready, rank, at, _)| (*is_ready, *rank, *at));
    plan.one_by_one(upgrades.into_iter().map(|(_, _, at, actions)| (at, actions)));
    Ok(())
}

/// A manager that is down and not named still counts as one. If its host was reinstalled, that host joins as a new node and may be a worker.
fn absent_manager_warnings(hosts: &[Host], cluster: &Cluster) -> Vec<String> {
    let absent = cluster.managers().filter(|node| (!node.is_ready || node.rank == Rank::Unreachable) && !is_named(hosts, node));
    let warning = |node: &Node| {
        let (name, id) = (&node.hostname, node.id);
        format!(
            "the manager {name} is down, and still counts as a manager; if it is lost or was reinstalled, run `rconctl node rm --force {id}`, \
             then this command with --managers {}",
            cluster.managers().count()
        )
    };
    absent.map(warning).collect()
}

fn is_named(hosts: &[Host], node: &Node) -> bool {
    hosts.iter().any(|host| host.member.is_some_and(|member| member.node == node.id))
}

/// Software, firewall rules and the doctor for the hosts outside the cluster.
fn prepare(plan: &mut Plan, topology: &Topology<'_>, firewalls: &Missing<'_>) {
    let ports = topology.cluster.map_or(OverlayPorts::DEFAULT, |cluster| cluster.ports);
    let actions = |(at, host): (usize, &Host)| {
        let check = Action::Check([topology.control_port(at).into(), ports.plain, ports.encrypted]);
        (at, [software::actions(topology.request.package_for(host), host), firewalls.actions(at), vec![check]].concat())
    };
    plan.together(topology.hosts.iter().enumerate().filter(|(_, host)| host.member.is_none()).map(actions));
}

/// Promotions precede joins, so that a run after an interruption still has a host to join, and therefore chooses the same roles.
fn form(plan: &mut Plan, topology: &Topology<'_>, roles: &Roles) {
    let (before, is_new) = (plan.stages.len(), |at: &usize| topology.hosts[*at].member.is_none());
    let enter = |at: usize| (at, vec![addresses::entry(topology, at, &roles.managers), Action::Wait]);
    plan.one_by_one(roles.promoted.iter().map(|at| (*at, vec![Action::Promote, Action::Wait])));
    plan.one_by_one(roles.managers.iter().copied().filter(is_new).map(enter));
    plan.together((0..topology.hosts.len()).filter(|at| is_new(at) && !roles.managers.contains(at)).map(enter));
    plan.preparation = (plan.stages.len() > before).then_some(before);
}
