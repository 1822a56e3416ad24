//! How a command names the protection that it ends. The managers refuse a change that ends any other.

use clap::Args;
use rcon_proto::v1;

/// The flag `--unprotect`.
#[derive(Debug, Default, Args)]
pub struct Unprotect {
    /// Let this change end a protection: HOST[/PATH] for the allow and auth of a route, or SERVICE for its allow lists and its
    /// internal, encrypted or denying networks (repeatable)
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub unprotect: Vec<String>,
}

/// The protection that the flags of `service update` have named by editing it. Adding a route names nothing.
#[must_use]
pub fn named_protection(before: &v1::ServiceSpec, after: &v1::ServiceSpec) -> Vec<String> {
    let routes = before.routes.iter().filter(|route| route.is_protected() && !after.routes.contains(route));
    let is_service_named = before.policy != after.policy || before.networks() != after.networks();
    routes.map(v1::Route::location).chain(is_service_named.then(|| before.name.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_edits_of_a_protection_name_it() {
        let spec = |routes: &str| v1::ServiceSpec {
            name: "web".to_owned(),
            routes: routes.split(' ').map(|route| rcon_proto::routes::parse(route).unwrap()).collect(),
            ..Default::default()
        };
        let before = spec("a.org:80 a.org/admin:80,auth=u");
        assert_eq!(named_protection(&before, &spec("b.org:80 a.org/admin:80,auth=u")), [""; 0]);
        assert_eq!(named_protection(&before, &spec("a.org:80")), ["a.org/admin"]);
        assert_eq!(named_protection(&before, &spec("a.org:80 a.org/admin:80")), ["a.org/admin"]);
        let listed = v1::ServiceSpec { policy: Some(v1::NetworkPolicy::default()), ..before.clone() };
        assert_eq!(named_protection(&listed, &before), ["web"]);
    }
}
