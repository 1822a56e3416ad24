//! The rules for routes and lists. Those that need a state are tested in `rcon-manager`.

use super::{exposure::Entry, *};

fn spec(name: &str, routes: &str) -> v1::ServiceSpec {
    let mut routes: Vec<v1::Route> = routes.split_whitespace().map(|route| rcon_proto::routes::parse(route).unwrap()).collect();
    routes.sort_by(|a, b| a.key().cmp(&b.key()));
    v1::ServiceSpec { name: name.to_owned(), routes, ..Default::default() }
}

fn table(specs: &[v1::ServiceSpec]) -> Table<'_> {
    Table::new(specs.iter().flat_map(|spec| spec.routes.iter().map(move |route| Entry { service: &spec.name, route })))
}

/// The names that a change needs. `|` separates the routes of services.
fn needed(before: &str, after: &str) -> String {
    let [before, after] =
        [before, after].map(|text| text.split('|').zip(["a", "b"]).map(|(routes, name)| spec(name, routes)).collect::<Vec<_>>());
    let names: BTreeSet<String> = exposures(&table(&before), &table(&after), |_| false).iter().map(|found| found.loss("a").name).collect();
    Vec::from_iter(names).join(" ")
}

const OPENINGS: [(&str, &str); 13] = [
    ("a.org/admin:80,auth=v a.org:80 b.org:81 a.org/api:81,strip", ""),
    ("a.org/ad:80", ""),
    ("a.org,redirect=b.org", ""),
    ("a.org:80", "a.org/admin"),
    ("*.org:80", "a.org/admin"),
    ("b.org:80", "a.org/admin"),
    ("a.org/admin:80,allow=::1", "a.org/admin"),
    ("a.org/admin:80,auth=u a.org/api:80,strip", "a.org/api/admin"),
    ("a.org/admin:80,auth=u,strip a.org:80", "a.org"),
    // Each route gets around the restriction of the other.
    ("a.org/admin:80,auth=u b.org:80,allow=::/0", "a.org/admin b.org/admin"),
    ("a.org/admin:80,auth=u *.a.org:80", "*.a.org/admin"),
    ("a.org/admin:80,auth=u b.org/admin/users:80", "b.org/admin/users"),
    ("a.org/admin:80,auth=u a.org/admin/users:81", "a.org/admin/users"),
];

#[test]
fn a_change_that_opens_a_protected_path_needs_its_name_once() {
    for (after, expected) in OPENINGS {
        assert_eq!(needed("a.org/admin:80,auth=u", after), expected, "{after}");
        assert_eq!(needed(after, after), "", "{after}");
    }
}

#[test]
fn the_routes_of_other_services_count() {
    const SHOP: &str = "a.org:80 | a.org/admin:80,auth=u";
    for (before, after, expected) in [
        (SHOP, "a.org:80 |", "a.org/admin"),
        (SHOP, "| a.org/admin:80,auth=u", ""),
        (SHOP, "a.org:80 a.org/admin:80,auth=u |", ""),
        (SHOP, "a.org:80 a.org/admin/x:80 | a.org/admin:80,auth=u", "a.org/admin/x"),
        (SHOP, "a.org:80 www.a.org:80 | a.org/admin:80,auth=u", "www.a.org/admin"),
        (SHOP, "a.org:80 www.a.org:80 | a.org/admin:80,auth=u www.a.org/admin:80,auth=u", ""),
        ("a.org:80 b.org:80 |", "a.org:80 b.org:80 | a.org/admin:80,auth=u", ""),
        ("| *.org/admin:80,auth=u", "a.org:80 | *.org/admin:80,auth=u", "a.org/admin"),
        ("", "a.org:80,auth=u a.org/health:80", ""),
        ("", "a.org/admin:80,auth=u b.org:80", "b.org/admin"),
    ] {
        assert_eq!(needed(before, after), expected, "{before} to {after}");
    }
}

#[test]
fn a_rollback_that_keeps_protection_opens_nothing() {
    let current = spec("a", "a.org/admin:80,auth=u");
    for (routes, _) in OPENINGS {
        let mut restored = spec("a", routes);
        let notes = keep(&mut restored, &current);
        assert_eq!(notes.is_empty(), restored == spec("a", routes), "{routes}");
        assert!(exposures(&Table::of_service(&current), &Table::of_service(&restored), |_| true).is_empty(), "{routes}");
    }
    assert_eq!(keep(&mut spec("a", "a.org:80,auth=u b.org:80"), &spec("a", "b.org:80")), [""; 0], "an accepted bypass returns");
    let mut restored = spec("a", "a.org:81");
    assert_eq!(keep(&mut restored, &current), ["service `a` keeps the protection of a.org/admin"]);
    assert_eq!(restored, spec("a", "a.org:81 a.org/admin:81,auth=u"));
    let mut restored = spec("a", "a.org/admin:80,auth=u b.org:80,allow=::/0");
    assert_eq!(keep(&mut restored, &current), ["service `a` keeps the protection of b.org/admin"]);
    assert_eq!(restored, spec("a", "a.org/admin:80,auth=u b.org:80,allow=::/0 b.org/admin:80,allow=::/0,auth=u"));
}

#[test]
fn an_enforced_list_is_lifted_by_its_removal_and_by_audit_mode_and_a_rollback_keeps_it() {
    let with = |policy| v1::ServiceSpec { policy, task: Some(Default::default()), ..spec("db", "") };
    let policy = v1::NetworkPolicy { allow_from: Some(v1::AllowList::default()), ..Default::default() };
    let audited = with(Some(v1::NetworkPolicy { mode: v1::PolicyMode::Audit.into(), ..policy.clone() }));
    let (enforced, open) = (with(Some(policy)), with(None));
    let changes = [(&enforced, &audited), (&enforced, &open), (&enforced, &enforced), (&audited, &open), (&open, &enforced)];
    assert_eq!(changes.map(|(old, new)| service::lifted_lists("web", old, new).is_some()), [true, true, false, false, false]);
    for mut restored in [audited, open] {
        assert_eq!(keep(&mut restored, &enforced), ["service `db` keeps its allow lists"]);
        assert_eq!(restored.policy, enforced.policy);
    }
}
