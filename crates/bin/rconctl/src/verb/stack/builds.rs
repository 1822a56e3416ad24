//! The image builds of a deploy. They are checked first, run before the first write, and their results pin the services.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use rcon_build::limits::SECRET_BYTES;
use rcon_compose::{Build, Building, Diagnostics, Stack, build_order};
use rcon_proto::v1;
use rcon_types::registry::ImageParts;

use super::files::ThisMachine;
use crate::{
    connect::Agent,
    output::{line, warnings},
    report::Report,
    verb::{
        build::{
            client::{self, Built},
            context::Context,
            inputs::Inputs,
            tags::differing_bases,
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
    /// The additional contexts that are services, with the names of their images.
    service_contexts: BTreeMap<String, String>,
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
                        service_contexts: build.service_contexts.clone(),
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
        Self(bases_first(prepared, diagnostics))
    }

    /// Whether nothing is built.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether one of the builds makes the image of that name. It is then not looked up, also for a service without `build`.
    pub fn makes(&self, image: &str) -> bool {
        self.0.iter().any(|job| job.makes(image))
    }

    /// Whether the image of that name is the `service:` context of a build.
    pub fn is_context(&self, image: &str) -> bool {
        self.0.iter().any(|job| job.service_contexts.values().any(|context| context == image))
    }

    /// Gives the contexts of services that are not built the images that those services get. The building node's tag may be older.
    pub fn pin_contexts(&mut self, images: &[Image]) {
        for job in &mut self.0 {
            for (name, image) in &job.service_contexts {
                let wanted = ImageParts::of(image);
                if let Some(found) =
                    images.iter().find(|found| wanted.digest.is_none() && ImageParts::of(&found.reference).has_tag_of(&wanted))
                {
                    job.head.contexts.insert(name.clone(), format!("docker-image://{}", found.reference));
                }
            }
        }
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
            let pinned = job.service_contexts.iter().filter_map(|(name, image)| Some((name, self.result(image)?.reference)));
            head.contexts.extend(pinned.map(|(name, image)| (name.clone(), format!("docker-image://{image}"))));
            line(format_args!("Building image {}", job.image))?;
            let bases = inputs.base_images(&head).into_iter().filter(|image| !self.makes(image)).collect();
            let done = Box::pin(client::build(&builder, head, inputs, is_quiet)).await;
            let what = format!("could not build image `{}`; the stack was not changed", job.image);
            let built = done.map_err(|report| report.failure().clone().during(what))?;
            warnings(&differing_bases(agent, &builder, &bases, &built.done.platform).await);
            self.0[index].built = Some(built);
        }
        Ok(())
    }
}

impl Job {
    fn needed_images(&self) -> BTreeSet<String> {
        let mut images = self.inputs.as_ref().map(|inputs| inputs.base_images(&self.head)).unwrap_or_default();
        images.extend(self.service_contexts.values().cloned());
        images
    }

    fn makes(&self, image: &str) -> bool {
        let wanted = ImageParts::of(image);
        wanted.digest.is_none() && self.head.tags.iter().any(|tag| ImageParts::of(tag).has_tag_of(&wanted))
    }
}

/// Moves each build before those whose Dockerfiles name its image. With a cycle, the order stays as it is.
fn bases_first(jobs: Vec<(&Build, Job)>, diagnostics: &mut Diagnostics) -> Vec<Job> {
    let needed: Vec<_> = jobs.iter().map(|(_, job)| job.needed_images()).collect();
    let needs = |a: usize, b: usize| needed[a].iter().any(|image| jobs[b].1.makes(image));
    let too_early = |order: &[usize]| -> Vec<(usize, usize)> {
        let pairs = order.iter().enumerate().flat_map(|(position, &a)| order[position + 1..].iter().map(move |&b| (a, b)));
        pairs.filter(|&(a, b)| needs(a, b)).collect()
    };
    let mut order = build_order(jobs.len(), needs);
    if !too_early(&order).is_empty() {
        order.sort_unstable();
    }
    for (a, b) in too_early(&order) {
        let message = format!("it uses the previous version of `{}`, as some builds need each other's images", jobs[b].1.image);
        diagnostics.warnings.insert(jobs[a].0.position.problem(message, "remove the cycle from the Dockerfiles"));
    }
    let mut jobs: Vec<_> = jobs.into_iter().map(|(_, job)| Some(job)).collect();
    order.into_iter().filter_map(|index| jobs[index].take()).collect()
}

/// Reads the Dockerfile into `head`.
fn inputs(build: &Build, head: &mut v1::BuildHead) -> Result<Inputs, Report> {
    let mut inputs = Inputs::new(Context::of_directory(&build.context, &build.dockerfile, head)?);
    inputs.private_files.extend(build.secret_files().cloned());
    build.directories.iter().try_for_each(|(name, path)| inputs.add_directory(name, path))?;
    build.ssh.iter().try_for_each(|(id, path)| inputs.add_ssh(id, Vec::from_iter(path.clone())))?;
    Ok(inputs)
}
