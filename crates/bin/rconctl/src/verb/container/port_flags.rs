//! The flags that publish ports of a new container.

use clap::Args;
use rcon_proto::{ports, v1};
use rcon_types::{ContainerPort, Failure, FailureKind, PortError, Publication};

use crate::report::Report;

/// Published and exposed ports.
#[derive(Debug, Args)]
pub struct PortFlags {
    /// Publish a port or range on the host: [[ADDRESS:]HOST:]CONTAINER[/udp|sctp] (repeatable)
    #[arg(short, long, value_name = "PORTS")]
    publish: Vec<String>,
    /// Publish every exposed port on a free port of the host
    #[arg(short = 'P', long)]
    publish_all: bool,
    /// Expose a port or range without publishing it: PORT[/PROTOCOL] (repeatable)
    #[arg(long, value_name = "PORT")]
    expose: Vec<String>,
}

impl PortFlags {
    /// Adds what the flags say.
    pub fn apply(&self, request: &mut v1::CreateContainerRequest) -> Result<(), Report> {
        let refused = |flag: &str, text: &str, error: &PortError| {
            Report::from(Failure::from_error(FailureKind::InvalidArgument, error).during(format!("{flag}: invalid value `{text}`")))
        };
        for text in &self.publish {
            let publications = Publication::from_flag(text).map_err(|error| refused("--publish", text, &error))?;
            request.publications.extend(publications.iter().map(ports::to_wire));
        }
        for text in &self.expose {
            let exposed = ContainerPort::from_expose_flag(text).map_err(|error| refused("--expose", text, &error))?;
            request.exposed_ports.extend(exposed.iter().map(ToString::to_string));
        }
        request.publish_all = self.publish_all;
        Ok(())
    }
}
