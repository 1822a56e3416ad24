//! The difference between two states of a load balancer, as the chains and map elements of one transaction.

use std::collections::{BTreeMap, BTreeSet};

use super::{Backend, Balancer, Frontend};

/// One transaction. Removals come before additions, so an element is replaced by naming it in both.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Change {
    /// Pool sizes that need a chain from now on. The chains for 0 and 1 always exist.
    pub added_sizes: Vec<usize>,
    /// Pool sizes whose chain is no longer used.
    pub removed_sizes: Vec<usize>,
    /// Elements to remove from the verdict map.
    pub removed_frontends: Vec<Frontend>,
    /// Elements to add to it, each with the size of its pool.
    pub added_frontends: Vec<(Frontend, usize)>,
    /// Positions to remove from the map of backends.
    pub removed_backends: Vec<(Frontend, usize)>,
    /// Positions to add to it.
    pub added_backends: Vec<(Frontend, usize, Backend)>,
    /// Frontends that lose a backend, whose UDP flows must be moved.
    pub shrunk: Vec<Frontend>,
}

impl Change {
    /// What turns `from` into `to`.
    #[must_use]
    pub fn between(from: &Balancer, to: &Balancer) -> Self {
        let (from, to) = (from.pools(), to.pools());
        let (old_sizes, new_sizes) = (sizes(&from), sizes(&to));
        let mut change = Self {
            added_sizes: new_sizes.difference(&old_sizes).copied().collect(),
            removed_sizes: old_sizes.difference(&new_sizes).copied().collect(),
            ..Self::default()
        };
        for (frontend, old) in &from {
            change.add_pool(*frontend, Some(old), to.get(frontend).copied());
        }
        for (frontend, new) in to.iter().filter(|(frontend, _)| !from.contains_key(frontend)) {
            change.add_pool(*frontend, None, Some(new));
        }
        change
    }

    fn add_pool(&mut self, frontend: Frontend, old: Option<&[Backend]>, new: Option<&[Backend]>) {
        if old == new {
            return;
        }
        if old.map(<[Backend]>::len) != new.map(<[Backend]>::len) {
            self.removed_frontends.extend(old.map(|_| frontend));
            self.added_frontends.extend(new.map(|new| (frontend, new.len())));
        }
        let (old, new) = (old.unwrap_or_default(), new.unwrap_or_default());
        for position in (0..old.len().max(new.len())).filter(|position| old.get(*position) != new.get(*position)) {
            self.removed_backends.extend(old.get(position).map(|_| (frontend, position)));
            self.added_backends.extend(new.get(position).map(|backend| (frontend, position, *backend)));
        }
        let remaining: BTreeSet<&Backend> = new.iter().collect();
        if old.iter().any(|backend| !remaining.contains(backend)) {
            self.shrunk.push(frontend);
        }
    }
}

fn sizes(pools: &BTreeMap<Frontend, &[Backend]>) -> BTreeSet<usize> {
    pools.values().map(|backends| backends.len()).filter(|size| *size > 1).collect()
}

/// The distinct backends `new`, ordered so that as many as possible have their position in `old`. One backend that joins or leaves then
/// changes at most two positions, whatever the size of the pool.
#[must_use]
pub fn keep_positions(old: &[Backend], new: &[Backend]) -> Vec<Backend> {
    let mut unplaced: BTreeSet<Backend> = new.iter().copied().collect();
    let mut positions: Vec<Option<Backend>> = (0..unplaced.len()).map(|position| unplaced.take(old.get(position)?)).collect();
    for (free, backend) in positions.iter_mut().filter(|position| position.is_none()).zip(unplaced) {
        *free = Some(backend);
    }
    positions.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use std::{net::IpAddr, sync::Arc};

    use proptest::prelude::*;

    use super::*;
    use crate::balancer::Pools;

    fn backends(numbers: impl IntoIterator<Item = u8>) -> Vec<Backend> {
        numbers.into_iter().map(|number| IpAddr::from([10, 0, 0, number]).into()).collect()
    }

    fn vips(pools: impl IntoIterator<Item = (u8, Vec<Backend>)>) -> Balancer {
        let pools: Pools = pools.into_iter().map(|(number, backends)| (Frontend::vip([10, 0, 1, number].into()), backends)).collect();
        Balancer::Vips(vec![Arc::new(pools)])
    }

    /// The table as the kernel holds it. Like the kernel, it refuses duplicates, missing elements and chains that are still in use.
    #[derive(Debug, Default, PartialEq)]
    struct Kernel {
        chains: BTreeSet<usize>,
        frontends: BTreeMap<Frontend, usize>,
        backends: BTreeMap<(Frontend, usize), Backend>,
    }

    impl Kernel {
        fn commit(&mut self, change: &Change) {
            assert!(change.added_sizes.iter().all(|size| self.chains.insert(*size)));
            assert!(change.removed_frontends.iter().all(|frontend| self.frontends.remove(frontend).is_some()));
            assert!(change.removed_backends.iter().all(|key| self.backends.remove(key).is_some()));
            assert!(change.added_backends.iter().all(|(frontend, at, backend)| self.backends.insert((*frontend, *at), *backend).is_none()));
            assert!(change.added_frontends.iter().all(|(frontend, size)| self.frontends.insert(*frontend, *size).is_none()));
            assert!(change.removed_sizes.iter().all(|size| self.chains.remove(size)));
            assert!(self.frontends.values().all(|size| *size < 2 || self.chains.contains(size)));
        }
    }

    #[test]
    fn a_backend_that_leaves_a_large_pool_changes_two_positions() {
        let old = backends(1..=200);
        let new = keep_positions(&old, &backends((1..=200).filter(|number| *number != 7)));
        let change = Change::between(&vips([(1, old)]), &vips([(1, new)]));
        let vip = Frontend::vip([10, 0, 1, 1].into());
        assert_eq!(change.removed_backends, [(vip, 6), (vip, 199)]);
        assert_eq!(change.added_backends, [(vip, 6, backends([200])[0])]);
        assert_eq!((change.added_sizes, change.removed_sizes, change.shrunk), (vec![199], vec![200], vec![vip]));
    }

    #[test]
    fn a_backend_that_joins_moves_no_other_and_no_flow() {
        let old = backends([5, 9]);
        let new = keep_positions(&old, &backends([1, 5, 9]));
        let change = Change::between(&vips([(1, old)]), &vips([(1, new)]));
        assert_eq!((change.removed_backends.len(), change.added_backends.len(), change.shrunk.len()), (0, 1, 0));
    }

    fn any_vips() -> impl Strategy<Value = Balancer> {
        prop::collection::btree_map(0_u8..4, prop::collection::vec(0_u8..5, 0..5).prop_map(backends), 0..4).prop_map(vips)
    }

    proptest! {
        #[test]
        fn an_update_leaves_the_same_table_as_a_fresh_load(from in any_vips(), to in any_vips()) {
            let (mut updated, mut fresh) = (Kernel::default(), Kernel::default());
            updated.commit(&Change::between(&Balancer::Absent, &from));
            updated.commit(&Change::between(&from, &to));
            fresh.commit(&Change::between(&Balancer::Absent, &to));
            prop_assert_eq!(updated, fresh);
        }

        #[test]
        fn keeping_positions_only_reorders(old in prop::collection::vec(0_u8..9, 0..9), new in prop::collection::btree_set(0_u8..9, 0..9)) {
            let new = backends(new);
            let mut ordered = keep_positions(&backends(old), &new);
            ordered.sort();
            prop_assert_eq!(ordered, new);
        }
    }
}
