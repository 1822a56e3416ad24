//! Passes a route from one service to another without a gap.
//!
//! The taker has the route in its specification, and in `handovers`, which hides it from the nodes. The lender keeps it in `mesh_routes`
//! with the taker's protection. Both change in one transaction, so a proxy always has the route exactly once.
//!
//! Afterwards a lender without other routes keeps a mesh port without a route. That keeps the tunnels for the requests in progress.

use std::collections::BTreeSet;

use rcon_proto::{
    convert,
    v1::{self, RouteTls, TaskState},
};
use rcon_types::{NodeId, ServiceId, TaskId};

use super::{Halt, Transition, route::free_ports};
use crate::{
    ObjectKey, State,
    index::{first, last},
};

impl Transition {
    /// Frees the ports and the routes of a service. [`Self::begin_handovers`] removes it, unless it lends a route.
    pub(super) fn remove_or_retire(&mut self, id: ServiceId, change: &v1::ReleaseChange) -> Result<(), Halt> {
        let can_run_beside_successor = |spec: &v1::ServiceSpec| spec.task.iter().all(|task| task.can_overlap(spec.endpoint.as_ref()));
        let may_lend = |old: &&v1::Service| !old.mesh_routes.is_empty() && old.spec.as_ref().is_some_and(can_run_beside_successor);
        let Some(old) = self.state.service(id).filter(may_lend).filter(|_| !change.removes_stack) else {
            return self.remove_service(&id.to_bytes());
        };
        let retiring = v1::Service {
            version: self.index,
            is_retiring: true,
            spec: old.spec.clone().map(|spec| v1::ServiceSpec { routes: Vec::new(), ..spec }),
            previous_spec: None,
            ports: Vec::new(),
            firewalled_ports: Vec::new(),
            ..old.clone()
        };
        self.write_service(id, Some(retiring));
        Ok(())
    }

    /// Frees the name of a retiring service for a new one. It goes on under its id.
    pub(super) fn rename_retiring(&mut self, id: &[u8]) -> Result<(), Halt> {
        let id: ServiceId = convert::id("service_id", id)?;
        let Some(old) = self.state.service(id) else { return Ok(()) };
        let spec = old.spec.clone().map(|spec| v1::ServiceSpec { name: id.to_string(), ..spec });
        self.write_service(id, Some(v1::Service { version: self.index, spec, ..old.clone() }));
        Ok(())
    }

    /// Follows the writes of a release. Each route stays with the tasks that had its requests `before`, if those are another service's.
    pub(super) fn begin_handovers(&mut self, before: &State, change: &v1::ReleaseChange) -> Result<(), Halt> {
        for write in &change.services {
            let id: ServiceId = convert::id("service_id", &write.service_id)?;
            let Some(old) = self.state.service(id) else { continue };
            let mut service = v1::Service { handovers: Vec::new(), ..old.clone() };
            let mut has_baseline = old.has_served || old.previous_has_served;
            for route in routes(old) {
                let Some(from) = before.service_with_requests(route.key()).filter(|from| *from != id) else { continue };
                let (host, path, from_service_id) = (route.host.clone(), route.path.clone(), convert::id_bytes(from));
                service.handovers.push(v1::RouteHandover { host, path, from_service_id });
                let has_errors =
                    |other: &v1::Service| if other.has_served { before.has_server_errors(from) } else { other.had_server_errors };
                // A taker that has never served is compared with its lenders alone.
                service.had_server_errors = (has_baseline && service.had_server_errors) || before.service(from).is_some_and(has_errors);
                has_baseline = true;
            }
            if before.service(id).is_some_and(|old| old.is_retiring) {
                // It returns, and its specification without routes is nothing to roll back to.
                (service.previous_spec, service.previous_has_served) = (None, false);
            }
            if service != *old {
                self.write_service(id, Some(service));
            }
        }
        self.settle_handovers(before)
    }

