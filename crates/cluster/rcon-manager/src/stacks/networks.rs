//! Compares the networks of a deploy with those that exist. Pure.

use rcon_proto::{
    convert,
    policy::denies_by_default,
    services::STACK_LABEL,
    v1::{self, ObjectAction, ObjectKind, op::Op},
};
use rcon_state::{State, migrate};
use rcon_types::{Failure, FailureKind, NetworkId, failure::Reason, network_options::VXLAN_ID};

use super::{
    deploy::require_own,
    plan::{Plan, object},
};
use crate::{
    assignments::Underlay,
    control_service::network_encryption,
    encryption,
    network_spec::{self, MTU_OPTION},
    random::{self, RandomError},
    services::Preview,
};

/// What a deploy does to an existing network that is plain, or whose encryption a node has not confirmed.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Encryption {
    /// ENCRYPT, or KEEP_PLAIN for a file that says `encrypted: "false"`.
    pub network: v1::PlannedObject,
    /// The files ask for it, so every node must confirm it. Otherwise a node that is down does not hold up the deploy.
    pub is_requested: bool,
}

/// Plans the encryptions, and applies them to the preview.
pub(super) fn plan_encryptions(plan: &mut Plan, preview: &mut Preview, networks: &[v1::DesiredNetwork]) -> Result<(), Failure> {
    let by_default = migrate::encrypts_overlays(&preview.state);
    for desired in networks.iter().filter(|desired| !desired.is_external) {
        let Ok(wanted) = network_spec::normalise(desired.spec.clone()) else { continue };
        let Some((network, current)) = find(&preview.state, &wanted.name) else { continue };
        let (action, is_due) = match (wanted.chooses_encryption(), wanted.encrypted) {
            (_, true) => (ObjectAction::Encrypt, !current.encrypted || network.pending_encryption.is_some()),
            (true, false) => (ObjectAction::KeepPlain, !current.encrypted && network.awaits_encryption(by_default)),
            (false, false) => (ObjectAction::Encrypt, network.awaits_encryption(by_default)),
        };
        if !is_due {
            continue;
        }
        plan.encryptions.push(Encryption { network: object(ObjectKind::Network, &wanted.name, action), is_requested: wanted.encrypted });
        if action == ObjectAction::Encrypt
            && let Some(op) = network_encryption::start(&preview.state, &wanted.name)?
        {
            preview.apply(op)?;
        }
    }
    Ok(())
}

/// Plans the other changes, and creates the missing networks in the preview.
pub(super) fn plan(plan: &mut Plan, preview: &mut Preview, networks: &[v1::DesiredNetwork]) {
    let mut networks: Vec<_> = networks.iter().map(|desired| (desired.spec.clone().unwrap_or_default(), desired.is_external)).collect();
    // A subnet that is allocated could otherwise be one that a later network asks for.
    networks.sort_by_key(|(spec, _)| spec.subnets.is_empty());
    for (spec, is_external) in networks {
        let name = spec.name.clone();
        let planned = if is_external { require_existing(&preview.state, &name) } else { plan_own(plan, preview, spec) };
        if let Err(failure) = planned {
            plan.refuse(ObjectKind::Network, &name, failure);
        }
    }
}

fn find<'a>(state: &'a State, name: &str) -> Option<(&'a v1::Network, &'a v1::NetworkSpec)> {
    let network = state.network(state.network_by_name(name)?)?;
    Some((network, network.spec.as_ref()?))
}

fn require_existing(state: &State, name: &str) -> Result<(), Failure> {
    state.network_by_name(name).map(drop).ok_or_else(|| {
        Failure::new(FailureKind::NotFound, format!("the cluster has no overlay network `{name}`"))
            .hint(format!("create it with `rconctl network create --driver overlay {name}`, or remove `external`"))
    })
}

