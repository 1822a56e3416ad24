//! The context that leads to the provisioned cluster.

use rcon_proto::v1;
use rcon_provision::{ContextPlan, Fallbacks, Host, Plan, SavedContexts, plan_context};

use crate::{
    connect::{Agent, answer},
    endpoint::{
        EndpointFlags,
        contexts::{Context, Contexts, DEFAULT_CONTEXT},
    },
    report::Report,
    verb::context::warn_if_overridden,
};

/// The context for the managers of `plan`.
pub fn choose(name: Option<&str>, plan: &Plan, hosts: &[Host], saved: &Contexts) -> Result<ContextPlan, Report> {
    let mut known = SavedContexts { current: saved.current.clone(), ..SavedContexts::default() };
    known.hosts.extend(saved.contexts.iter().map(|(name, context)| (name.clone(), context.host.clone())));
    known.fallbacks.extend(saved.contexts.iter().filter_map(|(name, context)| Some((name.clone(), fallbacks(context)?))));
    known.hosts.insert(DEFAULT_CONTEXT.to_owned(), crate::DEFAULT_HOST.to_owned());
    let managers: Vec<&Host> = plan.managers.iter().map(|at| &hosts[*at]).collect();
    Ok(plan_context(name, &managers, &known)?)
}

/// The warning for a user who may have meant to add these hosts to the cluster of the current context.
pub fn second_cluster_warning(hosts: &[Host], saved: &Contexts) -> Option<String> {
    let (name, current) = saved.contexts.get_key_value(saved.current.as_ref()?)?;
    let manager = current.host.strip_prefix("ssh://")?;
    hosts.iter().all(|host| host.member.is_none() && host.name != manager).then(|| {
        format!(
            "this creates a new cluster, separate from that of the context `{name}`\n  hint: to add hosts to that one, name {manager} first; \
             `rconctl -H ssh://NEW_HOST swarm leave --force` takes a host out of the new cluster again"
        )
    })
}

fn fallbacks(context: &Context) -> Option<Fallbacks> {
    Some(Fallbacks { cluster: context.cluster.parse().ok()?, hosts: context.fallback_hosts.clone() })
}

/// Creates the context if it is new, adds the other managers, and makes it the current one.
pub fn save(name: Option<&str>, plan: &Plan, hosts: &[Host], flags: &EndpointFlags) -> Result<ContextPlan, Report> {
    let before = Contexts::load()?;
    let mut context = choose(name, plan, hosts, &before)?;
    if context.is_new || !context.is_current || before.contexts.get(&context.name).and_then(fallbacks) != context.fallbacks {
        context = Contexts::edit(|saved| {
            let context = choose(name, plan, hosts, saved)?;
            let stored = saved.contexts.entry(context.name.clone()).or_default();
            stored.host.clone_from(&context.host);
            (stored.cluster, stored.fallback_hosts) =
                context.fallbacks.clone().map(|known| (known.cluster.to_string(), known.hosts)).unwrap_or_default();
            saved.current = Some(context.name.clone());
            Ok(context)
        })?;
    }
    warn_if_overridden(&context.name, &flags.context_name(&Contexts::load()?)?);
    Ok(context)
}

/// Uses the context as the next command will: in a new login, which has the user's new group, and without sudo.
pub async fn verify(context: &ContextPlan) -> Result<(), Report> {
    let agent = Agent::new(&Contexts::load()?.get(&context.name)?.endpoint(&context.name, true)?);
    answer(agent.system().info(v1::InfoRequest {})).await.map(drop).map_err(|report| {
        let failure = report.failure().clone().during(format!("the cluster is ready, but the context `{}` does not work", context.name));
        failure.hint("a shared ssh connection keeps the groups that the user had when it was opened: end it with `ssh -O exit HOST`").into()
    })
}
