//! Listing, inspecting and pruning containers.

use std::collections::BTreeMap;

use rcon_clock::now_ms;
use rcon_compat::{container::Selection, prune};
use rcon_engine::ContainerRecord;
use rcon_networking::attachments::{NetworkMode, Notes};
use rcon_proto::v1;
use rcon_types::Failure;

use super::Containers;
use crate::{places, ports, stats, view};

impl Containers {
    /// The containers that the request selects, newest first.
    pub fn list(&self, asked: &v1::StreamContainersRequest) -> Result<v1::ListContainersResponse, Failure> {
        let mut selection = Selection::parse(asked, now_ms())?;
        selection.resolve_images(|name| self.engine.images().resolve(name).ok().map(|image| image.id.to_string()));
        let needs_stopped = selection.needs_stopped();
        let mut records = self.engine.records();
        records.retain(|record| needs_stopped || record.is_alive() || record.restarts.pending);
        let views = records.iter().map(|record| self.view(ContainerRecord::clone(record))).collect();
        Ok(v1::ListContainersResponse { containers: selection.apply(views)? })
    }

    /// The configuration and state of one container.
    pub fn inspect(&self, container: &str) -> Result<v1::ContainerView, Failure> {
        Ok(self.view(self.engine.inspect(self.target(container)?)?))
    }

    /// Removes the stopped containers that match the filters, and keeps their volumes. One that fails does not stop the rest.
    pub async fn prune(&self, filters: &[String]) -> Result<v1::PruneContainersResponse, Failure> {
        let all = self.list(&v1::StreamContainersRequest { all: true, ..Default::default() })?.containers;
        let selected = prune::containers(all, filters, now_ms())?;
        let measured = self.engine.disk_usage(false).await?.containers;
        let sizes: BTreeMap<String, u64> = measured.iter().map(|(record, bytes)| (record.id.to_string(), *bytes)).collect();
        let mut report = v1::PruneContainersResponse::default();
        for container in selected {
            // Without `force`, so that one that has just been started stays.
            let outcome = self.remove(v1::RemoveContainerRequest { container: container.id.clone(), force: false, volumes: false }).await;
            let size_bytes = sizes.get(&container.id).copied().unwrap_or(0);
            prune::record_removal(&mut report, container.id, size_bytes, outcome);
        }
        Ok(report)
    }

    /// One sample of the resource usage of containers.
    pub async fn stats(&self, asked: v1::StatsRequest) -> Result<v1::StatsResponse, Failure> {
        Ok(stats::usage(&self.engine, asked).await?)
    }

    /// The processes of a container, as `ps` lists them.
    pub async fn processes(&self, asked: v1::ProcessesRequest) -> Result<v1::ProcessesResponse, Failure> {
        Ok(stats::processes(&self.engine, asked).await?)
    }

    pub(super) fn view(&self, record: ContainerRecord) -> v1::ContainerView {
        let endpoints = self.networking.endpoints(record.id);
        let (notes, published) = (Notes::parse(&record.notes), self.networking.ports(record.id));
        let has_namespace = record.is_alive() && notes.mode == NetworkMode::Own;
        let namespace = has_namespace.then(|| self.networking.namespace(record.id));
        let of_image = record.exposed_ports.clone();
        let mut view = view::container(&self.engine, record, endpoints);
        ports::show(&mut view, &notes, &of_image, &published);
        places::show(&mut view, &notes);
        view.declared_options = notes.declared_options;
        if let (Some(files), Some(namespace)) = (&mut view.files, namespace) {
            files.network_namespace = namespace.display().to_string();
        }
        view
    }
}
