//! `rconctl inspect` and `rconctl container inspect`

use clap::Args as ClapArgs;
use rcon_compat::container;
use rcon_proto::v1;
use rcon_rpc::batches::collect;
use rcon_types::FailureKind;
use serde_json::Value;

use crate::{
    connect::{Agent, answer},
    output::{InspectFormat, inspect_each},
    remote::{split, with_container, with_whereabouts},
    report::{Outcome, Report, invalid},
    verb::kind::Kind,
};

/// Example: rconctl inspect --format '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' web
#[derive(Debug, ClapArgs)]
pub struct Args {
    /// Names or ids
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    /// Only look for objects of this type
    #[arg(long, value_enum)]
    r#type: Option<Kind>,
    /// Add the disk usage of containers: SizeRw and SizeRootFs, in bytes
    #[arg(short, long)]
    size: bool,
    #[command(flatten)]
    format: InspectFormat,
}

/// `rconctl container inspect`: containers, unless another type is asked for.
pub async fn run(mut args: Args, agent: &Agent) -> Outcome {
    args.r#type.get_or_insert(Kind::Container);
    any(args, agent).await
}

/// `rconctl inspect`: whatever has the name.
pub async fn any(args: Args, agent: &Agent) -> Outcome {
    let container = async |agent: &Agent, name: String| with_size(args.size, object(name, agent).await?, agent).await;
    inspect_each(&args.format, args.names, async |name| match args.r#type {
        Some(Kind::Container) => with_container(agent, &name, &container).await,
        None if agent.is_forwarded() => with_container(agent, &name, &container).await,
        Some(_) if agent.is_forwarded() => Err(invalid("--node applies only to containers, not to another --type")),
        Some(kind) => kind.object(name, agent).await,
        None => match Kind::any(name.clone(), agent).await {
            Ok(object) => with_size(args.size, object, agent).await,
            // The name of an image has slashes too, so NODE/NAME comes last, and only where there is such a node.
            Err(missing) if split(&name).is_some() => match with_container(agent, &name, &container).await {
                Err(report) => Err(if Box::pin(names_no_node(&report, &name, agent)).await { missing } else { report }),
                found => found,
            },
            Err(missing) => Err(with_whereabouts(missing, agent, &name).await),
        },
    })
    .await
}

/// Whether the lookup of `NODE/NAME` failed because this host knows no such node.
async fn names_no_node(report: &Report, reference: &str, agent: &Agent) -> bool {
    match (report.kind(), split(reference)) {
        (FailureKind::NotFound, Some((node, _))) => {
            Kind::Node.object(node.to_owned(), agent).await.is_err_and(|lookup| lookup.kind() == FailureKind::NotFound)
        }
        (kind, _) => kind == FailureKind::FailedPrecondition,
    }
}

/// With Docker's fields for what a container has written itself, and for that and its image together. Other things have no such fields.
async fn with_size(is_wanted: bool, mut object: Value, agent: &Agent) -> Result<Value, Report> {
    if is_wanted {
        let measured = collect(agent.disk_usage().stream_measure(v1::MeasureRequest { without_volumes: true })).await?;
        if let Some(own) = measured.containers.iter().find(|one| object["Id"] == one.id.as_str()) {
            let image = measured.images.iter().find(|one| object["Image"] == one.id.as_str()).map_or(0, |one| one.size_bytes);
            object["SizeRw"] = own.size_bytes.into();
            object["SizeRootFs"] = (own.size_bytes + image).into();
        }
    }
    Ok(object)
}

/// All of a container.
pub async fn object(container: String, agent: &Agent) -> Result<Value, Report> {
    Ok(container::object(&answer(agent.containers().inspect(v1::ContainerReference { container })).await?))
}
