//! Decides on which nodes the images of a stack are built.

use std::collections::BTreeMap;

use rcon_build::architecture;
use rcon_proto::v1;
use rcon_types::{Failure, FailureKind};

use crate::{
    connect::{Agent, answer},
    listing,
    report::Report,
};

/// The image of a service, and [`v1::PlannedObject::build_nodes`].
pub type Proposal<'a> = (&'a str, &'a BTreeMap<String, String>);

/// The architectures for which an image is needed, each with the id of a node that may see its sources. That is empty if none is ready.
#[derive(Debug, Default)]
pub struct Wanted(BTreeMap<String, String>);

impl Wanted {
    /// Adds an architecture. The first ready node for it stays.
    pub fn add(&mut self, architecture: &str, node: &str) {
        let known = self.0.entry(architecture.to_owned()).or_default();
        if known.is_empty() {
            node.clone_into(known);
        }
    }
}

/// The node that builds for its own architecture.
#[derive(Debug, Default)]
pub struct Builders {
    /// `--build-node`.
    named: Option<String>,
    /// The architecture of that node, or else of the manager. Empty if the cluster has only one.
    own: String,
}

/// One build of an image.
#[derive(Debug, PartialEq, Eq)]
pub struct Target {
    /// Empty if the cluster has only one.
    pub architecture: String,
    /// `None` is the manager that the command talks to.
    pub node: Option<String>,
}

impl Builders {
    /// Looks that node up if the managers have proposed nodes for the services that are built.
    pub async fn find(agent: &Agent, named: Option<String>, services: &[Proposal<'_>]) -> Result<Self, Report> {
        if services.iter().all(|(_, nodes)| nodes.is_empty()) {
            return Ok(Self { named, ..Self::default() });
        }
        let view = match named.clone() {
            Some(node) => Some(answer(agent.control().inspect_node(v1::NodeReference { node })).await?),
            None => listing::nodes(agent, v1::StreamNodesRequest { stale: true, filters: Vec::new() })
                .await?
                .into_iter()
                .find(|view| view.is_self),
        };
        let own = view.and_then(|view| architecture(&view.node?.description?.architecture)).unwrap_or_default();
        Ok(Self { named, own })
    }

    /// The builds of an image that is needed on the `wanted` architectures, and a warning for each that no node can build now.
    /// A `platform` from the file replaces them; without a node of its architecture, it is left to an emulator.
    pub fn targets(&self, image: &str, platform: &str, wanted: &Wanted) -> Result<(Vec<Target>, Vec<String>), Failure> {
        if !platform.is_empty() || wanted.0.is_empty() {
            let architecture = architecture(platform).filter(|_| !self.own.is_empty()).unwrap_or_else(|| self.own.clone());
            let native = self.native(&architecture, wanted).filter(|_| self.named.is_none());
            return Ok((vec![native.unwrap_or_else(|| Target { architecture, node: self.named.clone() })], Vec::new()));
        }
        let targets: Vec<Target> = wanted.0.keys().filter_map(|architecture| self.native(architecture, wanted)).collect();
        if targets.is_empty() {
            let message = format!("cannot build image `{image}`: no node is ready of an architecture that a service or its volume needs");
            return Err(Failure::new(FailureKind::Unavailable, message).hint("deploy again when `rconctl node ls` shows one as ready"));
        }
        let warning = |name: &String| {
            format!("image {image} is not built for {name}, as no such node is ready; to run it there, deploy again when one is")
        };
        Ok((targets, wanted.0.keys().filter(|name| self.native(name, wanted).is_none()).map(warning).collect()))
    }

    /// What the services of one image need together. Fails if any of them would get no image that it can run.
    pub fn merge<'a>(&self, platform: &str, services: impl Iterator<Item = &'a Proposal<'a>> + Clone) -> Result<Wanted, Failure> {
        let mut all = Wanted::default();
        services.clone().flat_map(|(_, nodes)| *nodes).for_each(|(architecture, node)| all.add(architecture, node));
        for (image, nodes) in services {
            let mut own = all.0.clone();
            own.retain(|architecture, _| nodes.contains_key(architecture));
            self.targets(image, platform, &Wanted(own))?;
        }
        Ok(all)
    }

    fn native(&self, architecture: &str, wanted: &Wanted) -> Option<Target> {
        let proposed = || wanted.0.get(architecture).filter(|node| !node.is_empty()).cloned();
        let node = if architecture == self.own { self.named.clone() } else { Some(proposed()?) };
        Some(Target { architecture: architecture.to_owned(), node })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(named: Option<&str>, platform: &str, wanted: &[&str]) -> Option<(String, usize)> {
        let (nodes, mut proposed) = (BTreeMap::from([("amd64", "pc"), ("arm64", "pi")]), Wanted::default());
        for architecture in wanted {
            for node in ["", nodes.get(architecture).copied().unwrap_or_default(), ""] {
                proposed.add(architecture, node);
            }
        }
        let builders = Builders { named: named.map(str::to_owned), own: "amd64".to_owned() };
        let (targets, warnings) = builders.targets("web", platform, &proposed).ok()?;
        Some((Vec::from_iter(targets.iter().map(|target| target.node.as_deref().unwrap_or("manager"))).join(" "), warnings.len()))
    }

    #[test]
    fn each_architecture_is_built_natively_unless_the_user_names_both_platform_and_node() {
        let both = ["amd64", "arm64"];
        assert_eq!(plan(None, "", &[]), Some(("manager".into(), 0)));
        assert_eq!(plan(None, "", &both), Some(("manager pi".into(), 0)));
        assert_eq!(plan(Some("big"), "", &both), Some(("big pi".into(), 0)));
        assert_eq!(plan(None, "linux/aarch64", &both), Some(("pi".into(), 0)));
        assert_eq!(plan(Some("big"), "linux/arm64", &both), Some(("big".into(), 0)));
        assert_eq!(plan(None, "linux/riscv64", &both), Some(("manager".into(), 0)));
    }

    #[test]
    fn a_service_that_would_get_no_image_fails_the_build_also_if_it_shares_the_image() {
        let builders = Builders { named: None, own: "amd64".to_owned() };
        let [web, stranded, other] =
            [("amd64", "pc"), ("arm64", ""), ("arm64", "pi")].map(|(name, node)| BTreeMap::from([(name.to_owned(), node.to_owned())]));
        assert!(builders.merge("", [("app", &web), ("app", &stranded)].iter()).is_err());
        assert!(builders.merge("", [("app", &web), ("app", &stranded), ("app", &other)].iter()).is_ok());
    }

    #[test]
    fn an_architecture_without_a_ready_node_is_a_warning_unless_it_is_the_only_one() {
        assert_eq!(plan(None, "", &["arm64", "riscv64"]), Some(("pi".into(), 1)));
        assert_eq!(plan(None, "", &["riscv64"]), None);
    }
}
