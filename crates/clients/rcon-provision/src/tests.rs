mod networks;

use rcon_types::{ClusterId, Failure, FailureKind, NodeId, Role};

use crate::*;

const OLD: &str = "0.1.0";
const NEW: &str = "0.2.0";

/// Hosts and their cluster, on which actions have the effects that they are meant to have.
#[derive(Clone)]
struct World {
    request: Request,
    hosts: Vec<Host>,
    cluster: Cluster,
    has_quorum: bool,
}

impl World {
    fn empty(count: u8) -> Self {
        let package = Package::new(Format::Programs, NEW, "amd64").unwrap();
        let request = Request { package, alternatives: Vec::new(), managers: None, open_firewall: false, advertise: Vec::new() };
        let cluster =
            Cluster { nodes: Vec::new(), ports: OverlayPorts::DEFAULT, relay_port: 51821, uses_relays: false, roots_pem: Vec::new() };
        let mut world = Self { request, hosts: Vec::new(), cluster, has_quorum: true };
        (0..count).for_each(|_| world.add_host());
        world
    }

    /// A cluster that runs `version`, and a request for [`NEW`].
    fn running(count: u8, version: &str) -> Self {
        let mut world = Self::empty(count);
        world.request.package.version = Version::parse(version).unwrap();
        world.finish();
        world.request.package.version = Version::parse(NEW).unwrap();
        world
    }

    fn add_host(&mut self) {
        let number = self.hosts.len() + 1;
        let name = format!("h{number}");
        let login = Login { user: "root".into(), privilege: Privilege::Root, address: format!("192.0.2.{number}").parse().ok() };
        let (identity, hostname, architecture) = (name.clone(), name.clone(), "x86_64".into());
        let system = System { identity, hostname, architecture, has_systemd: true, has_apt: true, ..System::default() };
        self.hosts.push(Host { name, login, system, ..Host::default() });
    }

    fn plan(&self) -> Result<Plan, Vec<Failure>> {
        let no_quorum = Failure::new(FailureKind::Unavailable, "no quorum");
        plan(&self.request, &self.hosts, if self.has_quorum { Ok(&self.cluster) } else { Err(&no_quorum) })
    }

    /// A line for each stage.
    fn stages(&self) -> Vec<String> {
        let word = |action: &Action| match action {
            Action::Join { role, .. } => role.to_string(),
            other => other.to_string().split(' ').next().unwrap().replace("run", "check"),
        };
        let host = |(at, actions): &(usize, Vec<Action>)| {
            format!("{} {}", self.hosts[*at].name, actions.iter().map(word).collect::<Vec<_>>().join(" "))
        };
        self.plan().unwrap().stages.iter().map(|stage| stage.iter().map(host).collect::<Vec<_>>().join(", ")).collect()
    }

    fn actions(&self) -> Vec<(usize, Action)> {
        let hosts = self.plan().unwrap().stages.concat();
        hosts.into_iter().flat_map(|(at, actions)| actions.into_iter().map(move |action| (at, action))).collect()
    }

    #[track_caller]
    fn assert_refused(&self, words: &str) {
        let refusals = self.plan().unwrap_err();
        assert!(refusals.len() == 1 && refusals[0].to_string().contains(words), "{refusals:?}");
    }

    fn finish(&mut self) {
        self.actions().into_iter().for_each(|(at, action)| self.apply(at, action));
        assert_eq!(self.stages(), [""; 0], "a second run changes something");
    }

    fn apply(&mut self, at: usize, action: Action) {
        let host = &mut self.hosts[at];
        let node = NodeId::from_bytes([u8::try_from(at).unwrap(); 16]);
        let member = |role| Some(Member { cluster: ClusterId::from_bytes([1; 16]), node, role });
        match action {
            Action::Install { kind, version, .. } => {
                let program_version = version.to_string();
                host.daemon = Some(Daemon { version: program_version.clone(), is_connected: true, ..Daemon::default() });
                host.system.installed = Some(Installed { kind, version: Some(version), program_version, is_complete: true });
                host.system.is_enabled = true;
            }
            Action::Init { .. } | Action::Promote => host.member = member(Role::Manager),
            Action::Join { role, .. } => host.member = member(role),
            Action::GrantAccess(_) => host.system.has_access = true,
            Action::OpenFirewall(added) => {
                host.system
                    .firewalls
                    .iter_mut()
                    .find(|firewall| firewall.kind == added.kind && firewall.zone == added.zone)
                    .unwrap()
                    .rules
                    .extend(added.rules);
            }
            Action::Check(_) | Action::Wait => {}
            Action::Enable | Action::Restart | Action::Unlock => panic!("{action} repairs nothing here"),
        }
        if let (Some(Member { role, .. }), Some(daemon)) = (host.member, &host.daemon) {
            let rank = match role {
                Role::Worker => Rank::None,
                Role::Manager if at == 0 => Rank::Leader,
                Role::Manager => Rank::Reachable,
            };
            self.cluster.nodes.retain(|known| known.id != node);
            self.cluster.nodes.push(Node {
                id: node,
                hostname: host.name.clone(),
                role,
                rank,
                is_ready: true,
                version: daemon.version.clone(),
                address: Address::parse(&host.login.address.unwrap().to_string()),
                advertised_name: None,
                is_behind_nat: false,
                is_relay: false,
            });
        }
    }

