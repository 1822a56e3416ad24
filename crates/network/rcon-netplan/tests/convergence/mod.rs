//! Whatever a host's kernel looks like, one pass makes it what is wanted, and the next finds nothing to do.
#![allow(missing_docs)]

mod damage;
mod endpoints;
mod incremental;
mod model;
mod policy;
mod worlds;

use proptest::prelude::*;
use rcon_netplan::{Forwarding, HostFacts, LinkAddresses, Wanted, plan};

use damage::Damage;
use model::Model;
use worlds::World;

/// One round: what the cluster wants from now on, and what went wrong before the pass that carries it out.
type Round = (World, Vec<Damage>);

fn converge(kernel: &mut Model, world: &World) -> Result<(), TestCaseError> {
    let desired = world.desired();
    let facts = HostFacts {
        link: LinkAddresses::candidate(0),
        hears_routers: ["ens3".to_owned()].into(),
        forwarding: Forwarding::default(),
        tracking: Default::default(),
        firewall: crate::support::firewalled::facts().firewall,
    };
    let wanted = Wanted::of(&desired, &facts);
    kernel.start_containers(&desired.containers());
    let steps = plan(&wanted, &kernel.state);
    for step in &steps {
        prop_assert!(policy::is_safe(step, &kernel.state, &wanted.state), "`{step}` comes too early:\n{}", text(&steps));
        kernel.carry_out(step).map_err(|why| TestCaseError::fail(format!("`{step}` cannot be carried out: {why}\n{}", text(&steps))))?;
    }
    let left = plan(&wanted, &kernel.state);
    prop_assert!(left.is_empty(), "still to do:\n{}\nafter:\n{}", text(&left), text(&steps));
    Ok(())
}

fn text(steps: &[rcon_netplan::Step]) -> String {
    steps.iter().map(|step| format!("  {step}\n")).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if std::env::var_os("RCON_TEST_LONG").is_some() { 2_000 } else { 400 }))]

    #[test]
    fn one_pass_is_enough_from_any_state(rounds in prop::collection::vec((worlds::any_world(), damage::any_damages()), 1..5)) {
        let rounds: Vec<Round> = rounds;
        let mut kernel = Model::default();
        for (world, damages) in &rounds {
            damages.iter().for_each(|damage| damage.inflict(&mut kernel));
            converge(&mut kernel, world)?;
        }
    }
}
