//! `rconctl system df`

use clap::Args as ClapArgs;
use rcon_proto::v1;
use rcon_rpc::batches::collect;
use rcon_rules::{labels::labels_text, template::Template, text::shorten};
use rcon_types::ByteSize;
use serde_json::{Value, json};

use crate::{
    clock::age_text,
    connect::Agent,
    output::{Column, ListFormat, each_through, line, list, print},
    report::Outcome,
};

/// Example: rconctl system df --verbose
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Show each image, container and volume
    #[arg(short, long)]
    verbose: bool,
    /// Output format: `table`, `json` (one object per line), or a Go template such as '{{.Type}} {{.Size}}'
    #[arg(long)]
    format: Option<String>,
}

/// Runs the verb.
pub async fn run(args: Args, agent: &Agent) -> Outcome {
    let usage = collect(agent.disk_usage().stream_measure(v1::MeasureRequest { without_volumes: false })).await?;
    let cache = collect(agent.builds().list_cache(v1::ListBuildCacheRequest {})).await?.records;
    if args.verbose {
        let mut details = details(&usage);
        details["BuildCache"] = cache.iter().map(cache_details).collect();
        return match args.format.as_deref() {
            None | Some("" | "table") => print_details(&details),
            Some("json") => crate::output::json_line(details),
            Some(template) => print(&each_through(&Template::parse(template)?, &[details])?),
        };
    }
    let format = ListFormat { format: args.format, ..ListFormat::default() };
    let columns = [
        Column("TYPE", "Type"),
        Column("TOTAL", "TotalCount"),
        Column("ACTIVE", "Active"),
        Column("SIZE", "Size"),
        Column("RECLAIMABLE", "Reclaimable"),
    ];
    let mut rows = summary(&usage);
    rows.extend((!cache.is_empty()).then(|| cache_summary(&cache)));
    list(&format, &columns, &rows)
}

fn cache_summary(records: &[v1::BuildCacheRecord]) -> Value {
    let unused = || records.iter().filter(|record| !record.in_use);
    let cache = Kind {
        name: "Build Cache",
        total: records.len(),
        active: records.len() - unused().count(),
        bytes: records.iter().map(|record| record.size_bytes).sum(),
        reclaimable: unused().filter(|record| !record.is_shared).map(|record| record.size_bytes).sum(),
    };
    cache.row()
}

fn cache_details(record: &v1::BuildCacheRecord) -> Value {
    json!({
        "ID": shorten(record.id.clone(), false),
        "CacheType": record.kind,
        "Description": record.description,
        "Size": ByteSize(record.size_bytes).decimal(),
        "CreatedSince": age_text(record.created_ms),
        "LastUsedSince": age_text(record.last_used_ms),
        "InUse": record.in_use.to_string(),
        "Shared": record.is_shared.to_string(),
    })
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

/// Each image, container and volume, with Docker's field names.
fn details(usage: &v1::MeasureResponse) -> Value {
    let size = |bytes: u64| ByteSize(bytes).decimal();
    let images = usage.images.iter().map(|image| {
        let name = image.references.first().map_or("<none>", String::as_str);
        let (repository, tag) = name.rsplit_once(':').unwrap_or((name, "<none>"));
        json!({
            "Name": name, "Repository": repository, "Tag": tag, "ID": shorten(image.id.clone(), false),
            "CreatedSince": age_text(image.created_ms), "Size": size(image.size_bytes), "SharedSize": size(image.shared_bytes),
            "UniqueSize": size(image.size_bytes.saturating_sub(image.shared_bytes)), "Containers": image.containers.to_string(),
        })
    });
    let containers = usage.containers.iter().map(|container| {
        json!({
            "ID": shorten(container.id.clone(), false), "Image": container.image, "Command": container.command.join(" "),
            "LocalVolumes": container.volumes.to_string(), "Size": size(container.size_bytes), "RunningFor": age_text(container.created_ms),
            "Status": if container.running { "running" } else { "stopped" }, "Names": container.name,
        })
    });
    let volumes = usage.volumes.iter().filter_map(|usage| {
        let volume = usage.volume.as_ref()?;
        Some(json!({
            "Name": volume.name, "Driver": volume.driver, "Labels": labels_text(&volume.labels), "Mountpoint": volume.mountpoint,
            "Links": volume.users.len().to_string(), "Size": size(usage.size_bytes),
        }))
    });
    let (images, containers, volumes): (Value, Value, Value) = (images.collect(), containers.collect(), volumes.collect());
    json!({"Images": images, "Containers": containers, "Volumes": volumes, "BuildCache": []})
}

fn print_details(details: &Value) -> Outcome {
    let section = |heading: &str, key: &str, columns: &[Column]| {
        line(heading)?;
        list(&ListFormat::default(), columns, details[key].as_array().map(Vec::as_slice).unwrap_or_default())
    };
    let images = [
        Column("IMAGE", "Name"),
        Column("IMAGE ID", "ID"),
        Column("CREATED", "CreatedSince"),
        Column("SIZE", "Size"),
        Column("SHARED SIZE", "SharedSize"),
        Column("UNIQUE SIZE", "UniqueSize"),
        Column("CONTAINERS", "Containers"),
    ];
    section("Images space usage:\n", "Images", &images)?;
    let containers = [
        Column("CONTAINER ID", "ID"),
        Column("IMAGE", "Image"),
        Column("COMMAND", "Command"),
        Column("LOCAL VOLUMES", "LocalVolumes"),
        Column("SIZE", "Size"),
        Column("CREATED", "RunningFor"),
        Column("STATUS", "Status"),
        Column("NAMES", "Names"),
    ];
    section("\nContainers space usage:\n", "Containers", &containers)?;
    let cache =
        [Column("CACHE ID", "ID"), Column("SIZE", "Size"), Column("LAST USED", "LastUsedSince"), Column("DESCRIPTION", "Description")];
    section("\nLocal Volumes space usage:\n", "Volumes", &[Column("VOLUME NAME", "Name"), Column("LINKS", "Links"), Column("SIZE", "Size")])
        .and_then(|code| match details["BuildCache"].get(0) {
            Some(_) => section("\nBuild cache usage:\n", "BuildCache", &cache),
            None => Ok(code),
        })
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
