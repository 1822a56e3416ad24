//! The difference between two sorted lists, in which an element may repeat.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

/// What turns one sorted list into another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Difference<T> {
    /// The elements that only the old list has, in order.
    pub removed: Vec<T>,
    /// The elements that only the new list has, in order.
    pub added: Vec<T>,
}

impl<T: Ord + Clone> Difference<T> {
    /// Compares two sorted lists.
    #[must_use]
    pub fn between(mut old: &[T], mut new: &[T]) -> Self {
        let (mut removed, mut added) = (Vec::new(), Vec::new());
        while let ([before, old_rest @ ..], [after, new_rest @ ..]) = (old, new) {
            match before.cmp(after) {
                Ordering::Equal => (old, new) = (old_rest, new_rest),
                Ordering::Less => {
                    removed.push(before.clone());
                    old = old_rest;
                }
                Ordering::Greater => {
                    added.push(after.clone());
                    new = new_rest;
                }
            }
        }
        removed.extend_from_slice(old);
        added.extend_from_slice(new);
        Self { removed, added }
    }

    /// The number of elements that it names.
    #[must_use]
    pub fn len(&self) -> usize {
        self.removed.len() + self.added.len()
    }

    /// Whether the lists are equal.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether the list has all elements that are to be removed.
    #[must_use]
    pub fn fits(&self, list: &[T]) -> bool {
        let mut rest = list.iter();
        self.removed.iter().all(|removed| rest.any(|element| element == removed))
    }

    /// Changes a sorted list that it [fits](Difference::fits).
    pub fn apply(&self, list: &mut Vec<T>) {
        if !self.removed.is_empty() {
            let mut removed = self.removed.iter().peekable();
            list.retain(|element| removed.next_if_eq(&element).is_none());
        }
        add_sorted(list, self.added.clone(), T::cmp);
    }
}

/// Adds elements to a sorted list.
pub fn add_sorted<T>(list: &mut Vec<T>, added: Vec<T>, order: impl Fn(&T, &T) -> Ordering) {
    /// Up to this many, moving the rest of the list for each is cheaper than comparing all elements.
    const FEW: usize = 8;
    if added.len() > FEW {
        list.extend(added);
        return list.sort_by(order);
    }
    for element in added {
        list.insert(list.partition_point(|other| order(other, &element).is_le()), element);
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        #[test]
        fn the_difference_leads_to_the_new_list(mut old in vec(0_u8..12, 0..30), mut new in vec(0_u8..12, 0..30)) {
            old.sort_unstable();
            new.sort_unstable();
            let difference = Difference::between(&old, &new);
            prop_assert!(difference.fits(&old) && difference.removed.iter().all(|element| !difference.added.contains(element)));
            prop_assert_eq!(difference.fits(&[]), difference.removed.is_empty());
            difference.apply(&mut old);
            prop_assert_eq!(old, new);
        }
    }
}
