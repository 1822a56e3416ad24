//! The kinds of things that have names.

use clap::ValueEnum;
use rcon_proto::v1::SecretKind;
use rcon_types::{Failure, FailureKind};
use serde_json::Value;

use super::{container, image, network, node, secret, service, volume};
use crate::{connect::Agent, report::Report};

/// A kind of things that have names, in the order in which a bare name is looked up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Kind {
    /// A container of this host
    Container,
    /// An image of this host
    Image,
    /// A volume of this host
    Volume,
    /// A network of this host or of the cluster
    Network,
    /// A node of the cluster
    Node,
    /// A service of the cluster
    Service,
    /// A task of a service
    Task,
    /// A secret of the cluster
    Secret,
    /// A config of the cluster
    Config,
}

impl Kind {
    /// All that is known of the thing of this kind that has the name.
    pub async fn object(self, name: String, agent: &Agent) -> Result<Value, Report> {
        match self {
            Self::Container => container::inspect::object(name, agent).await,
            Self::Image => image::inspect::object(name, agent).await,
            Self::Volume => volume::inspect::object(name, agent).await,
            Self::Network => network::inspect::object(name, agent).await,
            Self::Node => node::inspect::object(name, agent).await,
            Self::Service => service::inspect::object(name, agent).await,
            Self::Task => service::inspect::task_object(name, agent).await,
            Self::Secret => secret::inspect::object(SecretKind::Secret, name, agent).await,
            Self::Config => secret::inspect::object(SecretKind::Config, name, agent).await,
        }
    }

    /// The first thing of any kind that has the name.
    pub async fn any(name: String, agent: &Agent) -> Result<Value, Report> {
        for kind in Self::value_variants() {
            match kind.object(name.clone(), agent).await {
                // Only managers know nodes, services and tasks; a host without a cluster has none.
                Err(report)
                    if report.kind() == FailureKind::NotFound
                        || matches!(kind, Self::Node | Self::Service | Self::Task | Self::Secret | Self::Config) => {}
                found => return found,
            }
        }
        Err(Failure::new(FailureKind::NotFound, format!("there is no container, image, volume, network or node `{name}`")).into())
    }
}
