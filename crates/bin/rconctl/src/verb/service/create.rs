//! `rconctl service create`

use clap::{Arg, Args as ClapArgs};
use rcon_proto::{policy::labels, v1};

use super::{
    Unprotect, client,
    image::{ImageFlags, with_default_tag},
    spec::{Lists, Settings, check, values},
    wait::WaitFlags,
};
use crate::{
    connect::Agent,
    output::{line, warnings},
    report::{Outcome, Report},
    verb::policy::PolicyFlags,
};

/// Example: rconctl service create --name web --replicas 3 -p 8080:80 nginx
#[derive(Debug, ClapArgs)]
#[command(mut_args = without_long_socket_flag)]
pub struct Args {
    /// Name of the image
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    image: String,
    /// Command and its arguments
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<String>,
    /// Name: at most 63 letters, digits, `-` and `_`; derived from its id if none is given
    #[arg(long, value_parser = values::service_name)]
    name: Option<String>,
    /// Service mode: replicated, global, replicated-job or global-job
    #[arg(long, value_parser = values::mode, default_value = "replicated")]
    mode: v1::ServiceMode,
    #[command(flatten)]
    wait: WaitFlags,
    #[command(flatten)]
    resolution: ImageFlags,
    #[command(flatten)]
    lists: Lists,
    #[command(flatten)]
    policy: PolicyFlags,
    #[command(flatten)]
    unprotect: Unprotect,
    #[command(flatten)]
    settings: Settings,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let mut spec = args.spec()?;
    warnings(misplaced_flag(&args.command).as_slice());
    spec.task.get_or_insert_default().container.get_or_insert_default().image = with_default_tag(&args.image);
    let request = v1::CreateServiceRequest {
        spec: Some(spec),
        login: args.resolution.login(&args.image).await?,
        image: Some(args.resolution.source()),
        lookup_login: args.resolution.lookup_login(&args.image).await?,
        unprotect: args.unprotect.unprotect,
    };
    let created = client::call(agent.services().create(request)).await?;
    warnings(&created.warnings);
    line(client::id(&created))?;
    args.wait.until_converged(agent, vec![created]).await
}

impl Args {
    /// The specification that the flags describe, with the image as it was typed.
    pub(super) fn spec(&self) -> Result<v1::ServiceSpec, Report> {
        let container = v1::CreateContainerRequest { image: self.image.clone(), command: self.command.clone(), ..Default::default() };
        let mut spec = v1::ServiceSpec {
            name: self.name.clone().unwrap_or_default(),
            mode: self.mode.into(),
            task: Some(v1::TaskSpec { container: Some(container), drains_requests: true, ..Default::default() }),
            ..Default::default()
        };
        self.settings.apply(&mut spec)?;
        self.lists.add_to(&mut spec, &Default::default())?;
        labels::take_of_service(&mut spec)?;
        self.policy.apply(&mut spec.policy)?;
        spec.request_automatic_orders(self.settings.named_orders());
        check(&spec, None)?;
        Ok(spec)
    }
}

/// A warning for a flag of this verb that follows the image. Programs have flags such as `--name` and `--config` too, so only those
/// count that are about the cluster, and only where the command names no program.
fn misplaced_flag(command: &[String]) -> Option<String> {
    const FLAGS: [&str; 6] = ["--replicas", "--constraint", "--publish", "--mount", "--restart-condition", "--with-registry-auth"];
    command.first().filter(|word| word.starts_with('-'))?;
    let flag = command.iter().filter_map(|word| word.split('=').next()).find(|word| FLAGS.contains(word))?;
    Some(format!("`{flag}` follows the image, so it is passed to the container's command; the flags of a service go before the image"))
}

/// Here `--host` adds a line to `/etc/hosts`, as in Docker, so the daemon's socket has only `-H`.
fn without_long_socket_flag(argument: Arg) -> Arg {
    if argument.get_id() == "host" { argument.long(None) } else { argument }
}
