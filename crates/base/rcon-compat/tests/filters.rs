//! Filters as people type them.

use rcon_compat::prune;

#[test]
fn a_key_may_have_capitals_and_spaces_around_it() {
    for filter in ["until=6s", "untiL=6s", " UNTIL = 6s"] {
        assert_eq!(prune::networks(&[filter.to_owned()], 10_000).unwrap().until_ms, 4_000, "{filter}");
    }
}
