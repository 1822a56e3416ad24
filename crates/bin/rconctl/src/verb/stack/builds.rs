//! The image builds of a deploy. A dry run says which are needed, and their results pin the services.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use clap::Args;
use rcon_build::{architecture, limits::SECRET_BYTES};
use rcon_compose::{Build, Building, Diagnostics, Project, Stack, build_order};
use rcon_proto::v1;
use rcon_types::{Failure, FailureKind, registry::ImageParts};

use super::{
    builders::{Builders, Proposal, Target},
    files::{ThisMachine, report},
};
use crate::{
    connect::{Agent, answer},
    output::{line, warnings},
    report::{Report, invalid},
    verb::{
        build::{
            client::{self, Built},
            context::Context,
            inputs::Inputs,
        },
        service::image::with_default_tag,
    },
};

/// Which images are built, and where.
#[derive(Debug, Args)]
pub struct BuildFlags {
    /// Build every service that has `build`, also if a registry has its `image`
    #[arg(long)]
    build: bool,
    /// Build on this node, instead of the manager that the command talks to. Other architectures are built on nodes of their own
    #[arg(long, value_name = "NODE")]
    build_node: Option<String>,
    /// Do not use the build cache for the images that are built
    #[arg(long)]
    no_cache: bool,
    /// Ask the registries for newer base images of the images that are built
    #[arg(long)]
    pull: bool,
}

impl BuildFlags {
    /// Which services are built.
    pub const fn building(&self) -> Building {
        if self.build { Building::All } else { Building::ByPolicy }
    }
}

/// The builds of a stack, in the order in which they run. Their images are safe from prunes until this is dropped.
#[derive(Default)]
pub struct Builds(Vec<Job>);

struct Job {
    /// The first of its tags.
    image: String,
    head: v1::BuildHead,
    /// The additional contexts that are services, with the names of their images.
    service_contexts: BTreeMap<String, String>,
    inputs: Inputs,
    /// Where each service that gets the result may run.
    build_nodes: Vec<BTreeMap<String, String>>,
    /// One for each architecture.
    built: Vec<Built>,
    /// Of the only image, or of the index of all.
    digest: Option<String>,
}

impl Builds {
    /// Reads the Dockerfiles, ignore files and secrets of the builds that are needed, according to the answer to a dry run.
    /// Services with the same build of the same image share it.
    pub fn prepare(project: &Project, stack: &Stack, planned: &[v1::PlannedObject]) -> Result<Self, Report> {
        let planned = planned.iter().filter(|object| object.kind() == v1::ObjectKind::Service);
        let planned: BTreeMap<&String, &v1::PlannedObject> = planned.map(|object| (&object.name, object)).collect();
        let services: Vec<(&str, &v1::PlannedObject)> =
            stack.services.iter().filter_map(|service| Some((service.image(), *planned.get(&service.spec.name)?))).collect();
        let missing: Vec<_> = services.iter().filter(|(_, object)| object.needs_build).map(|(image, _)| ImageParts::of(image)).collect();
        let mut needed = stack.builds();
        let ssh_keys: Vec<_> = needed.iter().flat_map(|build| build.ssh.values().flatten().cloned()).collect();
        needed.retain(|build| {
            build.policy == v1::BuildPolicy::Always || build.tags().iter().any(|tag| missing.contains(&ImageParts::of(tag)))
        });
        let mut diagnostics = Diagnostics::default();
        let mut builds = Self::read(project, &needed, &ssh_keys, &mut diagnostics);
        report(&mut diagnostics)?;
        let images: BTreeMap<&str, &String> = services.iter().filter_map(|(name, object)| Some((*name, planned_image(object)?))).collect();
        for job in &mut builds.0 {
            job.build_nodes = services.iter().filter(|(image, _)| job.makes(image)).map(|(_, object)| object.build_nodes.clone()).collect();
            // The context of a service that is not built is the image that it gets. The building node's tag may be older.
            let contexts = job.service_contexts.iter().filter_map(|(name, image)| Some((name, images.get(image.as_str())?)));
            job.head.contexts.extend(contexts.map(|(name, image)| (name.clone(), format!("docker-image://{image}"))));
        }
        Ok(builds)
    }

