//! `rconctl stack deploy`: converts the files, builds, and sends the whole stack to the managers, which apply all of it or nothing.

use std::collections::BTreeMap;

use clap::{Args as ClapArgs, ValueEnum};
use futures::{
    FutureExt, StreamExt,
    future::{BoxFuture, Shared},
    stream,
};
use rcon_compose::{Diagnostics, IMAGE_LABEL, Stack, describe_changes};
use rcon_proto::v1::{self, BuildPolicy, ImageResolution};
use rcon_rpc::batches;
use rcon_types::registry::registry_host;

use super::{
    builds::{BuildFlags, Builds},
    files::{FileFlags, ThisMachine, report},
    relative_binds::RelativeBinds,
    release::{self, Answer, ReleaseFlags},
    source, stack_name,
};
use crate::{
    connect::Agent,
    output::{line, print},
    report::{Outcome, Report},
    verb::service::image::{ImageFlags, lookup_login},
};

/// Example: rconctl stack deploy -c compose.yaml shop
///
/// All changes are stored at once, as a release. The command ends with 0 when that release serves.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name of the stack
    #[arg(value_parser = stack_name)]
    stack: String,
    #[command(flatten)]
    files: FileFlags,
    /// When to look up the digest and the platforms of an image
    #[arg(long, value_name = "WHEN", default_value = "always")]
    resolve_image: Resolve,
    /// Store your logins for the images' registries in the cluster, so that nodes can pull with them
    #[arg(long)]
    with_registry_auth: bool,
    #[command(flatten)]
    builds: BuildFlags,
    /// Remove services that are no longer in the Compose files
    #[arg(long)]
    prune: bool,
    #[command(flatten)]
    release: ReleaseFlags,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Resolve {
    /// On every deploy
    Always,
    /// When the image in the file differs from the service's
    Changed,
    /// Never
    Never,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let project = args.files.load(Some(&args.stack), false)?;
    let resolution = match args.resolve_image {
        Resolve::Always => ImageResolution::Always,
        Resolve::Changed => ImageResolution::Changed,
        Resolve::Never => ImageResolution::Never,
    };
    let mut diagnostics = Diagnostics::default();
    let stack = project.convert_with(&ThisMachine, &args.stack, args.builds.building(), &mut diagnostics);
    let mut request = stack.request(&ThisMachine, resolution, &mut diagnostics);
    report(&mut diagnostics)?;
    let binds = Box::pin(RelativeBinds::read(agent, &mut request)).await?;
    request.logins = Box::pin(logins(&request.services, args.with_registry_auth)).await?;
    (request.prune, request.stores_logins) = (args.prune, args.with_registry_auth);
    let git = rcon_spawn::task(source::of_files(args.files.directory()));
    let sender = Sender { agent, stack: &stack, source: git.map(Result::unwrap_or_default).boxed().shared() };
    let mut options = args.release.options(&args.stack);

    if options.dry_run {
        let mut planned = Box::pin(sender.send(&request, options)).await;
        sender.show_problems(&mut planned)?;
        planned.check()?;
        let text = Builds::prepare(&project, &stack, &planned.objects)?.describe();
        let text = text + &binds.describe(&planned.objects) + &describe_changes(&planned.objects);
        return print(if text.is_empty() { "No changes.\n" } else { &text });
    }
    let mut builds = Builds::default();
    if binds.may_travel() || stack.services.iter().any(|service| service.build.is_some()) {
        // Builds and uploads take minutes. The ticket orders this deploy by its start, and a dry run finds refusals before them.
        let begin = release::begin(agent, &args.stack);
        let trial = sender.send(&request, v1::ReleaseOptions { dry_run: true, ..options.clone() });
        let (begun, mut planned) = tokio::join!(Box::pin(begin), Box::pin(trial));
        if planned.error.is_some() {
            sender.show_problems(&mut planned)?;
            planned.check()?;
        }
        options.ticket = begun?;
        builds = Builds::prepare(&project, &stack, &planned.objects)?;
        Box::pin(builds.run(agent, &args.builds, args.release.quiet)).await?;
        for service in &mut request.services {
            if let Some(built) = builds.result(image(service)) {
                service.image = Some(v1::ImageSource { resolution: resolution.into(), ..built });
            }
        }
        Box::pin(binds.upload(agent, &planned.objects, &mut request)).await?;
    }
    let mut stored = Box::pin(sender.send(&request, options)).await;
    // From now on the services keep the images from prunes.
    drop(builds);
    sender.show_problems(&mut stored)?;
    for object in stored.objects.iter().filter(|_| !stored.is_refused) {
        line(release::step(object))?;
    }
    stored.check()?;
    Box::pin(args.release.finish(agent, &args.stack, stored.release)).await
}

struct Sender<'a> {
    agent: &'a Agent,
    stack: &'a Stack,
    source: Shared<BoxFuture<'static, v1::ReleaseSource>>,
}

impl Sender<'_> {
    async fn send(&self, request: &v1::DeployRequest, options: v1::ReleaseOptions) -> Answer {
        let attempt = |options: v1::ReleaseOptions| async move {
            let batches = batches::split(v1::DeployRequest { options: Some(options), ..request.clone() })?;
            // The stream waits for Git, so that runs while the connection is opened.
            let with_source = self.source.clone().map(move |source| {
                stream::iter(batches).map(move |mut batch| {
                    if let Some(options) = &mut batch.options {
                        options.source = Some(source.clone());
                    }
                    batch
                })
            });
            self.agent.stacks().deploy(with_source.flatten_stream().boxed()).await
        };
        release::call(options, attempt).await
    }

    /// Prints the warnings and refusals, with file and line where they have one. Fails if one of those is a refusal.
    fn show_problems(&self, answer: &mut Answer) -> Result<(), Report> {
        let mut diagnostics = Diagnostics::default();
        self.stack.locate(&mut answer.objects, &mut diagnostics);
        answer.show_problems();
        report(&mut diagnostics)
    }
}

/// The image as the file names it.
fn image(service: &v1::DesiredService) -> &str {
    service.spec.as_ref().and_then(|spec| spec.labels.get(IMAGE_LABEL)).map_or("", String::as_str)
}

/// Credential helpers are asked once for each registry, and one at a time, since they may prompt.
async fn logins(services: &[v1::DesiredService], are_stored: bool) -> Result<Vec<v1::RegistryLogin>, Report> {
    let pulled = services.iter().filter(|service| service.image.as_ref().is_none_or(|source| source.build() != BuildPolicy::Always));
    let registries: BTreeMap<&str, &str> = pulled.map(image).map(|image| (registry_host(image), image)).collect();
    let flags = ImageFlags { no_resolve_image: false, with_registry_auth: true };
    let mut logins = Vec::new();
    for image in registries.into_values() {
        logins.extend(if are_stored { flags.login(image).await? } else { lookup_login(image).await? });
    }
    Ok(logins)
}
