//! Reads the log of one task from its node.

use std::time::Duration;

use rcon_compat::service::logs::LogCursor;
use rcon_proto::v1;
use rcon_types::NodeId;

use super::format::LineFormat;
use crate::{
    connect::{Agent, answer, request_to},
    report::Report,
    stdio::{Output, Target},
};

/// How long a node may take to begin its answer.
const OPEN_TIMEOUT: Duration = Duration::from_secs(20);
/// A longer line is printed in parts.
const MAX_LINE_BYTES: usize = 1 << 20;

/// The position in a task's log. It survives a broken stream, so that no line is printed twice.
pub struct Reader {
    node: NodeId,
    cursor: LogCursor,
    prefix: String,
}

impl Reader {
    /// A reader at the start of what `request` selects.
    pub fn new(node: NodeId, request: v1::LogsRequest, prefix: String) -> Self {
        Self { node, cursor: LogCursor::new(request, MAX_LINE_BYTES), prefix }
    }

    /// Prints what follows the position, until the stream ends or nobody reads the output.
    pub async fn read(&mut self, agent: &Agent, format: &LineFormat, output: &Output) -> Result<(), Report> {
        let mut request = request_to(Some(self.node), self.cursor.resume());
        request.set_timeout(OPEN_TIMEOUT);
        let mut chunks = answer(agent.containers().logs(request)).await?;
        let print = async |lines: Vec<v1::LogChunk>| {
            for line in lines {
                let Some(place) = output.place().await else { return };
                let target = if line.stream == 2 { Target::Stderr } else { Target::Stdout };
                place.send((target, format.line(&self.prefix, &line, &line.data).into()));
            }
        };
        let outcome = loop {
            match chunks.message().await {
                Ok(Some(chunk)) if !output.is_closed() => print(self.cursor.push(chunk)).await,
                ended => break ended.map(drop),
            }
        };
        print(self.cursor.flush()).await;
        Ok(outcome?)
    }
}