    fn read(project: &Project, builds: &[&Build], ssh_keys: &[PathBuf], diagnostics: &mut Diagnostics) -> Self {
        let mut prepared: Vec<(&Build, Job)> = Vec::new();
        for &build in builds {
            let errors = diagnostics.errors.len();
            let mut head = build.head(&ThisMachine, SECRET_BYTES, diagnostics);
            // After an error, a context may be no path at all.
            if diagnostics.errors.len() > errors {
                continue;
            }
            let mut inputs = match inputs(build, &mut head) {
                Ok(inputs) => inputs,
                Err(report) => {
                    diagnostics.errors.insert(build.position.refusal(report.failure()));
                    continue;
                }
            };
            inputs.secret_files.extend(project.secret_files.iter().chain(ssh_keys).cloned());
            inputs.env_files.clone_from(&project.env_files);
            match prepared.iter().find(|(_, other)| head.tags.iter().any(|tag| other.makes(tag))) {
                None => prepared.push((
                    build,
                    Job {
                        image: build.image.clone(),
                        head,
                        service_contexts: build.service_contexts.clone(),
                        inputs,
                        build_nodes: Vec::new(),
                        built: Vec::new(),
                        digest: None,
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

    /// The built image of that name, pinned to its digest. It is also that of a service without `build`.
    pub fn result(&self, image: &str) -> Option<v1::ImageSource> {
        let job = self.0.iter().find(|job| job.makes(image))?;
        let (built, build) = (pinned(image, job.digest.as_ref()?), v1::BuildPolicy::Always.into());
        let built_platforms = job.built.iter().map(|built| built.done.platform.clone()).collect();
        Some(v1::ImageSource { build, built, built_platforms, ..Default::default() })
    }

    /// What a dry run prints of them.
    pub fn describe(&self) -> String {
        self.0.iter().map(|job| format!("* image {} (is built; its services are updated if the result differs)\n", job.image)).collect()
    }

    /// Runs them one after the other, and stops at the first failure.
    pub async fn run(&mut self, agent: &Agent, flags: &BuildFlags, is_quiet: bool) -> Result<(), Report> {
        let services: Vec<Proposal<'_>> = self.0.iter().flat_map(Job::proposals).collect();
        let builders = Box::pin(Builders::find(agent, flags.build_node.clone(), &services)).await?;
        for (index, targets) in self.targets(&builders)?.into_iter().enumerate() {
            self.0[index].head.no_cache |= flags.no_cache;
            self.0[index].head.pull |= flags.pull;
            for target in &targets {
                let built = Box::pin(self.build(agent, &self.0[index], target, is_quiet)).await?;
                self.0[index].built.push(built);
            }
            self.0[index].digest = Some(self.0[index].join(agent).await?);
        }
        Ok(())
    }

    /// Where each image is built: for its services, and for the later builds that start from it.
    fn targets(&self, builders: &Builders) -> Result<Vec<Vec<Target>>, Report> {
        let mut later: Vec<(BTreeSet<String>, Vec<Target>)> = Vec::new();
        for job in self.0.iter().rev() {
            let users = job.proposals();
            let mut wanted = builders.merge(&job.head.platform, users.iter())?;
            let derived = later.iter().filter(|(needed, _)| needed.iter().any(|image| job.makes(image)));
            for target in derived.flat_map(|(_, targets)| targets) {
                wanted.add(&target.architecture, target.node.as_deref().unwrap_or_default());
            }
            let (targets, left_out) = builders.targets(&job.image, &job.head.platform, &wanted)?;
            warnings(&left_out);
            later.push((job.needed_images(), targets));
        }
        Ok(later.into_iter().rev().map(|(_, targets)| targets).collect())
    }

    async fn build(&self, agent: &Agent, job: &Job, target: &Target, is_quiet: bool) -> Result<Built, Report> {
        let builder = match &target.node {
            Some(node) => agent.on(node)?,
            None => agent.clone(),
        };
        let inputs = job.inputs.try_clone().ok_or_else(|| invalid(format!("the context of `{}` is not a directory", job.image)))?;
        let mut head = v1::BuildHead { hold_image: true, ..job.head.clone() };
        // By digest: the tag may be another image at a registry.
        let contexts = job.service_contexts.iter().filter_map(|(name, image)| Some((name, self.result(image)?.built)));
        head.contexts.extend(contexts.map(|(name, image)| (name.clone(), format!("docker-image://{image}"))));
        self.pin_bases(&inputs, &mut head);
        let suffix = if target.architecture.is_empty() { String::new() } else { format!(" for {}", target.architecture) };
        line(format_args!("Building image {}{suffix}", job.image))?;
        let what = format!("could not build image `{}`{suffix}; the stack was not changed", job.image);
        let done = Box::pin(client::build(&builder, head, inputs, is_quiet)).await;
        let built = done.map_err(|report| {
            let failure = report.failure().clone().during(&what);
            let Some(other) = job.built.first() else { return failure };
            let hints: Vec<String> = failure.hint.clone().into_iter().chain([limit_to(&other.done.platform)]).collect();
            failure.hint(hints.join("; "))
        })?;
        let platform = &built.done.platform;
        if !suffix.is_empty() && architecture(platform).as_ref() != Some(&target.architecture) {
            let failure = Failure::new(FailureKind::FailedPrecondition, format!("its base image is for {platform}"));
            return Err(failure.during(what).hint(limit_to(platform)).into());
        }
        Ok(built)
    }

    /// Names the base images that the stack has built by their digests. On the building node, their tags may be outdated or
    /// those of another stack's build.
    fn pin_bases(&self, inputs: &Inputs, head: &mut v1::BuildHead) {
        for base in inputs.base_images(head) {
            let is_replaced = head.contexts.keys().any(|name| ImageParts::of(name) == ImageParts::of(&base));
            if let Some(built) = self.result(&base).filter(|_| !is_replaced) {
                head.contexts.insert(base, format!("docker-image://{}", built.built));
            }
        }
    }
}

fn limit_to(platform: &str) -> String {
    let architecture = architecture(platform).unwrap_or_default();
    format!("to build and run it on one architecture only, give the service the constraint `node.platform.arch=={architecture}`")
}

/// The image that a service gets without a build, unless it needs one.
fn planned_image(object: &v1::PlannedObject) -> Option<&String> {
    let spec = object.spec.as_ref().or(object.current_spec.as_ref()).filter(|_| !object.needs_build)?;
    Some(&spec.task.as_ref()?.container.as_ref()?.image)
}

fn pinned(image: &str, digest: &str) -> String {
    format!("{}@{digest}", with_default_tag(image))
}

impl Job {
    /// The digest that stands for all of its results.
    async fn join(&self, agent: &Agent) -> Result<String, Report> {
        if let [only] = &self.built[..] {
            return Ok(only.done.digest.clone());
        }
        let images = self.built.iter().map(|built| v1::PinnedImage { image: pinned(&self.image, &built.done.digest) }).collect();
        let index = Box::pin(answer(agent.images().create_index(v1::CreateIndexRequest { images }))).await;
        let what = format!("could not copy the builds of `{}` to the manager; the stack was not changed", self.image);
        Ok(index.map_err(|report| report.failure().clone().during(what))?.digest)
    }

    fn proposals(&self) -> Vec<Proposal<'_>> {
        self.build_nodes.iter().map(|nodes| (self.image.as_str(), nodes)).collect()
    }

    fn needed_images(&self) -> BTreeSet<String> {
        let mut images = self.inputs.base_images(&self.head);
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
    let mut inputs = Inputs::new(match &build.remote_context {
        Some(address) => Context::of_repository(address, &build.dockerfile, head)?,
        None => Context::of_directory(&build.context, &build.dockerfile, head)?,
    });
    build.directories.iter().try_for_each(|(name, path)| inputs.add_directory(name, path))?;
    build.ssh.iter().try_for_each(|(id, path)| inputs.add_ssh(id, Vec::from_iter(path.clone())))?;
    Ok(inputs)
}
