//! `volumes` and `tmpfs`

use std::{collections::BTreeMap, path::Path};

use rcon_proto::{
    mounts::to_wire,
    v1::{self, mount::Source},
};
use rcon_types::{
    Mount, VolumeName,
    mount::{Propagation, Recursion, clean_target},
};

use super::{Converter, container::check_templates, field::Field, standby};
use crate::{STACK_LABEL, node::Node, path, schema::RELATIVE_OPTION};

const API_SOCKET: &str = "/var/run/docker.sock";

/// The volumes with `external: true`. All others have the label of the stack.
pub(super) fn external_volumes(spec: &v1::ServiceSpec) -> Vec<String> {
    let volumes = spec.task.iter().flat_map(v1::TaskSpec::named_volumes);
    volumes.filter(|(_, volume)| !volume.labels.contains_key(STACK_LABEL)).map(|(_, volume)| volume.name.clone()).collect()
}

impl<'a> Converter<'a> {
    /// Of two mounts with one target the later counts, as in Compose.
    pub(super) fn mounts(&mut self, service: Field<'a>) -> (Vec<v1::Mount>, Vec<v1::RelativeBind>) {
        let mut mounts = BTreeMap::new();
        if service.get("use_api_socket").is_true() {
            let source = Some(Source::Bind(v1::BindMount { source: API_SOCKET.to_owned(), ..Default::default() }));
            let mount = v1::Mount { target: API_SOCKET.to_owned(), read_only: false, source };
            mounts.insert(API_SOCKET.to_owned(), (service.get("use_api_socket"), mount));
        }
        let driver = service.get("volume_driver").text().filter(|driver| *driver != "local").unwrap_or_default();
        let volumes: Vec<_> = service.get("volumes").items().map(|item| (item, self.mount(item))).collect();
        let in_memory = service.get("tmpfs").items().map(|item| (item, tmpfs(item, &item.string())));
        for (item, mount) in volumes.into_iter().chain(in_memory) {
            let Some(mut mount) = mount else { continue };
            // A named volume has the driver of its definition.
            if let Some(Source::Volume(volume)) = &mut mount.source
                && volume.name.is_empty()
            {
                driver.clone_into(&mut volume.driver);
            }
            check_templates(item, &v1::CreateContainerRequest { mounts: vec![mount.clone()], ..Default::default() });
            if let Some((earlier, _)) = mounts.insert(mount.target.clone(), (item, mount)) {
                earlier.ignore(&format!("the mount on line {} has the same target", item.position.line));
            }
        }
        let relative = mounts.iter().filter(|(_, (item, _))| item.peek("bind").is_some_and(|bind| bind.text_of(RELATIVE_OPTION) == "true"));
        let relative = relative.map(|(target, (item, _))| v1::RelativeBind {
            target: target.clone(),
            path: path::relative(&self.root.position.scope.directory, Path::new(&item.get("source").string())),
            ..Default::default()
        });
        let relative = relative.collect();
        (mounts.into_values().map(|(_, mount)| mount).collect(), relative)
    }

    fn mount(&mut self, item: Field<'a>) -> Option<v1::Mount> {
        let (kind, target) = (item.require("type")?, item.require("target")?);
        let read_only = item.get("read_only").is_true();
        let source = match kind {
            "volume" => Source::Volume(self.volume(item)),
            "bind" => Source::Bind(bind(item)?),
            "tmpfs" => tmpfs(item, &format!("/tmp:{}", tmpfs_options(item.get("tmpfs"), read_only)))?.source?,
            _ => {
                item.error(format!("mounts of type `{kind}` are not supported"), "use a volume, a bind or a tmpfs");
                return None;
            }
        };
        let cleaned = if target.contains("{{") { Ok(target.to_owned()) } else { clean_target(target) };
        let target = cleaned.map_err(|error| item.error(error.to_string(), "mount it at an absolute path other than /")).ok()?;
        Some(v1::Mount { target, read_only, source: Some(source) })
    }

    fn volume(&mut self, item: Field<'a>) -> v1::VolumeMount {
        let options = item.get("volume");
        let mut volume = v1::VolumeMount {
            no_copy: options.get("nocopy").is_true(),
            subpath: options.get("subpath").string(),
            labels: self.labels(options.get("labels")),
            ..Default::default()
        };
        let Some(key) = item.get("source").text().filter(|key| !key.is_empty()) else { return volume };
        let definition = self.definition("volumes", key, item);
        // Each mount gets a copy of the definition. Once the budget is spent, its size is not computed either.
        let spent = self.budget.spend(0, item.position);
        if let Err(problem) = spent.and_then(|()| self.budget.spend(definition.node().map_or(0, Node::size), item.position)) {
            definition.error(problem.message, "mount the volume less often, or give it fewer labels and options");
            return volume;
        }
        volume.name = self.object_name(key, definition);
        if definition.is_present()
            && !volume.name.contains("{{")
            && let Err(error) = volume.name.parse::<VolumeName>()
        {
            definition.error(error.to_string(), "rename the volume");
        }
        if definition.get("external").is_true() {
            // These are read from the mount, so they apply to a volume that exists.
            volume.labels.retain(|label, _| label == rcon_proto::volumes::MAY_BE_EMPTY_LABEL || rcon_proto::replication::is_setting(label));
        } else {
            volume.driver = definition.get("driver").string();
            volume.options = definition.get("driver_opts").pairs();
            volume.labels.extend(self.labels(definition.get("labels")));
        }
        standby::apply(definition, &mut volume);
        volume
    }
}

fn bind(item: Field<'_>) -> Option<v1::BindMount> {
    let options = item.get("bind");
    item.require("source")?;
    let source = item.get("source").parse("a path on a Linux node", |path| path.starts_with(['/', '{']).then(|| path.to_owned()))?;
    let propagation = options.get("propagation").parse("one of rprivate, private, rshared, shared, rslave, slave", Propagation::parse);
    let recursion = options.get("recursive").parse("one of enabled, disabled, writable, readonly", Recursion::parse);
    Some(v1::BindMount {
        source,
        make_missing: options.get("create_host_path").is_true(),
        propagation: propagation.unwrap_or_default().as_str().to_owned(),
        recursion: recursion.unwrap_or_default().as_str().to_owned(),
    })
}

fn tmpfs_options(options: Field<'_>, read_only: bool) -> String {
    let size = options.get("size").bytes().map(|bytes| format!("size={bytes}"));
    let mode = options.get("mode").count::<u32>().map(|mode| format!("mode={mode:o}"));
    [size, mode, read_only.then(|| "ro".to_owned())].into_iter().flatten().collect::<Vec<_>>().join(",")
}

/// `PATH[:OPTIONS]`
fn tmpfs(item: Field<'_>, text: &str) -> Option<v1::Mount> {
    let hint = "write PATH[:OPTIONS], such as /run:size=64m,mode=755";
    Mount::from_tmpfs_flag(text).map(to_wire).map_err(|error| item.error(error.to_string(), hint)).ok()
}
