//! The flags that describe a service. `create` applies them to an empty specification and `update` to the stored one.
//!
//! A flag that is not given changes nothing, and defaults are left to the managers.

mod capabilities;
mod container;
mod list_edits;
mod lists;
mod rollout;
mod settings;
#[cfg(test)]
mod tests;
pub mod values;

pub use list_edits::ListEdits;
pub use lists::Lists;
use rcon_proto::v1;
use rcon_rules::task_template;
pub use settings::Settings;

use crate::report::{Report, invalid};

/// Refuses a specification whose parts contradict each other, naming the flags. The managers check the rest.
///
/// A container that equals that of `stored` is not checked: an older release may have accepted it, and it must not block other changes.
pub fn check(spec: &v1::ServiceSpec, stored: Option<&v1::ServiceSpec>) -> Result<(), Report> {
    if let Some(endpoint) = &spec.endpoint
        && endpoint.mode() == v1::EndpointMode::Dnsrr
        && endpoint.ports.iter().any(|port| port.mode() == v1::PublishMode::Ingress)
    {
        return Err(invalid("--publish: the routing mesh cannot be used with --endpoint-mode dnsrr; publish with mode=host, or use vip"));
    }
    let [container, stored] = [Some(spec), stored].map(|spec| spec?.task.as_ref()?.container.as_ref());
    Ok(container.filter(|_| container != stored).map_or(Ok(()), task_template::check)?)
}

/// Overwrites a field if its flag was given.
fn set<T: Clone>(field: &mut T, flag: &Option<T>) {
    if let Some(value) = flag {
        field.clone_from(value);
    }
}

/// Edits an optional part of a specification. An absent part stays absent unless the edit changes it.
fn edit<T: Default + PartialEq, R>(part: &mut Option<T>, change: impl FnOnce(&mut T) -> R) -> R {
    let was_absent = part.is_none();
    let result = change(part.get_or_insert_default());
    part.take_if(|part| was_absent && *part == T::default());
    result
}
