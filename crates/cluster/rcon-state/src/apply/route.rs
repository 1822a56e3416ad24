//! The routes of services: who owns a host and path, the proxy's ports, and the routes' ports in the routing mesh.

use std::{collections::BTreeSet, sync::Arc};

use rcon_proto::{routes::INGRESS_PORTS, services::STACK_LABEL, v1};
use rcon_types::{ServiceId, TemplateId};

use super::Transition;
use crate::{
    ObjectKey, State,
    error::Refusal,
    index::{first, last},
    limits::{MAX_ROUTES, ROUTE_PORTS},
    stacks::stack_of,
    workloads::service_name,
};

impl Transition {
    /// Refuses a route that another service has, and routes together with a published port 80 or 443.
    pub(super) fn check_routes(&self, id: ServiceId, spec: &v1::ServiceSpec, ports: &[v1::ServicePort]) -> Result<(), Refusal> {
        let (state, routes) = (&self.state, &self.state.workloads.index.routes);
        let name = |id: ServiceId| state.service(id).map_or("", service_name);
        if let Some(port) = ingress_port(ports) {
            let owner = routes.values().find(|owner| **owner != id).map(|owner| name(*owner));
            if let Some(owner) = owner.or(spec.routes.first().map(|_| spec.name.as_str())) {
                let refusal = Refusal::already_exists(format!("--publish: port {port}/tcp is in use by the routes of service `{owner}`"));
                return Err(refusal.hint("publish another port, or give this service a route in its place: --route HOST:PORT"));
            }
        }
        if spec.routes.is_empty() {
            return Ok(());
        }
        let publishers = INGRESS_PORTS.into_iter().flat_map(|port| publishers(state, port.into()));
        if let Some((other, port)) =
            publishers.filter(|other| *other != id).find_map(|other| Some((name(other), ingress_port(&state.service(other)?.ports)?)))
        {
            let refusal = Refusal::already_exists(format!("--route: routes need port {port}/tcp, which service `{other}` publishes"));
            return Err(refusal.hint(format!("give `{other}` a route in place of that port, or publish it on another one")));
        }
        let mut own = BTreeSet::new();
        for route in &spec.routes {
            let location = route.location();
            if !own.insert(route.key()) {
                return Err(Refusal::invalid(format!("--route: {location} is given twice")));
            }
            if let Some(other) = routes.get(&(route.host.clone(), route.path.clone())).filter(|owner| **owner != id) {
                let refusal = Refusal::already_exists(format!("--route: {location} is in use by service `{}`", name(*other)));
                let remove = format!("rconctl service update --route-rm {location} {}", name(*other));
                let mut hint = format!("choose another host or path, or free this one with `{remove}`");
                if spec.labels.get(STACK_LABEL).is_some_and(|stack| state.service(*other).and_then(stack_of) == Some(stack)) {
                    hint = format!("if `{}` replaces `{}`, deploy with --prune; otherwise {hint}", spec.name, name(*other));
                }
                return Err(refusal.hint(hint));
            }
        }
        if routes.values().filter(|owner| **owner != id).count() + own.len() > MAX_ROUTES {
            let refusal = Refusal::exhausted(format!("--route: a cluster has at most {MAX_ROUTES} routes"));
            return Err(refusal.hint("remove one that is not needed; `rconctl route ls` lists them"));
        }
        self.check_route_options(id, spec)
    }

    /// The routes of a specification with their mesh ports. `ports` are the service's own published ones.
    ///
    /// A route keeps its mesh port, unless only its target changes: the proxies' open connections would still lead to the old target.
    pub(super) fn allocate_route_ports(
        &self,
        id: ServiceId,
        spec: &v1::ServiceSpec,
        ports: &[v1::ServicePort],
    ) -> Result<Vec<v1::MeshRoute>, Refusal> {
        if spec.routes.is_empty() {
            return Ok(Vec::new());
        }
        let old = self.state.service(id);
        let keeps_tasks =
            old.and_then(|old| old.spec.as_ref()).is_some_and(|old| self.keeps_tasks(spec, old.task.as_ref(), old.endpoint.as_ref()));
        let kept = |route: &v1::Route| {
            let is_same = |before: &v1::Route| before.key() == route.key() && (before.port == route.port || !keeps_tasks);
            let before = old?.mesh_routes.iter().find(|before| before.route.as_ref().is_some_and(is_same))?;
            Some(before).filter(|before| !is_in_mesh(ports, before.mesh_port))
        };
        let mut free = free_ports(&self.state, self.index).filter(|number| !is_in_mesh(ports, *number));
        let allocate = |route: &v1::Route| -> Result<v1::MeshRoute, Refusal> {
            let before = kept(route);
            let mesh_port = before.map(|before| before.mesh_port).or_else(|| free.next()).ok_or_else(no_free_port)?;
            let task_ports = before.filter(|_| route.sticky).map(|before| before.task_ports.clone()).unwrap_or_default();
            Ok(v1::MeshRoute { route: Some(route.clone()), mesh_port, task_ports, ..Default::default() })
        };
        spec.routes.iter().map(allocate).collect()
    }

