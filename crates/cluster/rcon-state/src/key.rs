//! Typed names of the objects in the state.

use std::fmt;

use rcon_proto::{convert, secrets::SecretId, v1};
use rcon_types::{EndpointId, Id, NetworkId, NodeId, ServiceId, TaskId, TemplateId, id::Kind};

/// Marks [`TokenId`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TokenKind;
/// Marks [`TxnId`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TxnKind;

impl Kind for TokenKind {
    const NAME: &'static str = "token";
}
impl Kind for TxnKind {
    const NAME: &'static str = "transaction";
}

/// Names a join token: the first 16 bytes of its secret's SHA-256.
pub type TokenId = Id<TokenKind>;
/// Names a transaction: 16 random bytes of its proposer.
pub type TxnId = Id<TxnKind>;

/// The name of any object in the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ObjectKey {
    /// The cluster object.
    Cluster,
    /// A node.
    Node(NodeId),
    /// A network.
    Network(NetworkId),
    /// An endpoint.
    Endpoint(EndpointId),
    /// A join token.
    Token(TokenId),
    /// A service, its pins, or where its backends are.
    Service(ServiceId),
    /// A template of tasks.
    Template(TemplateId),
    /// A task.
    Task(TaskId),
    /// A secret or config.
    Secret(SecretId),
    /// The copies and claims of all volumes. Changes of inventories have this key too, but leave its version alone.
    Volumes,
    /// All certificates and the ACME account. It has no version: their operations check their own.
    Certificates,
}

impl ObjectKey {
    /// The key in a message.
    ///
    /// # Errors
    /// When it names nothing or its id is malformed.
    pub fn from_wire(key: Option<&v1::Key>) -> Result<Self, convert::Malformed> {
        use v1::key::Key;
        match key.and_then(|k| k.key.as_ref()) {
            Some(Key::Cluster(_)) => Ok(Self::Cluster),
            Some(Key::Node(id)) => convert::id("key.node", id).map(Self::Node),
            Some(Key::Network(id)) => convert::id("key.network", id).map(Self::Network),
            Some(Key::Endpoint(id)) => convert::id("key.endpoint", id).map(Self::Endpoint),
            Some(Key::Token(id)) => convert::id("key.token", id).map(Self::Token),
            Some(Key::Service(id)) => convert::id("key.service", id).map(Self::Service),
            Some(Key::Template(id)) => convert::id("key.template", id).map(Self::Template),
            Some(Key::Task(id)) => convert::id("key.task", id).map(Self::Task),
            Some(Key::Secret(id)) => convert::id("key.secret", id).map(Self::Secret),
            Some(Key::Volumes(_)) => Ok(Self::Volumes),
            Some(Key::Certificates(_)) => Ok(Self::Certificates),
            None => Err(convert::Malformed { field: "key", why: "it names no object".to_owned() }),
        }
    }

    /// The key for a message.
    #[must_use]
    pub fn to_wire(self) -> v1::Key {
        use v1::key::Key;
        let key = match self {
            Self::Cluster => Key::Cluster(true),
            Self::Node(id) => Key::Node(convert::id_bytes(id)),
            Self::Network(id) => Key::Network(convert::id_bytes(id)),
            Self::Endpoint(id) => Key::Endpoint(convert::id_bytes(id)),
            Self::Token(id) => Key::Token(convert::id_bytes(id)),
            Self::Service(id) => Key::Service(convert::id_bytes(id)),
            Self::Template(id) => Key::Template(convert::id_bytes(id)),
            Self::Task(id) => Key::Task(convert::id_bytes(id)),
            Self::Secret(id) => Key::Secret(convert::id_bytes(id)),
            Self::Volumes => Key::Volumes(true),
            Self::Certificates => Key::Certificates(true),
        };
        v1::Key { key: Some(key) }
    }
}

impl fmt::Display for ObjectKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => f.write_str("the cluster"),
            Self::Node(id) => write!(f, "node {id}"),
            Self::Network(id) => write!(f, "network {id}"),
            Self::Endpoint(id) => write!(f, "endpoint {id}"),
            Self::Token(id) => write!(f, "token {id}"),
            Self::Service(id) => write!(f, "service {id}"),
            Self::Template(id) => write!(f, "template {id}"),
            Self::Task(id) => write!(f, "task {id}"),
            Self::Secret(id) => write!(f, "secret or config {id}"),
            Self::Volumes => f.write_str("the record of volumes"),
            Self::Certificates => f.write_str("the certificates"),
        }
    }
}
