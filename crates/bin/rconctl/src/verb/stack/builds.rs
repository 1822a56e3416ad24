//! The image builds of a deploy. They are checked first, run before the first write, and their results pin the services.

use std::collections::BTreeMap;

use clap::Args;
use rcon_build::limits::SECRET_BYTES;
use rcon_compose::{Build, Building, Diagnostics, Stack};
use rcon_proto::v1;
use rcon_types::registry::ImageParts;

use super::files::ThisMachine;
use crate::{
    connect::Agent,
    output::line,
    report::Report,
    verb::{
        build::{
            client::{self, Built},
            context::Context,
            inputs::Inputs,
        },
        service::image::{Image, with_default_tag},
    },
};

/// Which images are built, and where.
#[derive(Debug, Args)]
pub struct BuildFlags {
    /// Also build the services that have both `build` and `image`; those without `image` are always built
    #[arg(long)]
    build: bool,
    /// Build on this node, instead of the manager that the command talks to
    #[arg(long, value_name = "NODE")]
    build_node: Option<String>,
}

impl BuildFlags {
    /// Which services are built.
    pub const fn building(&self) -> Building {
        if self.build { Building::All } else { Building::WithoutImage }
    }
}

/// The builds of a stack, in the order in which they run. Their images are safe from prunes until this is dropped.
pub struct Builds(Vec<Job>);

struct Job {
    /// The first of its tags.
    image: String,
    head: v1::BuildHead,
    /// The additional contexts that earlier builds make, with the names of their images.
    built_contexts: BTreeMap<String, String>,
    /// Taken when the build runs.
    inputs: Option<Inputs>,
    built: Option<Built>,
}

impl Builds {
    /// Reads the Dockerfiles, ignore files and secrets of a stack's builds. Services with the same build of the same image share it.
    pub fn prepare(stack: &Stack, diagnostics: &mut Diagnostics) -> Self {
        let mut prepared: Vec<(&Build, Job)> = Vec::new();
        // After an error, a context may be no path at all.
        for build in if diagnostics.errors.is_empty() { stack.builds() } else { Vec::new() } {
            let mut head = build.head(&ThisMachine, SECRET_BYTES, diagnostics);
            let inputs = match inputs(build, &mut head) {
                Ok(inputs) => inputs,
                Err(report) => {
                    diagnostics.errors.insert(build.position.refusal(report.failure()));
                    continue;
                }
            };
            match prepared.iter().find(|(_, other)| head.tags.iter().any(|tag| other.makes(tag))) {
                None => prepared.push((
                    build,
                    Job {
                        image: build.image.clone(),
                        head,
                        built_contexts: build.built_contexts.clone(),
                        inputs: Some(inputs),
                        built: None,
                    },
                )),
                Some((other, job)) if other.has_inputs_of(build) && job.head == head => {}
                Some((other, _)) => {
                    let message = format!("another service builds `{}` in another way, under a name that this build has too", other.image);
                    diagnostics.errors.insert(build.position.problem(message, "give each build an `image` and `tags` of its own"));
                }
            }
        }
        Self(prepared.into_iter().map(|(_, job)| job).collect())
    }

    /// Whether nothing is built.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether one of the builds makes the image of that name. It is then not looked up, also for a service without `build`.
    pub fn makes(&self, image: &str) -> bool {
        self.0.iter().any(|job| job.makes(image))
    }

    /// The built image of that name, pinned to its digest.
    pub fn result(&self, image: &str) -> Option<Image> {
        let done = &self.0.iter().find(|job| job.makes(image))?.built.as_ref()?.done;
        let reference = format!("{}@{}", with_default_tag(image), done.digest);
        Some(Image { reference, platforms: vec![done.platform.clone()], is_local_build: true, ..Image::default() })
    }

    /// What a dry run prints of them.
    pub fn describe(&self) -> String {
        self.0.iter().map(|job| format!("* image {} (is built; its services are updated if the result differs)\n", job.image)).collect()
    }

    /// Runs them one after the other, and stops at the first failure.
    pub async fn run(&mut self, agent: &Agent, flags: &BuildFlags, is_quiet: bool) -> Result<(), Report> {
        let builder = match &flags.build_node {
            Some(node) => agent.on(node).await?,
            None => agent.clone(),
        };
        for index in 0..self.0.len() {
            let Some(inputs) = self.0[index].inputs.take() else { continue };
            let job = &self.0[index];
            let mut head = v1::BuildHead { hold_image: true, ..job.head.clone() };
            // By digest: the tag may be another image at a registry.
            let pinned = job.built_contexts.iter().filter_map(|(name, image)| Some((name, self.result(image)?.reference)));
            head.contexts.extend(pinned.map(|(name, image)| (name.clone(), format!("docker-image://{image}"))));
            line(format_args!("Building image {}", job.image))?;
            let done = Box::pin(client::build(&builder, head, inputs, is_quiet)).await;
            let what = format!("could not build image `{}`; the stack was not changed", job.image);
            self.0[index].built = Some(done.map_err(|report| report.failure().clone().during(what))?);
        }
        Ok(())
    }
}

impl Job {
    fn makes(&self, image: &str) -> bool {
        let wanted = ImageParts::of(image);
        wanted.digest.is_none() && self.head.tags.iter().any(|tag| ImageParts::of(tag).has_tag_of(&wanted))
    }
}

/// Reads the Dockerfile into `head`.
fn inputs(build: &Build, head: &mut v1::BuildHead) -> Result<Inputs, Report> {
    let mut inputs = Inputs::new(Context::of_directory(&build.context, &build.dockerfile, head)?);
    inputs.private_files.extend(build.secret_files().cloned());
    build.directories.iter().try_for_each(|(name, path)| inputs.add_directory(name, path))?;
    build.ssh.iter().try_for_each(|(id, path)| inputs.add_ssh(id, Vec::from_iter(path.clone())))?;
    Ok(inputs)
}
