//! Reads the log of one task from its node.

use rcon_compat::service::log_sources::{OPEN_TIMEOUT, Reader};
use rcon_proto::v1;
use rcon_rpc::status_to_failure;
use rcon_types::Failure;

use super::format::LineFormat;
use crate::{
    connect::{Agent, answer, request_to},
    stdio::{Output, Target},
};

/// Prints what follows the reader's position, until the stream ends or nobody reads the output.
pub async fn read(reader: &mut Reader, agent: &Agent, format: &LineFormat, output: &Output) -> Result<(), Failure> {
    let mut request = request_to(Some(reader.node), reader.cursor.resume());
    request.set_timeout(OPEN_TIMEOUT);
    let mut chunks = answer(agent.containers().logs(request)).await.map_err(|report| report.failure().clone())?;
    let prefix = format.prefix(&reader.view, reader.highest_slot);
    let print = async |lines: Vec<v1::LogChunk>| {
        for line in lines {
            let Some(place) = output.place().await else { return };
            let target = if line.stream == 2 { Target::Stderr } else { Target::Stdout };
            place.send((target, format.line(&prefix, &line, &line.data).into()));
        }
    };
    let outcome = loop {
        match chunks.message().await {
            Ok(Some(chunk)) if !output.is_closed() => print(reader.cursor.push(chunk)).await,
            ended => break ended.map(drop),
        }
    };
    print(reader.cursor.flush()).await;
    outcome.map_err(status_to_failure)
}