    fn node(&mut self, name: &str) -> &mut Node {
        self.cluster.nodes.iter_mut().find(|node| node.hostname == name).unwrap()
    }

    fn installed(&mut self, at: usize) -> &mut Installed {
        self.hosts[at].system.installed.as_mut().unwrap()
    }
}

#[test]
fn empty_hosts_are_installed_together_and_managers_join_one_by_one() {
    let all = "h1 install check, h2 install check, h3 install check, h4 install check, h5 install check";
    let world = World::empty(5);
    assert_eq!(world.stages(), [all, "h1 create wait", "h2 manager wait", "h3 manager wait", "h4 worker wait, h5 worker wait"]);
    assert!(world.actions().contains(&(0, Action::Init { advertise: "192.0.2.1".into() })));
    assert_eq!(World::empty(2).stages()[1..], ["h1 create wait", "h2 worker wait"]);
}

#[test]
fn a_run_after_an_interruption_at_any_step_reaches_the_same_cluster() {
    let mut grown = World::running(2, OLD);
    grown.add_host();
    let mut with_sudo = World::empty(4);
    with_sudo.request.open_firewall = true;
    for host in &mut with_sudo.hosts {
        host.login.privilege = Privilege::Sudo;
        host.system.firewalls.push(Firewall::parse("ufw").unwrap());
    }
    for start in [World::empty(1), with_sudo, grown, World::running(4, OLD)] {
        let mut whole = start.clone();
        whole.finish();
        let actions = start.actions();
        for done in 0..actions.len() {
            let mut world = start.clone();
            actions[..done].iter().for_each(|(at, action)| world.apply(*at, action.clone()));
            world.finish();
            assert_eq!(world.hosts, whole.hosts, "after {:?}", &actions[..done]);
        }
    }
}

#[test]
fn a_further_host_fills_a_vacancy_among_three_managers_or_becomes_a_worker() {
    let mut world = World::running(2, NEW);
    world.add_host();
    assert_eq!(world.stages(), ["h3 install check", "h2 promote wait", "h3 manager wait"]);
    world.finish();
    world.add_host();
    world.hosts.drain(..2);
    assert_eq!(world.stages(), ["h4 install check", "h4 worker wait"]);
    world.cluster.nodes.retain(|node| node.hostname != "h1");
    assert_eq!(world.stages(), ["h4 install check", "h4 manager wait"]);
}

#[test]
fn the_old_node_of_a_reinstalled_manager_is_reported() {
    let mut world = World::running(3, NEW);
    world.node("h3").rank = Rank::Unreachable;
    assert_eq!(world.plan().unwrap().warnings, [""; 0]);
    world.hosts[2].member = None;
    let remedy = format!("`rconctl node rm --force {}`, then this command with --managers 3", world.node("h3").id);
    let warnings = world.plan().unwrap().warnings;
    assert!(warnings.len() == 1 && warnings[0].contains(&remedy), "{warnings:?}");
}

#[test]
fn roles_that_an_operator_has_chosen_stay_unless_more_managers_are_asked_for() {
    let mut world = World::empty(3);
    world.request.managers = Some(1);
    world.finish();
    world.request.managers = None;
    assert_eq!(world.stages(), [""; 0]);
    world.request.managers = Some(4);
    world.assert_refused("these allow 3");
    world.request.managers = Some(3);
    assert_eq!(world.stages(), ["h2 promote wait", "h3 promote wait"]);
    world.finish();
    world.request.managers = Some(1);
    assert!(world.stages().is_empty() && world.plan().unwrap().warnings[0].contains("keeps its 3 managers"));
}

