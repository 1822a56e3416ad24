//! `rconctl system df`

use clap::Args as ClapArgs;
use rcon_compat::text::shorten;
use rcon_proto::v1;
use rcon_types::ByteSize;
use serde_json::{Value, json};

use crate::{
    clock::age_text,
    connect::Agent,
    listing,
    output::{Column, ListFormat, line, list},
    report::Outcome,
};

/// Example: rconctl system df --verbose
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Show each image, container and volume
    #[arg(short, long)]
    verbose: bool,
    /// `json` (one object a line), `table`, or a Go template such as '{{.Type}} {{.Size}}'
    #[arg(long, conflicts_with = "verbose")]
    format: Option<String>,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let usage = listing::disk_usage(agent, v1::MeasureRequest { without_volumes: false }).await?;
    if args.verbose {
        return details(&usage);
    }
    let format = ListFormat { format: args.format, ..ListFormat::default() };
    let columns = [
        Column("TYPE", "Type"),
        Column("TOTAL", "TotalCount"),
        Column("ACTIVE", "Active"),
        Column("SIZE", "Size"),
        Column("RECLAIMABLE", "Reclaimable"),
    ];
    list(&format, &columns, &summary(&usage))
}

/// One row a kind, as Docker has them.
fn summary(usage: &v1::MeasureResponse) -> Vec<Value> {
    let unused = usage.images.iter().filter(|image| image.containers == 0);
    let images = Kind {
        name: "Images",
        total: usage.images.len(),
        active: usage.images.iter().filter(|image| image.containers > 0).count(),
        bytes: usage.layers_bytes,
        // What unused images share with others stays when they go.
        reclaimable: unused.map(|image| image.size_bytes - image.shared_bytes.min(image.size_bytes)).sum(),
    };
    let containers = Kind {
        name: "Containers",
        total: usage.containers.len(),
        active: usage.containers.iter().filter(|container| container.running).count(),
        bytes: usage.containers.iter().map(|container| container.size_bytes).sum(),
        reclaimable: usage.containers.iter().filter(|container| !container.running).map(|container| container.size_bytes).sum(),
    };
    let is_used = |volume: &&v1::VolumeUsage| volume.volume.as_ref().is_some_and(|volume| !volume.users.is_empty());
    let volumes = Kind {
        name: "Local Volumes",
        total: usage.volumes.len(),
        active: usage.volumes.iter().filter(is_used).count(),
        bytes: usage.volumes.iter().map(|volume| volume.size_bytes).sum(),
        reclaimable: usage.volumes.iter().filter(|volume| !is_used(volume)).map(|volume| volume.size_bytes).sum(),
    };
    [images, containers, volumes].iter().map(Kind::row).collect()
}

struct Kind {
    name: &'static str,
    total: usize,
    active: usize,
    bytes: u64,
    reclaimable: u64,
}

impl Kind {
    fn row(&self) -> Value {
        let percent = (self.reclaimable * 100).checked_div(self.bytes).map(|percent| format!(" ({percent}%)")).unwrap_or_default();
        json!({
            "Type": self.name,
            "TotalCount": self.total,
            "Active": self.active,
            "Size": ByteSize(self.bytes).decimal(),
            "Reclaimable": format!("{}{percent}", ByteSize(self.reclaimable).decimal()),
        })
    }
}

fn details(usage: &v1::MeasureResponse) -> Outcome {
    let format = ListFormat::default();
    line("Images space usage:\n")?;
    let images: Vec<Value> = usage
        .images
        .iter()
        .map(|image| {
            json!({
                "Name": image.references.first().map_or("<none>", String::as_str), "ID": shorten(image.id.clone(), false), "Created": age_text(image.created_ms),
                "Size": ByteSize(image.size_bytes).decimal(), "Shared": ByteSize(image.shared_bytes).decimal(),
                "Unique": ByteSize(image.size_bytes - image.shared_bytes.min(image.size_bytes)).decimal(), "Containers": image.containers,
            })
        })
        .collect();
    let columns = [
        Column("IMAGE", "Name"),
        Column("IMAGE ID", "ID"),
        Column("CREATED", "Created"),
        Column("SIZE", "Size"),
        Column("SHARED SIZE", "Shared"),
        Column("UNIQUE SIZE", "Unique"),
        Column("CONTAINERS", "Containers"),
    ];
    list(&format, &columns, &images)?;
    line("\nContainers space usage:\n")?;
    let containers: Vec<Value> = usage
        .containers
        .iter()
        .map(|container| {
            json!({
                "ID": shorten(container.id.clone(), false), "Image": container.image, "Command": container.command.join(" "), "Volumes": container.volumes,
                "Size": ByteSize(container.size_bytes).decimal(), "Created": age_text(container.created_ms),
                "Status": if container.running { "running" } else { "stopped" }, "Name": container.name,
            })
        })
        .collect();
    let columns = [
        Column("CONTAINER ID", "ID"),
        Column("IMAGE", "Image"),
        Column("COMMAND", "Command"),
        Column("LOCAL VOLUMES", "Volumes"),
        Column("SIZE", "Size"),
        Column("CREATED", "Created"),
        Column("STATUS", "Status"),
        Column("NAMES", "Name"),
    ];
    list(&format, &columns, &containers)?;
    line("\nLocal Volumes space usage:\n")?;
    let volumes: Vec<Value> = usage
        .volumes
        .iter()
        .filter_map(|usage| usage.volume.as_ref().map(|volume| (volume, usage.size_bytes)))
        .map(|(volume, bytes)| json!({"Name": volume.name, "Links": volume.users.len(), "Size": ByteSize(bytes).decimal()}))
        .collect();
    list(&format, &[Column("VOLUME NAME", "Name"), Column("LINKS", "Links"), Column("SIZE", "Size")], &volumes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_nobody_uses_can_be_reclaimed() {
        let image = |containers, shared_bytes| v1::ImageUsage { size_bytes: 100, shared_bytes, containers, ..Default::default() };
        let usage = v1::MeasureResponse {
            images: vec![image(1, 60), image(0, 60)],
            layers_bytes: 140,
            containers: vec![v1::ContainerUsage { running: true, size_bytes: 7, ..Default::default() }],
            volumes: Vec::new(),
        };
        let rows: Vec<String> =
            summary(&usage).iter().map(|row| format!("{} {} {} {}", row["Type"], row["Active"], row["Size"], row["Reclaimable"])).collect();
        assert_eq!(rows, [r#""Images" 1 "140B" "40B (28%)""#, r#""Containers" 1 "7B" "0B (0%)""#, r#""Local Volumes" 0 "0B" "0B""#,]);
    }
}
