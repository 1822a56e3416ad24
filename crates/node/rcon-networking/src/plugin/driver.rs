//! The calls to a network plugin.

use std::{collections::BTreeMap, path::Path};

use rcon_engine::plugin::Plugin;
use rcon_netplan::PublishedPort;
use rcon_types::{Failure, FailureKind};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};

use super::{
    Journal, Owner, failure,
    wire::{self, Agreed, Capabilities, Created, JoinAnswer},
};
use crate::local::LocalNetwork;

/// What a plugin is told of a new endpoint.
pub struct Endpoint<'request> {
    /// The addresses that were assigned to it.
    pub assigned: Agreed,
    /// The user's `--driver-opt`.
    pub options: &'request BTreeMap<String, String>,
    /// The container's published ports.
    pub ports: &'request [PublishedPort],
    /// The container's network namespace.
    pub namespace: &'request Path,
}

/// A network plugin at work for one network or endpoint.
pub struct NetworkDriver<'journal> {
    plugin: Plugin,
    journal: &'journal Journal,
    owner: Owner,
}

impl<'journal> NetworkDriver<'journal> {
    /// Finds and activates the plugin.
    ///
    /// # Errors
    /// When there is none of this name, or it makes no networks.
    pub async fn activate(name: &str, journal: &'journal Journal, owner: Owner) -> Result<Self, Failure> {
        Ok(Self { plugin: Plugin::activate(name, "NetworkDriver").await.map_err(failure)?, journal, owner })
    }

    /// Has the plugin create a network.
    ///
    /// # Errors
    /// When it refuses, or its networks are not local.
    pub async fn create_network(&self, network: &LocalNetwork) -> Result<(), Failure> {
        let Capabilities { scope, .. } = self.plugin.call("NetworkDriver.GetCapabilities", &json!({})).await.map_err(failure)?;
        if scope != "local" {
            let message = format!("the plugin `{}` has the scope `{scope:.32}`, and only `local` is supported", self.plugin.name());
            return Err(Failure::new(FailureKind::Unimplemented, message).hint("for a multi-host network use the driver `overlay`"));
        }
        let create = ("NetworkDriver.CreateNetwork", wire::create_network(network));
        self.journal.call::<IgnoredAny>(self.owner, &self.plugin, create, ("NetworkDriver.DeleteNetwork", self.ids())).await.map(drop)
    }

    /// Has the plugin create an endpoint and prepare it for a container.
    ///
    /// # Errors
    /// When it refuses, or its answers cannot be used.
    pub async fn join(&self, endpoint: Endpoint<'_>) -> Result<Agreed, Failure> {
        let ports = wire::port_options(endpoint.ports);
        let mut options = ports.clone();
        options.extend(endpoint.options.iter().map(|(key, value)| (key.clone(), Value::from(value.as_str()))));
        let fields = [("Interface", wire::interface(&endpoint.assigned)), ("Options", options.into())];
        let created: Created = self.call("NetworkDriver.CreateEndpoint", fields, "NetworkDriver.DeleteEndpoint").await?;
        let fields = [("SandboxKey", endpoint.namespace.display().to_string().into()), ("Options", ports.into())];
        let joined: JoinAnswer = self.call("NetworkDriver.Join", fields, "NetworkDriver.Leave").await?;
        endpoint.assigned.complete(&created, &joined)
    }

    /// Has the plugin publish a container's ports. `false` if it lacks this optional method.
    ///
    /// # Errors
    /// When it refuses.
    pub async fn program_connectivity(&self, ports: &[PublishedPort]) -> Result<bool, Failure> {
        let fields = [("Options", Value::from(wire::port_options(ports)))];
        let undo = "NetworkDriver.RevokeExternalConnectivity";
        match self.call::<IgnoredAny, 1>("NetworkDriver.ProgramExternalConnectivity", fields, undo).await {
            Err(failure) if failure.kind == FailureKind::Unimplemented => Ok(false),
            answer => answer.map(|_| true),
        }
    }

    async fn call<T: DeserializeOwned, const COUNT: usize>(
        &self,
        method: &str,
        fields: [(&str, Value); COUNT],
        undo: &str,
    ) -> Result<T, Failure> {
        let mut request = self.ids();
        for (key, value) in fields {
            request[key] = value;
        }
        self.journal.call(self.owner, &self.plugin, (method, request), (undo, self.ids())).await
    }

    fn ids(&self) -> Value {
        let mut ids = json!({"NetworkID": wire::id(self.owner.network.to_bytes())});
        if let Some((endpoint, _)) = self.owner.endpoint {
            ids["EndpointID"] = wire::id(endpoint.to_bytes()).into();
        }
        ids
    }
}
