//! The streams of `attach` and `exec`: the client's messages on one side, the engine's bounded queues on the other.

use std::time::Duration;

use rcon_engine::{Engine, InputFrame, IoSession, OutputFrame, WindowSize};
use rcon_proto::v1::{self, stream_down::Down, stream_up::Up};
use rcon_types::{ContainerId, Failure, FailureKind};
use tokio::sync::mpsc;
use tokio_stream::{StreamExt, wrappers::ReceiverStream};

use super::{Messages, starter::Starter};

/// Pieces of output that may wait for a slow client before the process waits too.
const PIECES: usize = 16;

/// How long a process' shim may take to hear that its client is gone.
const HANG_UP: Duration = Duration::from_secs(5);

fn down(down: Down) -> Result<v1::StreamDown, Failure> {
    Ok(v1::StreamDown { down: Some(down) })
}

/// How a client and a process came apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Parting {
    /// The process has ended, with that code.
    Exited(i32),
    /// The client has left, or is gone.
    Left,
}

/// Whose streams they are.
pub enum Process {
    /// The container's own.
    First(Engine, Starter, ContainerId),
    /// Those of a command in it.
    Exec,
}

/// Joins a client and a process until the process ends or the client goes; then `told` hears of it.
pub fn join(
    session: IoSession,
    process: Process,
    client: Messages<v1::StreamUp>,
    told: impl FnOnce(Parting) + Send + 'static,
) -> Messages<v1::StreamDown> {
    let (sender, receiver) = mpsc::channel(PIECES);
    let IoSession { input, mut output, .. } = session;
    let container = match &process {
        Process::First(_, starter, id) => Some((starter.clone(), *id)),
        Process::Exec => None,
    };
    let upward = rcon_spawn::task(feed(client, process, input.clone()));
    rcon_spawn::task(async move {
        let last = tokio::select! {
            last = drain(&mut output, &sender) => last,
            () = sender.closed() => None,
        };
        if let (Some(Ok(Down::ExitCode(_))), Some((starter, id))) = (&last, container) {
            // The client may remove the network or reuse a port as soon as its stream ends.
            starter.clear_for_a_client(id).await;
        }
        // First, so that whoever has the exit code finds it among the events.
        told(match last {
            Some(Ok(Down::ExitCode(code))) => Parting::Exited(code),
            _ => Parting::Left,
        });
        let heard = match last {
            Some(last) => sender.send(last.and_then(down)).await.is_ok(),
            None => false,
        };
        upward.abort();
        if !heard {
            // The session ends with the shim's answer; one that is slower than this hears it from the closed connection.
            let _ = tokio::time::timeout(HANG_UP, async {
                let _ = input.send(InputFrame::HangUp).await;
                while output.recv().await.is_some() {}
            })
            .await;
        }
    });
    Box::pin(ReceiverStream::new(receiver))
}

/// Copies what the client sends to the process. A client that ends its half has closed standard input; one that breaks off has not.
async fn feed(mut client: Messages<v1::StreamUp>, process: Process, input: mpsc::Sender<InputFrame>) {
    loop {
        let message = match client.try_next().await {
            Ok(Some(message)) => message,
            Ok(None) => break,
            Err(_) => return,
        };
        let frame = match message.up {
            Some(Up::Stdin(data)) => InputFrame::Stdin(data),
            Some(Up::StdinClosed(true)) => InputFrame::StdinClosed,
            Some(Up::Resize(size)) => InputFrame::Resize(window(size)),
            Some(Up::Detach(true)) => InputFrame::Detach,
            Some(Up::Signal(name)) => match rcon_engine::parse_signal(&name) {
                Ok(number) => {
                    if let Process::First(engine, _, id) = &process {
                        engine.heed_signal(*id, number).await;
                    }
                    InputFrame::Signal(number)
                }
                Err(_) => continue,
            },
            _ => continue,
        };
        if input.send(frame).await.is_err() {
            return;
        }
    }
    // The process may have ended already.
    let _ = input.send(InputFrame::StdinClosed).await;
}

/// Copies what the process writes to the client. What is to be said last; nothing where the client is gone.
async fn drain(
    output: &mut mpsc::Receiver<OutputFrame>,
    client: &mpsc::Sender<Result<v1::StreamDown, Failure>>,
) -> Option<Result<Down, Failure>> {
    client.send(down(Down::Ready(true))).await.ok()?;
    while let Some(frame) = output.recv().await {
        let message = match frame {
            OutputFrame::Stdout(data) => Down::Stdout(data),
            OutputFrame::Stderr(data) => Down::Stderr(data),
            OutputFrame::Exit(code) => return Some(Ok(Down::ExitCode(code))),
            OutputFrame::Detached => return Some(Ok(Down::Detached(true))),
        };
        client.send(down(message)).await.ok()?;
    }
    let lost = Failure::new(FailureKind::Internal, "the container's shim exited without an exit code");
    Some(Err(lost))
}

/// The size of a terminal, kept within what terminals have.
pub fn window(size: v1::WindowSize) -> WindowSize {
    let clamp = |n: u32| u16::try_from(n).unwrap_or(u16::MAX);
    WindowSize { rows: clamp(size.rows), columns: clamp(size.columns) }
}