fn plan_own(plan: &mut Plan, preview: &mut Preview, spec: v1::NetworkSpec) -> Result<(), Failure> {
    let mut wanted = network_spec::normalise(Some(spec))?;
    wanted.labels.insert(STACK_LABEL.to_owned(), plan.stack.clone());
    let Some((network, current)) = find(&preview.state, &wanted.name) else { return create(plan, preview, wanted) };
    require_own(&plan.stack, "network", &wanted.name, &current.labels)?;
    let has_dns = !(wanted.dns_servers.is_empty() && wanted.dns_search.is_empty() && wanted.dns_options.is_empty());
    let dns = |spec: &v1::NetworkSpec| (spec.dns_servers.clone(), spec.dns_search.clone(), spec.dns_options.clone());
    let fixed = differing(&[
        ("encrypted", wanted.chooses_encryption() && !wanted.encrypted && current.encrypted),
        ("policy", denies_by_default(&wanted) != denies_by_default(current)),
        ("internal", wanted.internal != current.internal),
        ("enable_ipv6", wanted.ipv6 && !current.ipv6),
        // The cluster may have lowered the field; the option stays as it was asked for.
        ("its MTU", wanted.mtu != current.mtu && current.options.get(MTU_OPTION) != Some(&wanted.mtu.to_string())),
        ("ipam", !wanted.subnets.iter().all(|asked| network.subnets.iter().chain(&current.subnets).any(|has| satisfies(has, asked)))),
        ("its VXLAN id", unmet_vni(&wanted, network).is_some()),
        ("its DNS settings", has_dns && dns(&wanted) != dns(current)),
    ]);
    if !fixed.is_empty() {
        let message = format!("network `{}` exists and cannot be changed; it differs in {fixed}", wanted.name);
        return Err(
            Failure::new(FailureKind::FailedPrecondition, message).hint("rename the network, or remove the stack and deploy it again")
        );
    }
    let detail = differing(&[("attachable", wanted.attachable != current.attachable), ("labels", wanted.labels != current.labels)]);
    if !detail.is_empty() {
        plan.objects.push(v1::PlannedObject { detail, ..object(ObjectKind::Network, &wanted.name, ObjectAction::Update) });
        let spec = Some(v1::NetworkSpec { labels: wanted.labels, attachable: wanted.attachable, ..current.clone() });
        plan.change.updated_networks.push(v1::Network { spec, ..network.clone() });
    }
    Ok(())
}

fn differing(differences: &[(&str, bool)]) -> String {
    differences.iter().filter(|(_, differs)| *differs).map(|(key, _)| *key).collect::<Vec<_>>().join(", ")
}

/// The VXLAN id that `wanted` asks for, if the network has another.
fn unmet_vni<'a>(wanted: &'a v1::NetworkSpec, network: &v1::Network) -> Option<&'a String> {
    wanted.options.get(VXLAN_ID).filter(|asked| asked.parse::<u32>() != Ok(network.vni))
}

fn satisfies(subnet: &v1::Subnet, asked: &v1::Subnet) -> bool {
    subnet.prefix == asked.prefix
        && (asked.gateway.is_empty() || asked.gateway == subnet.gateway)
        && (asked.range.is_none() || asked.range == subnet.range)
        && asked.reserved.iter().all(|(name, address)| subnet.reserved.get(name) == Some(address))
}

fn create(plan: &mut Plan, preview: &mut Preview, mut spec: v1::NetworkSpec) -> Result<(), Failure> {
    let mut planned = object(ObjectKind::Network, &spec.name, ObjectAction::Create);
    planned.warnings.extend(encryption::apply_default(&preview.state, &mut spec));
    let id: NetworkId = random::id().map_err(RandomError::failure)?;
    let network = v1::Network { id: convert::id_bytes(id), created_ms: plan.now_ms, spec: Some(spec), ..Default::default() };
    preview.apply(Op::CreateNetwork(network.clone())).map_err(|failure| match failure.reason {
        Some(Reason::PoolsExhausted) => {
            failure.hint("add a pool with `rconctl swarm update --add-addr-pool SUBNET`, or give the network a subnet in `ipam`")
        }
        _ => failure,
    })?;
    let state = &preview.state;
    if let Some(asked) = network.spec.as_ref().zip(state.network(id)).and_then(|(wanted, created)| unmet_vni(wanted, created)) {
        let failure = Failure::new(FailureKind::FailedPrecondition, format!("the VXLAN id `{asked}` is not available"));
        return Err(failure.hint(format!("choose another, or remove the option `{VXLAN_ID}`")));
    }
    planned.warnings.extend(state.network(id).into_iter().flat_map(|created| network_spec::warnings(created, state, Underlay::of(state))));
    plan.change.created_networks.push(network);
    plan.objects.push(planned);
    Ok(())
}
