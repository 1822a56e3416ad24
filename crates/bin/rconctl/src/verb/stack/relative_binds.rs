//! Describes the sources of a deploy's relative binds to the managers, and uploads those that they ask for.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, BufWriter, Seek},
    path::{Path, PathBuf},
};

use rcon_proto::{
    seeds,
    v1::{self, import_request::Part},
};
use rcon_rules::text::printable;

use super::tree::{self, Tree};
use crate::{
    connect::{Agent, answer},
    endpoint::same_host::is_daemon_here,
    output::line,
    report::{Report, local},
    verb::image::upload,
};

/// The files that may have to travel, by their relative paths. There are none on a node.
#[derive(Default)]
pub struct RelativeBinds(BTreeMap<String, Source>);

struct Source {
    path: PathBuf,
    tree: Tree,
    digest: String,
}

impl RelativeBinds {
    /// Fills in what the request says about its relative binds.
    pub async fn read(agent: &Agent, request: &mut v1::DeployRequest) -> Result<Self, Report> {
        let paths: BTreeMap<String, PathBuf> = request.services.iter().flat_map(sources).collect();
        let mut binds = Self::default();
        if let Some(socket) = agent.socket().filter(|_| !paths.is_empty()) {
            request.is_on_node = is_daemon_here(socket).await;
        }
        let mounts = request.services.iter().flat_map(|service| &service.spec).flat_map(|spec| &spec.task).flat_map(v1::TaskSpec::binds);
        let written: BTreeSet<&Path> = mounts.filter(|(mount, _)| !mount.read_only).map(|(_, bind)| Path::new(&bind.source)).collect();
        for (name, path) in paths.iter().filter(|_| !request.is_on_node) {
            // In a written directory, a task may yet create what another binds. The node creates what is missing when that one starts.
            let inner = paths.values().map(PathBuf::as_path).filter(|_| !written.contains(path.as_path()));
            let tree = Tree::list(path, inner).map_err(|error| unreadable(path, &error))?;
            binds.0.insert(name.clone(), Source { path: path.clone(), tree, digest: String::new() });
        }
        for source in binds.0.values_mut() {
            source.digest = source.tree.digest().map_err(|error| unreadable(&source.path, &error))?;
        }
        for bind in request.services.iter_mut().flat_map(|service| &mut service.relative_binds) {
            let Some(path) = paths.get(&bind.path) else { continue };
            (bind.is_file, bind.has_files) = (path.metadata().is_ok_and(|found| !found.is_dir()), tree::has_files(path));
            bind.digest = binds.0.get(&bind.path).map(|source| source.digest.clone()).unwrap_or_default();
        }
        Ok(binds)
    }

    /// Whether a dry run has to say which of them the cluster lacks.
    pub fn may_travel(&self) -> bool {
        self.0.values().any(|source| !source.digest.is_empty())
    }

    /// What a dry run prints of them.
    pub fn describe(&self, planned: &[v1::PlannedObject]) -> String {
        self.needed(planned).map(|(_, source)| format!("* files {} (are uploaded)\n", shown(&source.path))).collect()
    }

    /// Uploads the files that a dry run has asked for, and names their images in the request.
    pub async fn upload(&self, agent: &Agent, planned: &[v1::PlannedObject], request: &mut v1::DeployRequest) -> Result<(), Report> {
        let mut images: BTreeMap<&String, String> = BTreeMap::new();
        for (_, source) in self.needed(planned) {
            if !images.contains_key(&source.digest) {
                line(format_args!("Uploading {}", shown(&source.path)))?;
                images.insert(&source.digest, Box::pin(source.upload(agent)).await?);
            }
        }
        for bind in request.services.iter_mut().flat_map(|service| &mut service.relative_binds) {
            bind.image = images.get(&bind.digest).cloned().unwrap_or_default();
        }
        Ok(())
    }

    fn needed<'a>(&'a self, planned: &'a [v1::PlannedObject]) -> impl Iterator<Item = (&'a String, &'a Source)> {
        let names: BTreeSet<&String> = planned.iter().flat_map(|object| &object.needed_files).collect();
        self.0.iter().filter(move |(name, _)| names.contains(name))
    }
}

impl Source {
    /// Returns the reference of the image.
    async fn upload(&self, agent: &Agent) -> Result<String, Report> {
        // In a file first: a stream that ends at an unreadable entry could pass for a whole archive.
        let pack = || {
            let mut archive = tempfile::tempfile()?;
            self.tree.pack(BufWriter::new(&archive))?;
            if self.tree.digest()? != self.digest {
                return Err(io::Error::other("it has changed during the deploy"));
            }
            archive.rewind().map(|()| archive)
        };
        let archive = tokio::fs::File::from_std(pack().map_err(|error| unreadable(&self.path, &error))?);
        let part = |part| v1::ImportRequest { part: Some(part) };
        let head = v1::ImportHead { message: "files of a stack".to_owned(), is_seed: true, ..Default::default() };
        let (messages, feeder) = upload::begin(Box::new(archive), part(Part::Head(head)), move |data| part(Part::Data(data)));
        let what = format!("could not upload `{}`; the stack was not changed", shown(&self.path));
        let imported = answer(agent.images().import(messages)).await.map_err(|report| report.failure().clone().during(what))?;
        upload::end(feeder).await?;
        Ok(seeds::image(&imported.digest))
    }
}

/// The relative and the absolute path of each relative bind.
fn sources(service: &v1::DesiredService) -> impl Iterator<Item = (String, PathBuf)> {
    let binds = service.spec.iter().flat_map(|spec| &spec.task).flat_map(v1::TaskSpec::binds);
    binds.filter_map(|(mount, bind)| {
        let relative = service.relative_binds.iter().find(|relative| relative.target == mount.target)?;
        Some((relative.path.clone(), PathBuf::from(&bind.source)))
    })
}

fn shown(path: &Path) -> String {
    printable(&path.to_string_lossy())
}

fn unreadable(path: &Path, error: &io::Error) -> Report {
    let hint = "a relative bind is sent to the cluster: move away what the services do not need, or use an image, a named volume or an \
                absolute path of the nodes";
    local(format!("could not send `{}`", shown(path)), error).with_hint(hint.to_owned())
}