    /// Ends a transaction that began in `before`: ends the handovers that are over, and makes their lenders follow.
    pub(super) fn settle_handovers(&mut self, before: &State) -> Result<(), Halt> {
        let (mut takers, mut lenders) = (BTreeSet::<ServiceId>::new(), BTreeSet::<ServiceId>::new());
        for id in self.affected_services() {
            for service in [before.service(id), self.state.service(id)].into_iter().flatten() {
                takers.extend((!service.handovers.is_empty()).then_some(id));
                lenders.extend(service.handovers.iter().filter_map(lender));
                if service.is_retiring || service.mesh_routes.len() > routes(service).len() {
                    lenders.insert(id);
                    takers.extend(service.mesh_routes.iter().filter_map(|wire| self.state.route_owner(key(wire)?)));
                }
            }
        }
        for id in takers {
            let Some(old) = self.state.service(id) else { continue };
            lenders.extend(old.handovers.iter().filter_map(lender));
            let handovers: Vec<_> = old.handovers.iter().filter(|handover| self.continues(id, handover, before)).cloned().collect();
            if handovers != old.handovers {
                self.write_service(id, Some(v1::Service { version: self.index, handovers, ..old.clone() }));
            }
        }
        lenders.into_iter().try_for_each(|id| self.settle_lender(id, before))
    }

    /// The services that have changed, or whose tasks have, or are on a node that has gone down.
    fn affected_services(&self) -> BTreeSet<ServiceId> {
        let (state, mut ids) = (&self.state, BTreeSet::<ServiceId>::new());
        let service_of = |task: &v1::Task| ServiceId::from_slice(&task.service_id).ok();
        for changed in &self.dirty.keys {
            match *changed {
                ObjectKey::Service(id) => ids.extend([id]),
                ObjectKey::Task(id) => ids.extend(state.task(id).and_then(service_of)),
                ObjectKey::Node(id) if !is_up(state, id) => ids.extend(state.tasks_of_node(id).filter_map(|(_, task)| service_of(task))),
                _ => {}
            }
        }
        ids
    }

    /// Whether the lender still can serve the route, and its taker `id` cannot yet.
    fn continues(&self, id: ServiceId, handover: &v1::RouteHandover, before: &State) -> bool {
        let (state, wanted) = (&self.state, (handover.host.as_str(), handover.path.as_str()));
        let Some((taker, from)) = state.service(id).zip(lender(handover)) else { return false };
        let had = before.service(from).into_iter().flat_map(|service| &service.mesh_routes).filter_map(|wire| wire.route.as_ref());
        let Some((old, new)) = find(had, wanted).zip(find(routes(taker), wanted)) else { return false };
        let is_passed_through = |route: &v1::Route| route.tls() == RouteTls::Passthrough;
        let is_compatible = !old.is_redirect() && !new.is_redirect() && is_passed_through(old) == is_passed_through(new);
        // All serving tasks get the route's requests, also those that an update has yet to replace.
        let has_route = |task: &v1::Task| {
            let own = state.template_of(task).and_then(|template| find(&template.routes, wanted));
            own.is_some_and(|own| task.listening().is_none_or(|ports| !ports.missing.contains(&own.port)))
        };
        let serving = |service: ServiceId| live_tasks(state, service).filter(|task| task.is_serving());
        let is_ready = serving(id).next().is_some() && serving(id).all(has_route);
        let wants_tasks = taker.spec.as_ref().is_some_and(|spec| spec.replicas != Some(0));
        is_compatible && wants_tasks && !is_ready && serving(from).next().is_some()
    }