#[test]
fn an_upgrade_goes_host_by_host_with_workers_first_and_the_leader_last() {
    assert_eq!(World::running(4, OLD).stages(), ["h4 upgrade wait", "h2 upgrade wait", "h3 upgrade wait", "h1 upgrade wait"]);
    let mut newer = World::running(1, "0.3.0");
    assert!(newer.stages().is_empty() && newer.plan().unwrap().warnings[0].contains("keeps rcon 0.3.0"));
    newer.installed(0).is_complete = false;
    assert!(newer.stages() == ["h1 install wait"] && newer.plan().unwrap().warnings[0].contains("is downgraded to rcon 0.2.0"));
}

#[test]
fn an_upgrade_names_the_older_nodes_that_it_leaves_out() {
    for (version, count) in [(OLD, 1), (NEW, 0)] {
        let mut world = World::running(4, version);
        world.hosts.pop();
        let warnings = world.plan().unwrap().warnings;
        assert_eq!(warnings.iter().filter(|text| text.contains("older than 0.2.0 on h4;")).count(), count, "{warnings:?}");
    }
}

/// A cluster that runs `version`, and a request for this release.
fn before_this_release(count: u8, version: &str) -> World {
    let mut world = World::running(count, version);
    world.request.package.version = Version::parse("0.4.0+9.g1234567").unwrap();
    world
}

#[test]
fn a_cluster_with_a_node_from_before_the_previous_release_is_not_upgraded() {
    let mut world = before_this_release(4, "0.3.0+5.ged94cfb");
    world.hosts.pop();
    world.node("h4").version = "0.2.0+3.g0265ab6".into();
    world.assert_refused("older than 0.3.0 on h4\n  hint: first upgrade all hosts to 0.3.0");

    let mut stopped = before_this_release(3, "0.2.0");
    stopped.hosts.iter_mut().for_each(|host| host.daemon = None);
    stopped.has_quorum = false;
    stopped.assert_refused("older than 0.3.0 on h1");
}

#[test]
fn an_old_node_is_upgraded_if_it_is_alone_or_to_the_previous_release_or_after_the_managers() {
    assert_eq!(before_this_release(1, "0.1.0").stages(), ["h1 upgrade wait"]);

    let mut world = before_this_release(2, "0.2.0");
    let this_release = std::mem::replace(&mut world.request.package.version, Version::parse("0.3.0+5.ged94cfb").unwrap());
    assert_eq!(world.stages(), ["h2 upgrade wait", "h1 upgrade wait"]);

    world.request.package.version = this_release.clone();
    world.apply(0, Action::Install { kind: Installation::Deb, version: this_release, replaces: None });
    assert_eq!(world.stages(), ["h2 upgrade wait"]);
}

#[test]
fn a_plan_knows_the_hosts_that_are_left_and_whether_the_managers_differ() {
    let mut world = before_this_release(4, "0.3.0");
    for (left, is_half_upgraded) in [(&[0, 1, 2, 3][..], false), (&[0, 1, 2], false), (&[0, 2], true), (&[0], true), (&[], false)] {
        let plan = world.plan().unwrap();
        assert_eq!((&plan.upgrades[..], plan.is_half_upgraded), (left, is_half_upgraded));
        if let Some((at, upgrade)) = world.actions().into_iter().next() {
            world.apply(at, upgrade);
        }
    }
}

#[test]
fn an_upgrade_does_not_pass_the_host_at_which_it_failed() {
    let mut world = World::running(3, OLD);
    let (at, upgrade) = world.actions().remove(0);
    world.apply(at, upgrade);
    world.node("h2").rank = Rank::Unreachable;
    assert_eq!(world.stages(), ["h2 wait", "h3 upgrade wait", "h1 upgrade wait"]);
    world.hosts[1].daemon.as_mut().unwrap().is_locked = true;
    assert_eq!(world.stages()[0], "h2 unlock wait");
    world.hosts[1].daemon = None;
    assert_eq!(world.stages()[0], "h2 restart wait");
    world.installed(1).is_complete = false;
    assert_eq!(world.stages(), ["h2 install wait", "h3 upgrade wait", "h1 upgrade wait"]);
    world.hosts.remove(1);
    world.assert_refused("would cost the quorum, because the manager h2 is down");
}

