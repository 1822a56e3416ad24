//! Slots that run during an upgrade keep their data: a bound directory, an image's changed `VOLUME`, and a copy of a named volume.

use anyhow::ensure;
use rcon_tests::{Cluster, Task, eventually};

use crate::services::nodes;

const SERVICES: [&str; 3] = ["bound", "anonymous", "named"];

/// Services with two replicas on two nodes. Each replica has the name of its slot in `/data/origin`.
pub struct SlotData<'a> {
    cluster: &'a Cluster,
    tasks: Vec<Task>,
}

impl<'a> SlotData<'a> {
    /// Creates them with the release, on two hosts that have imported the usual image. Their names are sorted.
    pub fn create(cluster: &'a Cluster, hosts: [&str; 2]) -> Self {
        let (h1, directory) = (cluster.rconctl("h1"), cluster.lab.directory().display().to_string());
        // All hosts see the lab's directory, so each mounts a disk of its own.
        let prepare = format!(
            "cd {directory}; mkdir -p disk; mount -t tmpfs none disk; mkdir disk/db
            tar -C rootfs -c . | rconctl image import --change 'VOLUME /data' - localhost/db"
        );
        for host in hosts {
            cluster.lab.run(host, &["sh", "-ec", &prepare]).unwrap().success().unwrap();
            h1.line(&format!("node update --label-add disk=yes {host}")).unwrap();
        }
        let flags = "--detach --no-resolve-image --replicas 2 --constraint node.labels.disk==yes --stop-signal KILL --update-monitor 1s";
        let bind = format!("--mount type=bind,src={directory}/disk/db,dst=/data");
        for (service, mount) in SERVICES.into_iter().zip([bind.as_str(), "", "--mount src=copies,dst=/data"]) {
            h1.line(&format!("service create --name {service} {flags} {mount} localhost/db sleep 1d")).unwrap();
            assert_eq!(nodes(&h1.wait_for_tasks(service, 2)), hosts, "{service}");
        }
        let tasks = running_tasks(cluster);
        for Task { name, .. } in &tasks {
            h1.line(&format!("service exec {name} sh -c 'echo {name} >/data/origin'")).unwrap();
        }
        Self { cluster, tasks }
    }

    /// After the upgrade of all nodes: no task was replaced, each slot has claimed its data, and its next task finds that.
    pub fn assert_kept(&self) {
        let h1 = self.cluster.rconctl("h1");
        eventually("each slot has claimed the data on its node", || {
            let listed = h1.line("volume ls --cluster --format '{{.Node}} {{.Slots}}'")?;
            ensure!(self.tasks.iter().all(|task| listed.lines().any(|row| row == format!("{} {}", task.node, task.name))), "{listed}");
            Ok(())
        });
        assert_eq!(running_tasks(self.cluster), self.tasks, "the upgrade has replaced a task");
        for service in SERVICES {
            h1.line(&format!("service update --quiet --no-resolve-image --force {service}")).unwrap();
        }
        for (old, new) in self.tasks.iter().zip(running_tasks(self.cluster)) {
            assert!(new.id != old.id && (&new.name, &new.node) == (&old.name, &old.node), "{old:?} became {new:?}");
            assert_eq!(h1.line(&format!("service exec {} cat /data/origin", new.id)).unwrap(), old.name);
        }
    }
}

fn running_tasks(cluster: &Cluster) -> Vec<Task> {
    SERVICES.into_iter().flat_map(|service| cluster.rconctl("h1").wait_for_tasks(service, 2)).collect()
}
