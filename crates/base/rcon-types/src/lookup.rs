//! Which object a reference means: a full id wins over a name, and a name over the start of an id.
//!
//! A name may look like an id, so without this order an object could be named to receive the commands that are meant for another.

/// How a reference matches an object. A greater match wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Match {
    /// It is the start of the id.
    IdPrefix,
    /// It is the name.
    Name,
    /// It is the whole id.
    Id,
}

impl Match {
    /// How `reference` matches the object with this id and name. An empty reference matches nothing.
    #[must_use]
    pub fn of(reference: &str, id: &str, name: &str) -> Option<Self> {
        match reference {
            "" => None,
            _ if reference == id => Some(Self::Id),
            _ if reference == name => Some(Self::Name),
            _ => id.starts_with(reference).then_some(Self::IdPrefix),
        }
    }
}

/// The objects with the greatest match, in their order. More than one means that the reference is ambiguous.
pub fn best_matches<T>(objects: impl IntoIterator<Item = T>, matches: impl Fn(&T) -> Option<Match>) -> Vec<T> {
    let matching: Vec<(Match, T)> = objects.into_iter().filter_map(|object| Some((matches(&object)?, object))).collect();
    let best = matching.iter().map(|(found, _)| *found).max();
    matching.into_iter().filter(|(found, _)| Some(*found) == best).map(|(_, object)| object).collect()
}

/// Whether `reference` is one half of `name`, as `shop` and `db` are of `shop_db`. Such a reference must not be taken for the start of an id.
#[must_use]
pub fn is_half_of_stack_name(reference: &str, name: &str) -> bool {
    name.strip_prefix(reference).is_some_and(|rest| rest.starts_with('_'))
        || name.strip_suffix(reference).is_some_and(|rest| rest.ends_with('_'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_id_wins_over_a_name_and_a_name_over_the_start_of_an_id() {
        let objects = [("cccc", "aaaa"), ("aaaa", "web"), ("aabb", "cc")];
        let ids = |reference: &str| -> Vec<&str> {
            best_matches(objects, |(id, name)| Match::of(reference, id, name)).into_iter().map(|(id, _)| id).collect()
        };
        assert_eq!(ids("aaaa"), ["aaaa"]);
        assert_eq!(ids("cc"), ["aabb"]);
        assert_eq!(ids("aa"), ["aaaa", "aabb"]);
        assert!(ids("").is_empty() && ids("db").is_empty());
    }
}