    /// A retiring service stops its tasks when it lends no route any more. Until they have ended, it holds nothing but its mesh port.
    fn settle_lender(&mut self, id: ServiceId, before: &State) -> Result<(), Halt> {
        let Some(old) = self.state.service(id) else { return Ok(()) };
        let mut service = v1::Service { mesh_routes: self.with_lent_routes(id, old, before), ..old.clone() };
        let stops = service.is_draining();
        if stops && (service.mesh_routes.is_empty() || !live_tasks(&self.state, id).any(|task| task.state() == TaskState::Running)) {
            return self.remove_service(&id.to_bytes());
        }
        if stops && let Some(spec) = &mut service.spec {
            (spec.mode, spec.replicas) = (v1::ServiceMode::Replicated.into(), Some(0));
            spec.task.iter_mut().for_each(|task| task.secrets.clear());
            (service.addresses, service.status) = (Vec::new(), None);
        }
        if service != *old {
            self.write_service(id, Some(v1::Service { version: self.index, ..service }));
        }
        let tasks: Vec<TaskId> = if stops { self.state.tasks_of_service(id).map(|(task, _)| task).collect() } else { Vec::new() };
        tasks.into_iter().try_for_each(|task| self.advance_desired_state(task, TaskState::Remove))
    }

    /// The service's own mesh routes, and those that it lends. A new specification has dropped the latter, so they come from `before`.
    fn with_lent_routes(&self, id: ServiceId, service: &v1::Service, before: &State) -> Vec<v1::MeshRoute> {
        let (state, index) = (&self.state, &self.state.workloads.index);
        let is_taken = |number: u32| {
            let is_published = index.ports.range((number, first())..=(number, last())).next().is_some();
            is_published || index.route_ports.contains_key(&number)
        };
        let earlier = before.service(id).map_or(&[][..], |service| &service.mesh_routes);
        let dropped = earlier.iter().filter(|old| old.route.is_some() && service.mesh_routes.iter().all(|kept| key(kept) != key(old)));
        let mut free = free_ports(state, self.index).filter(|number| earlier.iter().all(|old| old.mesh_ports().all(|own| own != *number)));
        let restored = dropped.filter_map(|old| {
            let renumbered = |mesh_port| v1::MeshRoute { mesh_port, task_ports: Vec::new(), ..old.clone() };
            if old.mesh_ports().any(is_taken) { free.next().map(renumbered) } else { Some(old.clone()) }
        });
        let (mut all, mut idle) = (Vec::new(), None);
        for wire in service.mesh_routes.iter().cloned().chain(restored) {
            let owner = key(&wire).and_then(|wanted| state.route_owner(wanted));
            let served = key(&wire).filter(|wanted| state.service_with_requests(*wanted) == Some(id));
            if owner == Some(id) {
                all.push(wire);
            } else if let Some(new) = served.and_then(|wanted| find(routes(state.service(owner?)?), wanted)) {
                let route = wire.route.map(|old| v1::Route { tls: new.tls, allow: new.allow.clone(), auth: new.auth.clone(), ..old });
                all.push(v1::MeshRoute { route, ..wire });
            } else if idle.is_none() && (wire.route.is_none() || owner.is_some()) {
                idle = Some(v1::MeshRoute { mesh_port: wire.mesh_port, ..Default::default() });
            }
        }
        all.sort_by(|one, other| key(one).cmp(&key(other)));
        if all.is_empty() { Vec::from_iter(idle) } else { all }
    }
}

fn routes(service: &v1::Service) -> &[v1::Route] {
    service.spec.as_ref().map_or(&[][..], |spec| &spec.routes)
}

fn find<'a>(routes: impl IntoIterator<Item = &'a v1::Route>, wanted: (&str, &str)) -> Option<&'a v1::Route> {
    routes.into_iter().find(|route| route.key() == wanted)
}

fn key(wire: &v1::MeshRoute) -> Option<(&str, &str)> {
    wire.route.as_ref().map(v1::Route::key)
}

fn lender(handover: &v1::RouteHandover) -> Option<ServiceId> {
    ServiceId::from_slice(&handover.from_service_id).ok()
}

/// The tasks of a service on nodes that are not down.
fn live_tasks(state: &State, id: ServiceId) -> impl Iterator<Item = &v1::Task> {
    state.tasks_of_service(id).map(|(_, task)| task).filter(move |task| task.node().is_some_and(|node| is_up(state, node)))
}

fn is_up(state: &State, id: NodeId) -> bool {
    state.node(id).is_some_and(|node| node.state() != v1::NodeState::Down)
}
