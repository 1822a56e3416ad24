//! What containers use, and their processes, as messages.

use std::{sync::OnceLock, time::Instant};

use rcon_engine::{ContainerRecord, Engine, EngineError, ListFilter, Usage};
use rcon_proto::v1;

/// What the containers use that are asked for.
pub async fn usage(engine: &Engine, asked: v1::StatsRequest) -> Result<v1::StatsResponse, EngineError> {
    let mut containers = Vec::new();
    for record in records(engine, &asked)? {
        match engine.usage(record.id).await {
            Ok(usage) => containers.push(view(&record, usage)),
            // It went in this moment.
            Err(EngineError::Unknown(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(v1::StatsResponse { containers })
}

fn records(engine: &Engine, asked: &v1::StatsRequest) -> Result<Vec<ContainerRecord>, EngineError> {
    if asked.containers.is_empty() {
        return Ok(engine.list(if asked.all { ListFilter::All } else { ListFilter::Running }));
    }
    let found = asked.containers.iter().map(|name| engine.inspect(engine.resolve(name)?));
    found.filter(|found| !(asked.skip_missing && matches!(found, Err(EngineError::Unknown(_))))).collect()
}

fn view(record: &ContainerRecord, usage: Option<(Usage, Instant)>) -> v1::ContainerStats {
    /// Times are told as since the first one.
    static ORIGIN: OnceLock<Instant> = OnceLock::new();
    let mut view = v1::ContainerStats { id: record.id.to_string(), name: record.name.to_string(), ..Default::default() };
    if let Some((usage, at)) = usage {
        let since = at.saturating_duration_since(*ORIGIN.get_or_init(|| at));
        view.time_ns = u64::try_from(since.as_nanos()).unwrap_or(u64::MAX);
        view.cpu_ns = usage.cpu_ns;
        view.memory_bytes = usage.memory_bytes;
        view.memory_limit_bytes = usage.memory_limit_bytes;
        view.pids = usage.pids;
        view.read_bytes = usage.read_bytes;
        view.written_bytes = usage.written_bytes;
        view.received_bytes = usage.received_bytes;
        view.sent_bytes = usage.sent_bytes;
    }
    view
}

/// The processes of a container.
pub async fn processes(engine: &Engine, asked: v1::ProcessesRequest) -> Result<v1::ProcessesResponse, EngineError> {
    let found = engine.processes(engine.resolve(&asked.container)?, &asked.options).await?;
    let processes = found.rows.into_iter().map(|cells| v1::ProcessRow { cells }).collect();
    Ok(v1::ProcessesResponse { titles: found.titles, processes })
}
