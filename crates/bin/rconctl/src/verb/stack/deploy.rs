//! `rconctl stack deploy`: checks everything and plans, and only then lets [`apply`](super::apply) change the cluster.

use std::{
    io::{IsTerminal, stdout},
    mem::take,
};

use clap::Args as ClapArgs;
use futures::{StreamExt, TryStreamExt, stream};
use rcon_compose::{Cluster, Diagnostics, Plan, Service, Stack};
use rcon_proto::v1::{self, SecretKind};
use rcon_types::FailureKind;

use super::{
    apply,
    builds::{BuildFlags, Builds},
    files::{FileFlags, ThisMachine, report},
    images::{ImageOptions, pin_built, replicate, require_copies},
    label_filter, rollback, stack_name,
    wait::{Waiting, until_served},
};
use crate::{
    connect::{Agent, answer},
    listing,
    output::{print, warnings},
    report::{ExitCode, Outcome, Report},
    verb::{
        each::MANY,
        policy::wait::until_enforced,
        secret,
        service::{client, image::Image, wait::ports},
    },
};

/// Example: rconctl stack deploy -c compose.yaml --detach=false shop
///
/// Only what differs is changed, so an interrupted deploy is finished by running it again.
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name of the stack
    #[arg(value_parser = stack_name)]
    stack: String,
    #[command(flatten)]
    files: FileFlags,
    #[command(flatten)]
    images: ImageOptions,
    #[command(flatten)]
    builds: BuildFlags,
    /// Remove services that are no longer in the Compose files
    #[arg(long)]
    prune: bool,
    /// Check everything and show what would change, but build and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Return at once; with --detach=false, wait for the services to converge. Default: wait at a terminal, and elsewhere only for changed allow lists
    #[arg(short, long, value_name = "BOOL", hide_possible_values = true, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_parser = clap::builder::BoolishValueParser::new())]
    detach: Option<bool>,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let project = args.files.load(Some(&args.stack), false)?;
    let convert = |diagnostics: &mut Diagnostics| project.convert_with(&ThisMachine, &args.stack, args.builds.building(), diagnostics);
    let mut diagnostics = Diagnostics::default();
    let mut stack = convert(&mut diagnostics);
    let mut builds = Builds::prepare(&project, &stack, &mut diagnostics);
    let secrets: Vec<_> = stack.secrets.iter().map(|secret| secret.request(&ThisMachine, &mut diagnostics)).collect();
    report(&mut diagnostics)?;

    // Builds take minutes: what the cluster refuses is found before them, and the plan that counts is made after them.
    if !builds.is_empty() && !args.dry_run {
        let trial = Planner { agent, args: &args, builds: &builds, is_trial: true };
        let (plan, contexts) = Box::pin(trial.plan(&mut convert(&mut Diagnostics::default()), secrets.clone())).await?;
        builds.pin_contexts(&contexts);
        let proposals = builds.proposals(&stack, &plan);
        Box::pin(builds.run(agent, &proposals, &args.builds, args.quiet)).await?;
    }
    let planner = Planner { agent, args: &args, builds: &builds, is_trial: false };
    let (mut plan, images) = Box::pin(planner.plan(&mut stack, secrets)).await?;
    let logins = Box::pin(args.images.logins(&stack, &builds)).await?;
    Box::pin(args.images.check_volumes(agent, &stack)).await;
    let orphan = |name| {
        let remedy = format!("unless a file or a profile is missing, add --prune, or run `rconctl service rm {name}`");
        format!("service `{name}` is not in this deploy and keeps running; {remedy}")
    };
    warnings(&plan.orphans.iter().map(orphan).collect::<Vec<_>>());
    if args.dry_run {
        return print(&format!("{}{plan}", builds.describe()));
    }

    Box::pin(replicate(agent, &images)).await?;
    let again = |report: Report| match report.kind() {
        FailureKind::Unavailable | FailureKind::DeadlineExceeded | FailureKind::Conflict => {
            report.with_hint("the stack may be partly deployed; run the same command again to finish it".to_owned())
        }
        _ => report,
    };
    Box::pin(apply::run(agent, &take_preparation(&mut plan), &logins)).await.map_err(again)?;
    Box::pin(require_copies(agent, &images, "no service was changed")).await?;
    Box::pin(rollback::save(agent, &args.stack, &plan)).await.map_err(again)?;
    let unsettled = Box::pin(apply::run(agent, &plan, &logins)).await.map_err(again)?;
    Box::pin(require_copies(agent, &images, "the stack is deployed, but cannot start tasks of that image")).await?;
    let waits = args.detach.map_or_else(|| stdout().is_terminal(), |detach| !detach);
    if args.detach != Some(true) {
        // An earlier deploy may have stored lists that are still not enforced.
        let unchanged = plan.services.iter().filter(|step| !step.validated.changed).filter_map(|step| step.validated.current.clone());
        let changed = unsettled.iter().filter(|_| !waits).cloned();
        Box::pin(until_enforced(agent, &unchanged.chain(changed).collect::<Vec<_>>())).await?;
    }
    if !waits {
        warnings(&ports::warnings_of_change(agent, &unsettled).await);
    }
    let waiting = Waiting { quiet: args.quiet, ends_at_crash_loop: args.detach.is_none() };
    let code = if waits { Box::pin(until_served(agent, &args.stack, unsettled, waiting)).await? } else { ExitCode::SUCCESS };
    if code == ExitCode::FAILURE {
        rollback::suggest(agent, &args.stack).await;
    }
    Ok(code)
}

