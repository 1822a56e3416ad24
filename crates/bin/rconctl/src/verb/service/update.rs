//! `rconctl service update`

use clap::Args as ClapArgs;
use rcon_proto::{policy::labels, v1};

use super::{
    Unprotect, client,
    image::{ImageFlags, with_default_tag},
    named_protection, rollback,
    spec::{ListEdits, Settings, check, values},
    wait::WaitFlags,
};
use crate::{
    connect::Agent,
    output::line,
    report::{Outcome, Report, invalid},
    verb::policy::PolicyEdits,
};

/// Example: rconctl service update --image nginx:1.27 --update-order start-first web
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Name or id
    service: String,
    /// New image
    #[arg(long, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    image: Option<String>,
    /// New command and arguments, quoted as in a shell
    #[arg(long = "args", value_name = "WORDS", value_parser = values::words, allow_hyphen_values = true)]
    arguments: Option<values::Words>,
    /// Replace all tasks, even if nothing has changed
    #[arg(long)]
    force: bool,
    /// Restore the previous specification, as `service rollback` does
    #[arg(long, conflicts_with_all = ["image", "with_registry_auth"])]
    rollback: bool,
    #[command(flatten)]
    wait: WaitFlags,
    #[command(flatten)]
    resolution: ImageFlags,
    #[command(flatten)]
    lists: ListEdits,
    #[command(flatten)]
    policy: PolicyEdits,
    #[command(flatten)]
    unprotect: Unprotect,
    #[command(flatten)]
    settings: Settings,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let current = client::inspect(agent, &args.service).await?;
    let edited = args.edit(&current)?;
    if args.rollback {
        if edited != client::spec(&current) {
            return Err(invalid("--rollback restores the previous specification, and cannot be combined with flags that change it"));
        }
        return rollback::roll_back(agent, args.service, args.unprotect.unprotect, &args.wait).await;
    }
    if edited.mode().is_job() && edited.schedule.is_empty() && args.image.is_none() && edited == client::spec(&current) {
        crate::output::warnings(&["nothing has changed, so the job does not run again; add --force to run it".to_owned()]);
    }
    crate::output::warnings(&args.warnings(&edited));
    let current_image = edited.task.and_then(|task| task.container).unwrap_or_default().image;
    let login = args.resolution.login(args.image.as_ref().unwrap_or(&current_image)).await?;
    let lookup_login = match &args.image {
        Some(image) => args.resolution.lookup_login(image).await?,
        None => None,
    };
    let edit = |view: &v1::ServiceView| -> Result<v1::UpdateServiceRequest, Report> {
        Ok(v1::UpdateServiceRequest { login: login.clone(), lookup_login: lookup_login.clone(), ..args.request(view)? })
    };
    let updated = Box::pin(client::update(agent, current, edit)).await?;
    crate::output::warnings(&updated.warnings);
    line(&args.service)?;
    args.wait.until_converged(agent, vec![updated]).await
}

impl Args {
    /// Warnings for flags that do not do what they seem to.
    pub(super) fn warnings(&self, edited: &v1::ServiceSpec) -> Vec<String> {
        let warning = "--force does not start a job that has a schedule; it runs at its next scheduled time";
        Vec::from_iter((self.force && !edited.schedule.is_empty()).then(|| warning.to_owned()))
    }

    /// The request that the flags describe, without logins.
    fn request(&self, view: &v1::ServiceView) -> Result<v1::UpdateServiceRequest, Report> {
        let mut spec = self.edit(view)?;
        let unprotect = [self.unprotect.unprotect.clone(), named_protection(&client::spec(view), &spec)].concat();
        let mut source = v1::ImageSource { resolution: v1::ImageResolution::Never.into(), ..Default::default() };
        if let Some(image) = &self.image {
            let task = spec.task.get_or_insert_default();
            task.container.get_or_insert_default().image = with_default_tag(image);
            // They are those of the old image.
            task.placement.get_or_insert_default().platforms.clear();
            source = self.resolution.source();
        }
        Ok(v1::UpdateServiceRequest { spec: Some(spec), image: Some(source), unprotect, ..Default::default() })
    }

    /// The service's specification with the changes of all flags but `--image`.
    pub(super) fn edit(&self, view: &v1::ServiceView) -> Result<v1::ServiceSpec, Report> {
        let mut spec = client::spec(view);
        self.settings.apply(&mut spec)?;
        self.lists.apply(&mut spec, &view.network_names)?;
        labels::take_of_service(&mut spec)?;
        self.policy.apply(&mut spec.policy)?;
        let task = spec.task.get_or_insert_default();
        if let Some(arguments) = &self.arguments {
            task.container.get_or_insert_default().command.clone_from(arguments);
        }
        task.force_update = task.force_update.wrapping_add(self.force.into());
        check(&spec, Some(&client::spec(view)))?;
        Ok(spec)
    }
}
