//! Events that say which manager asked for something.

use rcon_types::NodeId;

use super::Containers;

/// The manager that has forwarded a call.
#[derive(Debug, Clone)]
pub struct Origin {
    /// Its id.
    pub node: NodeId,
    /// Its host name.
    pub hostname: String,
}

impl Containers {
    /// Records the event `remote: ACTION` for a container, if the call has an origin. Without a container it is an event of the daemon.
    pub fn record_origin(&self, origin: Option<&Origin>, action: &str, container: Option<&str>) {
        let Some(origin) = origin else { return };
        let action = format!("remote: {action}");
        let mut attributes = vec![("origin".to_owned(), origin.hostname.clone()), ("origin.id".to_owned(), origin.node.to_string())];
        let Some(container) = container else { return self.events.tell("daemon", action, String::new(), attributes) };
        // A call for a container that does not exist changes nothing.
        let Ok(record) = self.engine.resolve(container).and_then(|id| self.engine.inspect(id)) else { return };
        attributes.extend([("image".to_owned(), record.image.clone()), ("name".to_owned(), record.name.to_string())]);
        self.events.tell("container", action, record.id.to_string(), record.labels.clone().into_iter().chain(attributes));
    }
}
