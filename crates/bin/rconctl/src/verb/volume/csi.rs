//! Docker's flags and verbs for cluster volumes, which need a CSI plugin. They are recognised, to be refused by name.

use clap::Args as ClapArgs;

use crate::report::{Outcome, Report, invalid};

const REASON: &str = "it is for cluster volumes (CSI), which rcon does not have. Use a volume plugin, or NFS with the driver local";

// The flags of `volume create`.
#[derive(Debug, ClapArgs)]
pub struct Flags {
    #[arg(long, hide = true)]
    availability: Vec<String>,
    #[arg(long, hide = true)]
    group: Vec<String>,
    #[arg(long, hide = true)]
    limit_bytes: Vec<String>,
    #[arg(long, hide = true)]
    required_bytes: Vec<String>,
    #[arg(long, hide = true)]
    scope: Vec<String>,
    #[arg(long, hide = true)]
    secret: Vec<String>,
    #[arg(long, hide = true)]
    sharing: Vec<String>,
    #[arg(long, hide = true)]
    topology_preferred: Vec<String>,
    #[arg(long, hide = true)]
    topology_required: Vec<String>,
    #[arg(long = "type", hide = true)]
    access_type: Vec<String>,
}

/// Example: rconctl volume update --availability pause data
#[derive(Debug, ClapArgs)]
pub struct UpdateArgs {
    /// Name
    volume: Option<String>,
    /// Not supported
    #[arg(long)]
    availability: Option<String>,
}

impl Flags {
    /// Fails if any of the flags was given.
    pub fn refuse(&self) -> Result<(), Report> {
        let flags = [
            ("availability", &self.availability),
            ("group", &self.group),
            ("limit-bytes", &self.limit_bytes),
            ("required-bytes", &self.required_bytes),
            ("scope", &self.scope),
            ("secret", &self.secret),
            ("sharing", &self.sharing),
            ("topology-preferred", &self.topology_preferred),
            ("topology-required", &self.topology_required),
            ("type", &self.access_type),
        ];
        match flags.iter().find(|(_, values)| !values.is_empty()) {
            Some((flag, _)) => Err(invalid(format!("--{flag} is not supported: {REASON}"))),
            None => Ok(()),
        }
    }
}

/// Refuses `volume update`.
pub fn update(_: &UpdateArgs) -> Outcome {
    Err(invalid(format!("`volume update` is not supported: {REASON}")))
}
