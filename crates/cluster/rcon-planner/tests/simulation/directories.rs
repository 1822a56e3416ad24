//! What an operator does by hand to the directories that services bind.

use rcon_proto::{
    binds::is_path,
    v1::{self, op::Op},
};
use rcon_types::{Failure, FailureKind, NodeId, TaskId};

use super::{host::Volume, workloads::SHARED_PATH, world::World};

impl World {
    /// Copies a backup to a host, unless that has files at the path.
    pub fn copy_directory(&mut self, path: &str, number: u16) -> Result<(), Failure> {
        self.note(|| format!("{path} is copied to h{number}"));
        let (files, host) = (self.data.new_files(), self.host(number));
        if !host.is_connected() {
            return Err(Failure::new(FailureKind::Unavailable, "the host is unreachable"));
        }
        let directory = host.volumes.entry(path.to_owned()).or_insert_with(Volume::unmarked);
        if directory.files.is_none() {
            (directory.files, directory.is_lost, directory.is_given_up) = (Some(files), false, false);
        }
        self.publish_volumes(number);
        Ok(())
    }

    /// The remedies that no pending task names as a command: moves the files out of obsolete directories, and gives up those for whose
    /// loss their node rejects tasks.
    pub fn repair_directories(&mut self) {
        let copies = self.log.state.all_volume_copies().filter(|(_, copy)| is_path(&copy.name));
        let copies: Vec<(NodeId, String, bool)> = copies.map(|(node, copy)| (node, copy.name.clone(), copy.is_current())).collect();
        for (node, path, is_current) in copies {
            let Some(number) = self.reachable_host(node).filter(|number| !self.hosts[number].has_writer(&path)) else { continue };
            let Some(directory) = self.host(number).volumes.get_mut(&path) else { continue };
            if !is_current {
                directory.files = None;
            } else if directory.is_lost {
                self.forget(v1::ForgetVolumeRequest { volume: path, from_node: node.to_string(), ..Default::default() }).unwrap();
            }
        }
    }

    /// A directory that no service writes to is no data, so the readers that this plan assigns take whatever their node has.
    pub fn excuse_lone_readers(&mut self, plan: &[Op]) {
        let state = &self.log.state;
        let mut binds = state.services().filter_map(|(_, service)| service.spec.as_ref()?.task.as_ref()).flat_map(v1::TaskSpec::binds);
        if binds.any(|(mount, bind)| !mount.read_only && bind.source == SHARED_PATH) {
            return;
        }
        for op in plan {
            let Op::AssignTask(assign) = op else { continue };
            let (task, node) = (TaskId::from_slice(&assign.task_id).unwrap(), NodeId::from_slice(&assign.node_id).unwrap());
            if assign.volumes.is_none() {
                self.data.excuse(task, self.node_hosts[&node], SHARED_PATH);
            }
        }
    }
}