#[test]
fn running_members_that_are_not_ready_are_upgraded_first_and_one_by_one() {
    let mut world = World::running(4, OLD);
    world.node("h3").is_ready = false;
    assert_eq!(world.stages(), ["h3 upgrade wait", "h4 upgrade wait", "h2 upgrade wait", "h1 upgrade wait"]);
    // As after a survey during an election.
    world.hosts.iter_mut().for_each(|host| host.daemon.as_mut().unwrap().is_connected = false);
    assert_eq!(world.stages(), ["h4 upgrade wait", "h2 upgrade wait", "h3 upgrade wait", "h1 upgrade wait"]);
    world.node("h3").rank = Rank::Unreachable;
    assert_eq!(world.stages(), ["h4 upgrade wait", "h3 upgrade wait", "h2 upgrade wait", "h1 upgrade wait"]);
    world.hosts.remove(2);
    world.assert_refused("would cost the quorum, because the manager h3 is down");
}

#[test]
fn the_firewall_of_a_member_is_opened_before_it_is_waited_for() {
    let mut world = World::running(3, NEW);
    world.hosts[1].system.firewalls.push(Firewall::parse("ufw 22/tcp").unwrap());
    assert!(world.plan().unwrap().warnings.is_empty());
    world.node("h2").rank = Rank::None;
    assert!(world.plan().unwrap().warnings[0].starts_with("h2: the rules of ufw may block 2377/tcp"));
    world.request.open_firewall = true;
    assert_eq!(world.stages(), ["h2 allow", "h2 wait"]);
}

#[test]
fn a_daemon_that_is_not_the_installed_program_is_restarted_and_a_disabled_one_enabled() {
    let mut world = World::running(2, NEW);
    world.hosts[0].system.is_enabled = false;
    world.installed(1).program_version = "0.2.1".into();
    assert_eq!(world.stages(), ["h2 restart wait", "h1 enable"]);
}

#[test]
fn without_a_quorum_only_stopped_managers_are_started() {
    let mut world = World::running(4, NEW);
    world.has_quorum = false;
    world.assert_refused("no quorum");
    world.hosts[0].daemon.as_mut().unwrap().is_locked = true;
    world.assert_refused("h1 is a locked manager");
    world.hosts[1..].iter_mut().for_each(|host| host.daemon = None);
    assert_eq!(world.stages(), ["h2 restart, h3 restart"]);
    assert!(world.plan().unwrap().is_partial);
    world.hosts.drain(..3);
    world.assert_refused("none of the hosts is a manager");
    world.assert_refused("swarm restore --key-file");
}

