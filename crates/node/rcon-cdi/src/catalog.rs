//! The devices of a host, from all its specification files.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use rcon_types::{
    device::{ALL, CdiDevice},
    text::escape_controls,
};

use crate::{
    Specification,
    edits::{DeviceNode, Edits},
    limits::MAX_DEVICES,
};

/// A file of a specification directory.
#[derive(Debug)]
pub struct SpecFile {
    /// Its path; or that of the directory, if that could not be read.
    pub path: PathBuf,
    /// The position of its directory. A device of a later directory replaces one of an earlier.
    pub priority: usize,
    /// Its content, or why it has none.
    pub content: Result<Specification, String>,
}

/// The devices of the valid files, and what is wrong with the others.
#[derive(Debug, Default)]
pub struct Catalog {
    specifications: Vec<Specification>,
    /// For each name, the positions of its specification and of the device in that.
    devices: BTreeMap<String, (usize, usize)>,
    problems: Vec<String>,
}

impl Catalog {
    /// Collects the devices. One that two files of a directory define is left out, as neither is known to be right.
    #[must_use]
    pub fn new(files: impl IntoIterator<Item = SpecFile>) -> Self {
        let mut catalog = Self::default();
        let mut origins: Vec<(usize, PathBuf)> = Vec::new();
        let mut definitions: BTreeMap<String, Vec<(usize, usize)>> = BTreeMap::new();
        for SpecFile { path, priority, content } in files {
            let checked = content.and_then(|specification| {
                let new = specification.devices.iter().filter(|device| !definitions.contains_key(&specification.name_of(device))).count();
                if definitions.len() + new > MAX_DEVICES {
                    return Err(format!("a host has at most {MAX_DEVICES} devices"));
                }
                Ok(specification)
            });
            match checked {
                Ok(specification) => {
                    for (position, device) in specification.devices.iter().enumerate() {
                        definitions.entry(specification.name_of(device)).or_default().push((origins.len(), position));
                    }
                    catalog.specifications.push(specification);
                    origins.push((priority, path));
                }
                Err(reason) => catalog.report(&format!("`{}` is ignored: {reason}", path.display())),
            }
        }
        for (name, mut found) in definitions {
            found.sort_by_key(|(file, _)| origins[*file].0);
            match found[..] {
                [.., (one, _), (other, _)] if origins[one].0 == origins[other].0 => {
                    let (one, other) = (origins[one].1.display(), origins[other].1.display());
                    catalog.report(&format!("device `{name}` is ignored: both `{one}` and `{other}` define it"));
                }
                [.., last] => drop(catalog.devices.insert(name, last)),
                [] => {}
            }
        }
        catalog
    }

    /// Why files or devices were left out, one line each.
    #[must_use]
    pub fn problems(&self) -> &[String] {
        &self.problems
    }

    /// The names of all devices, sorted.
    pub fn names(&self) -> impl Iterator<Item = &String> {
        self.devices.keys()
    }

    /// All devices, shorter names first so that numbers are in order.
    ///
    /// Vendors list one device under several names, which the specification does not mark. A name stands for others of its kind if it is
    /// `all`, if it has the same edits as an earlier one, or if it has the device nodes of others and more.
    #[must_use]
    pub fn offered(&self) -> Vec<CdiDevice> {
        let mut kinds: BTreeMap<&str, Vec<Member<'_>>> = BTreeMap::new();
        for name in self.names() {
            let Some((specification, edits)) = self.find(name) else { continue };
            let is_all = name.rsplit_once('=').is_some_and(|(_, own)| own == ALL);
            kinds.entry(&specification.kind).or_default().push(Member { name, is_all, edits, nodes: edits.device_nodes.iter().collect() });
        }
        kinds.into_values().flat_map(with_parts).collect()
    }

    /// The specification of a device, and the device's own edits.
    pub(crate) fn find(&self, name: &str) -> Option<(&Specification, &Edits)> {
        let (file, position) = *self.devices.get(name)?;
        let specification = &self.specifications[file];
        Some((specification, &specification.devices[position].container_edits))
    }

    fn report(&mut self, problem: &str) {
        self.problems.push(escape_controls(problem).into_owned());
    }
}

/// A device among those of its kind.
struct Member<'a> {
    name: &'a str,
    is_all: bool,
    edits: &'a Edits,
    nodes: BTreeSet<&'a DeviceNode>,
}

impl Member<'_> {
    fn includes(&self, other: &Self) -> bool {
        let has_more_nodes = !other.nodes.is_empty() && self.nodes.len() > other.nodes.len() && self.nodes.is_superset(&other.nodes);
        self.is_all || self.edits == other.edits || has_more_nodes
    }
}

fn with_parts(mut members: Vec<Member<'_>>) -> Vec<CdiDevice> {
    // What a device includes comes before it.
    members.sort_by_key(|member| (member.is_all, member.nodes.len(), member.name.len(), member.name));
    let (mut singles, mut devices) = (Vec::<&Member<'_>>::new(), Vec::new());
    for member in &members {
        let parts: Vec<String> = singles.iter().filter(|single| member.includes(single)).map(|single| single.name.to_owned()).collect();
        if parts.is_empty() {
            singles.push(member);
        }
        devices.push(CdiDevice { name: member.name.to_owned(), parts });
    }
    devices.sort_by(|one, other| (one.name.len(), &one.name).cmp(&(other.name.len(), &other.name)));
    devices
}
