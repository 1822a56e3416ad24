//! Lists of names in messages.

use std::borrow::Borrow;

/// The first `limit` names, and the number of the others: `a, b and 3 more`.
#[must_use]
pub fn abridged(names: &[impl Borrow<str>], limit: usize) -> String {
    let (shown, others) = names.split_at(limit.min(names.len()));
    let shown = shown.join(", ");
    if others.is_empty() { shown } else { format!("{shown} and {} more", others.len()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_beyond_the_limit_are_counted() {
        assert_eq!([1, 3, 4].map(|limit| abridged(&["a", "b", "c"], limit)), ["a and 2 more", "a, b, c", "a, b, c"]);
    }
}
