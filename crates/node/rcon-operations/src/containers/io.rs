//! The output of containers, and interactive sessions with their processes.

use rcon_engine::{AttachRequest, ExecRequest, LogQuery, StreamKind};
use rcon_proto::v1;
use rcon_types::Failure;
use tokio_stream::{StreamExt, wrappers::ReceiverStream};

use super::Containers;
use crate::{
    Messages, life,
    streams::{self, Parting, Process},
};

impl Containers {
    /// The container's log; with `follow`, until it exits. If it has exited, its networks are released before the stream ends.
    pub async fn logs(&self, asked: v1::LogsRequest) -> Result<Messages<v1::LogChunk>, Failure> {
        let record = self.engine.inspect(self.target(&asked.container)?)?;
        let id = record.id;
        let details = if asked.details { life::log_details(&record) } else { String::new() };
        let query = LogQuery { follow: asked.follow, tail: asked.tail, since_ms: asked.since_ms, until_ms: asked.until_ms };
        let log = self.engine.logs(id, query).await?;
        let chunks = ReceiverStream::new(log.entries).map(move |entry| {
            let entry = entry?;
            let stream = if entry.stream == StreamKind::Stderr { 2 } else { 1 };
            Ok(v1::LogChunk { stream, data: entry.data, time_ns: entry.time_ns, details: details.clone() })
        });
        let (engine, starter) = (self.engine.clone(), self.starter.clone());
        let released = async move {
            if engine.inspect(id).ok().is_none_or(|record| record.exit.is_some()) {
                starter.clear_for_a_client(id).await;
            }
        };
        Ok(Box::pin(chunks.chain(futures::stream::once(released).filter_map(|()| None))))
    }

    /// Attaches to the container's main process. The end of `client` closes standard input; a failure in it does not.
    pub async fn attach(&self, head: v1::AttachHead, client: Messages<v1::StreamUp>) -> Result<Messages<v1::StreamDown>, Failure> {
        let id = self.target(&head.container)?;
        let asked = AttachRequest { stdin: head.stdin, size: head.size.map(streams::window), patient: head.patient };
        let session = self.engine.attach(id, asked).await?;
        let (events, record) = (self.events.clone(), self.engine.inspect(id)?);
        events.tell_of(&record, "attach", None);
        let told = move |parting| {
            if parting == Parting::Left {
                events.tell_of(&record, "detach", None);
            }
        };
        Ok(streams::join(session, Process::First(self.engine.clone(), self.starter.clone(), id), client, told))
    }

    /// Runs a command in a running container, with streams as for [`Containers::attach`].
    pub async fn exec(&self, head: v1::ExecHead, client: Messages<v1::StreamUp>) -> Result<Messages<v1::StreamDown>, Failure> {
        let id = self.target(&head.container)?;
        let asked = exec_request(head);
        let command = asked.command.join(" ");
        let session = self.engine.exec(id, asked).await?;
        let (events, record) = (self.events.clone(), self.engine.inspect(id)?);
        for action in ["exec_create", "exec_start"] {
            events.tell_of(&record, format!("{action}: {command}"), None);
        }
        let told = move |parting| match parting {
            Parting::Exited(code) => events.tell_of(&record, "exec_die", Some(("exitCode", code.to_string()))),
            Parting::Left => events.tell_of(&record, "exec_detach", None),
        };
        Ok(streams::join(session, Process::Exec, client, told))
    }
}

pub(super) fn exec_request(head: v1::ExecHead) -> ExecRequest {
    ExecRequest {
        command: head.command,
        env: head.env,
        user: head.user,
        workdir: head.workdir,
        tty: head.tty,
        privileged: head.privileged,
        stdin: head.stdin,
        size: head.size.map(streams::window),
        key: None,
    }
}