    /// Gives the routes of other services new mesh ports where a stored service publishes their numbers.
    pub(super) fn move_route_ports(&mut self, id: ServiceId) -> Result<(), Refusal> {
        let ports = self.state.service(id).into_iter().flat_map(|service| &service.ports);
        let published: Vec<u32> = ports.filter(|port| is_mesh_tcp(port)).map(|port| port.published).collect();
        for number in published {
            let Some(owner) = self.state.workloads.index.route_ports.get(&number).copied() else { continue };
            let Some(mut service) = self.state.service(owner).cloned() else { continue };
            let free = free_ports(&self.state, self.index).next().ok_or_else(no_free_port)?;
            service.mesh_routes.iter_mut().filter(|route| route.mesh_port == number).for_each(|route| route.mesh_port = free);
            let of_tasks = service.mesh_routes.iter_mut().flat_map(|route| &mut route.task_ports);
            of_tasks.filter(|task| task.mesh_port == number).for_each(|task| task.mesh_port = free);
            self.write_service(owner, Some(v1::Service { version: self.index, ..service }));
        }
        Ok(())
    }

    /// In earlier formats, other settings of a standby need other tasks too.
    fn keeps_tasks(&self, spec: &v1::ServiceSpec, task: Option<&v1::TaskSpec>, endpoint: Option<&v1::EndpointSpec>) -> bool {
        let [new, old] = [spec.task.as_ref(), task].map(|task| task.map(|task| &task.container));
        spec.has_same_work(task, endpoint) && (self.state.has_failover() || new == old)
    }

    /// Copies the routes of a specification to all templates whose tasks run it. Those of other tasks keep theirs.
    pub(super) fn update_template_routes(&mut self, id: ServiceId, spec: &v1::ServiceSpec) {
        if spec.routes.is_empty() && self.state.service(id).is_none_or(|old| old.mesh_routes.is_empty()) {
            return;
        }
        let of_tasks = self.state.tasks_of_service(id).filter_map(|(_, task)| TemplateId::from_slice(&task.template_id).ok());
        let templates: BTreeSet<TemplateId> = of_tasks.collect();
        let routes = spec.task_routes();
        for template_id in templates {
            let is_outdated =
                |old: &&v1::Template| old.routes != routes && self.keeps_tasks(spec, old.task.as_ref(), old.endpoint.as_ref());
            let Some(old) = self.state.template(template_id).filter(is_outdated) else { continue };
            let template = v1::Template { version: self.index, routes: routes.clone(), ..old.clone() };
            self.state.workloads.templates.insert(template_id, Arc::new(template));
            self.dirty.keys.insert(ObjectKey::Template(template_id));
        }
    }
}

/// The first of the proxy's ports that is among `ports`, in either mode.
fn ingress_port(ports: &[v1::ServicePort]) -> Option<u16> {
    ports.iter().find_map(rcon_proto::routes::ingress_port)
}

/// The services that publish a number, with any protocol and in either mode.
fn publishers(state: &State, number: u32) -> impl Iterator<Item = ServiceId> {
    state.workloads.index.ports.range((number, first())..=(number, last())).map(|(_, id)| *id)
}

fn is_mesh_tcp(port: &v1::ServicePort) -> bool {
    port.protocol == "tcp" && port.mode() == v1::PublishMode::Ingress
}

fn is_in_mesh(ports: &[v1::ServicePort], number: u32) -> bool {
    ports.iter().any(|port| port.published == number && is_mesh_tcp(port))
}

/// The numbers that no route has and the mesh does not publish. They start at a position that moves with the log, so that a number is not
/// used again at once: a node that lags would send the requests of a removed route to another service.
pub(super) fn free_ports(state: &State, index: u64) -> impl Iterator<Item = u32> {
    /// A prime above the routes of one service.
    const STRIDE: u64 = 257;
    let count = ROUTE_PORTS.count();
    let start = usize::try_from(index.wrapping_mul(STRIDE) % count as u64).unwrap_or(0);
    let is_published =
        move |number: u32| publishers(state, number).filter_map(|id| state.service(id)).any(|service| is_in_mesh(&service.ports, number));
    let numbers = ROUTE_PORTS.cycle().skip(start).take(count);
    numbers.filter(move |number| !state.workloads.index.route_ports.contains_key(number) && !is_published(*number))
}

fn no_free_port() -> Refusal {
    let (first, last) = ROUTE_PORTS.into_inner();
    Refusal::exhausted(format!("routes and published ports have used up the TCP ports from {first} to {last} of the routing mesh"))
        .hint("publish fewer ports in that range")
}