#[test]
fn a_host_that_must_not_be_touched_stops_the_whole_command() {
    type Case = (&'static str, fn(&mut World));
    let cases: [Case; 11] = [
        ("h2 runs an rcond that does not listen", |world| {
            world.hosts[1].daemon = None;
            world.hosts[1].system.lacks_default_socket = true;
        }),
        ("h2 is in another cluster", |world| world.hosts[1].member.as_mut().unwrap().cluster = ClusterId::from_bytes([2; 16])),
        ("the first host, h1, is in none", |world| world.hosts[0].member = None),
        ("h2 was removed", |world| world.cluster.nodes.truncate(1)),
        ("the same host", |world| world.hosts[1].system.identity = "h1".into()),
        ("clones", |world| world.hosts[1].member = world.hosts[0].member),
        ("has the architecture aarch64", |world| world.hosts[1].system.architecture = "aarch64".into()),
        ("not booted by systemd", |world| world.hosts[1].system.has_systemd = false),
        ("outside /usr/bin", |world| world.installed(1).kind = Installation::Other),
        ("h2 cannot install Debian packages", |world| {
            world.request.package.format = Format::Deb;
            world.hosts[1].system.has_apt = false;
        }),
        ("h2 has the Debian package", |world| {
            world.request.package.format = Format::Tarball;
            world.installed(0).kind = Installation::Tarball;
        }),
    ];
    for (words, change) in cases {
        let mut world = World::running(2, OLD);
        change(&mut world);
        world.assert_refused(words);
    }
}

#[test]
fn programs_become_a_debian_package_unless_the_host_lacks_apt_or_has_the_tarball() {
    let mut world = World::running(1, OLD);
    world.installed(0).kind = Installation::Tarball;
    (0..2).for_each(|_| world.add_host());
    world.hosts[1].system.has_apt = false;
    world.finish();
    assert_eq!([0, 1, 2].map(|at| world.installed(at).kind), [Installation::Tarball, Installation::Tarball, Installation::Deb]);
}

#[test]
fn each_host_gets_the_package_of_its_architecture_in_the_format_that_it_can_install() {
    let package = |format, architecture: &str| Package::new(format, NEW, architecture).unwrap();
    let packages = [package(Format::Deb, "amd64"), package(Format::Deb, "arm64"), package(Format::Tarball, "aarch64")];
    let mut world = World::empty(3);
    (world.request.package, world.request.alternatives) = (packages[0].clone(), packages[1..].to_vec());
    world.hosts[1].system.architecture = "aarch64".into();
    world.hosts[2].system.has_apt = false;
    world.assert_refused("h3 cannot install Debian packages");
    world.hosts[2].system.architecture = "riscv64".into();
    world.assert_refused("h3 has the architecture riscv64, and the package is for aarch64 and x86_64");
    world.hosts[2].system.architecture = "aarch64".into();
    assert_eq!([0, 1, 2].map(|at| world.request.package_for(&world.hosts[at])), packages.each_ref());
    world.finish();
    assert_eq!([0, 1, 2].map(|at| world.installed(at).kind), [Installation::Deb, Installation::Deb, Installation::Tarball]);
}

#[test]
fn a_firewall_gets_its_missing_rules_only_on_request() {
    let mut world = World::running(1, NEW);
    world.add_host();
    world.cluster.ports.plain = 4790;
    world.hosts[1].system.firewalls = ["ufw 22/tcp 80,443/tcp 4789,2377/udp", "docker"].map(|text| Firewall::parse(text).unwrap()).into();
    assert_eq!((world.stages()[0].as_str(), world.plan().unwrap().warnings.len()), ("h2 install check", 2));
    world.request.open_firewall = true;
    let added = [1, 2].map(|step| world.actions()[step].1.to_string());
    assert_eq!(added, ["allow 2377/tcp, 4790/udp, forwarding in the rules of ufw", "allow forwarding in the rules of docker"]);
}

#[test]
fn the_user_gets_access_to_the_sockets_of_managers_only() {
    let mut world = World::empty(2);
    world.hosts.iter_mut().for_each(|host| host.login.privilege = Privilege::Sudo);
    assert_eq!(world.stages().last().unwrap(), "h1 add");
}

#[test]
fn new_managers_are_awaited_until_raft_has_an_odd_number_of_them_as_voters() {
    let mut world = World::running(3, NEW);
    assert!(!world.cluster.awaits_voters());
    ["h2", "h3"].into_iter().for_each(|name| world.node(name).rank = Rank::Learner);
    assert!(world.cluster.awaits_voters());
    world.node("h3").is_ready = false;
    assert!(!world.cluster.awaits_voters());
}

#[test]
fn a_context_is_reused_or_created_and_never_changed() {
    let world = World::empty(2);
    let managers: Vec<&Host> = world.hosts.iter().collect();
    let mut saved =
        SavedContexts { hosts: [("h1".into(), "ssh://elsewhere".into())].into(), current: Some("h1".into()), ..SavedContexts::default() };
    let new = ContextPlan { name: "h1-2".into(), host: "ssh://h1".into(), is_new: true, is_current: false, fallbacks: None };
    assert_eq!(plan_context(None, &managers, &saved), Ok(new));
    assert_eq!(plan_context(Some("h1"), &managers, &saved).unwrap_err().kind, FailureKind::AlreadyExists);
    saved.hosts.insert("prod".into(), "ssh://h2".into());
    let reused = ContextPlan { name: "prod".into(), host: "ssh://h2".into(), is_new: false, is_current: false, fallbacks: None };
    assert_eq!(plan_context(None, &managers, &saved), Ok(reused));
}

#[test]
fn a_context_collects_the_managers_of_its_cluster_and_of_no_other() {
    let world = World::running(3, NEW);
    let known = Fallbacks { cluster: world.hosts[0].member.unwrap().cluster, hosts: vec!["ssh://h2".into()] };
    let mut saved =
        SavedContexts { hosts: [("prod".into(), "ssh://h1".into())].into(), current: None, fallbacks: [("prod".into(), known)].into() };
    let context = plan_context(None, &[&world.hosts[2]], &saved).unwrap();
    assert_eq!((context.name.as_str(), context.fallbacks.unwrap().hosts.join(" ").as_str()), ("prod", "ssh://h3 ssh://h2"));
    saved.fallbacks.get_mut("prod").unwrap().cluster = ClusterId::from_bytes([2; 16]);
    assert_eq!(plan_context(None, &[&world.hosts[0]], &saved).unwrap().fallbacks, None);
}