/// The steps that precede the first change of a service. A deploy that fails in them leaves the rollback target alone.
fn take_preparation(plan: &mut Plan) -> Plan {
    let mut preparation = Plan::default();
    preparation.encryptions = take(&mut plan.encryptions);
    if plan.removals.is_empty() {
        (preparation.networks, preparation.secrets) = (take(&mut plan.networks), take(&mut plan.secrets));
    }
    preparation
}

struct Planner<'a> {
    agent: &'a Agent,
    args: &'a Args,
    builds: &'a Builds,
    /// Only errors are of interest: no warning is printed, and no image looked up but the contexts of builds.
    is_trial: bool,
}

impl Planner<'_> {
    /// Compares the stack with the cluster, pins its images, and has the managers check it. `secrets` has an entry for each of the stack's.
    /// Returns the services' images with the plan.
    async fn plan(&self, stack: &mut Stack, secrets: Vec<Option<v1::PutSecretRequest>>) -> Result<(Plan, Vec<Image>), Report> {
        let (agent, mut diagnostics) = (self.agent, Diagnostics::default());
        let cluster = Box::pin(observe(agent, &self.args.stack)).await?;
        let mut plan = Plan::new(stack, &cluster, self.args.prune, &mut diagnostics);
        Box::pin(plan_secrets(agent, stack, secrets, &mut plan, &mut diagnostics)).await?;
        let (built, mut pulled): (Vec<&mut Service>, Vec<_>) =
            stack.services.iter_mut().partition(|service| self.builds.makes(service.image()));
        let mut images: Vec<Image> = built.iter().filter_map(|service| self.builds.result(service.image())).collect();
        built.into_iter().for_each(|service| pin_built(service, self.builds, &cluster));
        pulled.retain(|service| !self.is_trial || self.builds.is_context(service.image()));
        images.extend(Box::pin(self.args.images.pin(agent, pulled, &cluster, &mut diagnostics)).await?);
        self.report(&mut diagnostics)?;

        let answers = client::validate(agent, plan.validation(stack)).await?.into_iter().skip(plan.port_releases.len());
        for (service, validated) in stack.services.iter().zip(answers) {
            plan.add_service(service, validated, &mut diagnostics);
        }
        self.report(&mut diagnostics)?;
        Ok((plan, images))
    }

    fn report(&self, diagnostics: &mut Diagnostics) -> Result<(), Report> {
        if self.is_trial {
            diagnostics.warnings.clear();
        }
        report(diagnostics)
    }
}

async fn observe(agent: &Agent, stack: &str) -> Result<Cluster, Report> {
    let (services, networks, secrets, configs, settings) = tokio::try_join!(
        client::list(agent, vec![label_filter(stack)]),
        listing::cluster_networks(agent),
        secret::client::list(agent, SecretKind::Secret, Vec::new()),
        secret::client::list(agent, SecretKind::Config, Vec::new()),
        async { answer(agent.control().get_cluster(v1::GetClusterRequest { stale: false })).await },
    )?;
    Ok(Cluster {
        networks,
        secrets: secrets.into_iter().chain(configs).filter_map(|view| view.secret).collect(),
        services: services.iter().map(client::spec).collect(),
        encrypts_overlays: settings.cluster.is_some_and(|cluster| cluster.encrypt_overlays),
    })
}

/// Asks the managers what storing each secret and config would change. `requests` has an entry for each of the stack's.
async fn plan_secrets(
    agent: &Agent,
    stack: &Stack,
    requests: Vec<Option<v1::PutSecretRequest>>,
    plan: &mut Plan,
    diagnostics: &mut Diagnostics,
) -> Result<(), Report> {
    // The stack's services get the new versions with their own update, so that their tasks are replaced once.
    let own: Vec<String> = stack.services.iter().map(|service| service.spec.name.clone()).chain(plan.removals.clone()).collect();
    let requests = stack.secrets.iter().zip(requests).filter_map(|(secret, request)| Some((secret, request?)));
    let dry_runs = stream::iter(requests).map(|(defined, request)| {
        let request = v1::PutSecretRequest { skip_services: own.clone(), ..request };
        let is_password_file = request.kind() == SecretKind::Secret
            && stack.services.iter().flat_map(|service| service.spec.password_files()).any(|name| name == request.name);
        async move {
            // The managers check services without the data of planned secrets.
            if is_password_file && let Err(failure) = rcon_types::htpasswd::Htpasswd::parse(request.data()) {
                return Ok(Err(defined.position.refusal(&failure)));
            }
            match secret::client::put(agent, v1::PutSecretRequest { dry_run: true, ..request.clone() }).await {
                Ok(effect) => Ok(Ok((request, effect))),
                Err(refusal) if refusal.kind() == FailureKind::InvalidArgument => Ok(Err(defined.position.refusal(refusal.failure()))),
                Err(failure) => Err(failure),
            }
        }
    });
    for answer in dry_runs.buffered(MANY).try_collect::<Vec<_>>().await? {
        match answer {
            Ok((request, effect)) => plan.add_secret(request, effect),
            Err(problem) => diagnostics.errors.extend([problem]),
        }
    }
    Ok(())
}
