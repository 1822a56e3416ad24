//! Exec instances: commands that are created, started and inspected by id. The daemon follows each to its exit, whatever its client does.

use std::time::Instant;

use nix::sys::signal::Signal;
use rcon_compat::container::api::{ExecInstance, ExecState};
use rcon_engine::{InputFrame, IoSession, OutputFrame};
use rcon_proto::v1::{self, stream_down::Down, stream_up::Up};
use rcon_types::{ContainerId, Failure, FailureKind, MutexExt};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::{StreamExt, wrappers::ReceiverStream};

use super::{Containers, io::exec_request};
use crate::{Messages, streams};

/// Chunks of output that may wait for a slow client.
const OUTPUT_CHUNKS: usize = 16;
/// The exit code of a command that does not exist.
const NOT_FOUND: u8 = 127;
/// The exit code of a command that could not be started for any other reason; clients of Docker expect it.
const NOT_STARTED: i32 = 126;
/// The exit code of a command whose shim died.
const LOST: i32 = 255;

type Output = mpsc::Sender<Result<v1::StreamDown, Failure>>;

impl Containers {
    /// Registers a command for a container, and returns its id.
    pub fn create_exec(&self, mut instance: ExecInstance) -> Result<String, Failure> {
        let mut random = [0; 32];
        getrandom::fill(&mut random).map_err(|error| Failure::new(FailureKind::Internal, format!("could not make an id: {error}")))?;
        // Docker's exec ids have the form of container ids.
        instance.id = ContainerId::from_bytes(random).to_string();
        instance.head.container = self.target(&instance.head.container)?.to_string();
        self.execs.locked().insert(instance.clone(), Instant::now())?;
        self.record_exec_event(&instance, &format!("exec_create: {}", instance.command_line()));
        Ok(instance.id)
    }

    /// An instance as it is now. It goes with its container.
    pub fn inspect_exec(&self, id: &str) -> Result<ExecInstance, Failure> {
        let instance = self.execs.locked().get(id)?.instance.clone();
        let gone = |_| Failure::new(FailureKind::NotFound, format!("No such exec instance: {id}"));
        self.target(&instance.head.container).map(|_| instance).map_err(gone)
    }

    /// The ids of a container's instances that have not exited.
    pub fn exec_ids(&self, container_id: &str) -> Vec<String> {
        let table = self.execs.locked();
        table
            .of(container_id)
            .filter(|instance| !matches!(instance.state, ExecState::Exited(_)))
            .map(|instance| instance.id.clone())
            .collect()
    }

    /// Sets the size of an instance's terminal, or the size that it starts with.
    pub async fn resize_exec(&self, id: &str, size: v1::WindowSize) -> Result<(), Failure> {
        let input = {
            let mut table = self.execs.locked();
            let entry = table.get(id)?;
            entry.instance.head.size = Some(size);
            entry.input.clone()
        };
        if let Some(input) = input {
            // The process may have exited.
            let _ = input.send(InputFrame::Resize(streams::window(size))).await;
        }
        Ok(())
    }

    /// Starts an instance. Its exit code is recorded before the stream ends. The process outlives a client that detaches or drops the
    /// stream; only an interactive terminal gets SIGHUP in the latter case.
    pub async fn start_exec(&self, id: &str, client: Messages<v1::StreamUp>) -> Result<Messages<v1::StreamDown>, Failure> {
        let container = self.target(&self.inspect_exec(id)?.head.container)?;
        let instance = self.execs.locked().claim(id)?;
        self.record_exec_event(&instance, &format!("exec_start: {}", instance.command_line()));
        let session = match self.engine.exec(container, exec_request(instance.head.clone())).await {
            Ok(session) => session,
            Err(error) => {
                let failure = Failure::from(error);
                self.finish_exec(&instance, if failure.exit_code == Some(NOT_FOUND) { i32::from(NOT_FOUND) } else { NOT_STARTED });
                return Err(failure);
            }
        };
        if let Ok(entry) = self.execs.locked().get(id) {
            (entry.instance.pid, entry.input) = (session.pid.unwrap_or(0), Some(session.input.clone()));
            // A resize during the start had no process yet. The new queue has room, and the lock keeps later sizes behind this one.
            if let Some(size) = entry.instance.head.size.filter(|size| Some(*size) != instance.head.size) {
                let _ = session.input.try_send(InputFrame::Resize(streams::window(size)));
            }
        }
        let (output, receiver) = mpsc::channel(OUTPUT_CHUNKS);
        rcon_spawn::task(self.clone().follow_exec(instance, session, client, output));
        Ok(Box::pin(ReceiverStream::new(receiver)))
    }

    async fn follow_exec(self, instance: ExecInstance, session: IoSession, client: Messages<v1::StreamUp>, to_client: Output) {
        let IoSession { input, mut output, .. } = session;
        let (detach, detached) = oneshot::channel();
        let feeding = async {
            if feed(client, &input).await {
                self.record_exec_event(&instance, "exec_detach");
                let _ = detach.send(());
            } else {
                to_client.closed().await;
                let is_interactive = instance.head.tty && instance.head.stdin;
                let _ = input.send(if is_interactive { InputFrame::Signal(Signal::SIGHUP as i32) } else { InputFrame::StdinClosed }).await;
            }
            std::future::pending::<i32>().await
        };
        let code = tokio::select! {
            code = forward(&mut output, &to_client, detached) => code,
            never = feeding => never,
        };
        self.finish_exec(&instance, code);
        let _ = to_client.send(Ok(v1::StreamDown { down: Some(Down::ExitCode(code)) })).await;
    }

    fn finish_exec(&self, instance: &ExecInstance, code: i32) {
        if let Ok(entry) = self.execs.locked().get(&instance.id) {
            (entry.instance.state, entry.input, entry.since) = (ExecState::Exited(code), None, Instant::now());
        }
        self.record_event(
            &instance.head.container,
            "exec_die",
            &[("execID", instance.id.as_str()), ("exitCode", code.to_string().as_str())],
        );
    }

    fn record_exec_event(&self, instance: &ExecInstance, action: &str) {
        self.record_event(&instance.head.container, action, &[("execID", instance.id.as_str())]);
    }
}

/// Copies a client's input until it ends; true if the client detached. The shim is not told of that, as it would end the session.
async fn feed(mut client: Messages<v1::StreamUp>, input: &mpsc::Sender<InputFrame>) -> bool {
    while let Some(Ok(message)) = client.next().await {
        let frame = match message.up {
            Some(Up::Stdin(data)) => InputFrame::Stdin(data),
            Some(Up::StdinClosed(true)) => InputFrame::StdinClosed,
            Some(Up::Detach(true)) => return true,
            _ => continue,
        };
        if input.send(frame).await.is_err() {
            break;
        }
    }
    false
}

/// Copies output until the process exits, and returns its exit code. Output is discarded once the client has dropped its stream.
async fn forward(output: &mut mpsc::Receiver<OutputFrame>, client: &Output, mut detached: oneshot::Receiver<()>) -> i32 {
    loop {
        let down = tokio::select! {
            frame = output.recv() => match frame {
                Some(OutputFrame::Stdout(data)) => Down::Stdout(data),
                Some(OutputFrame::Stderr(data)) => Down::Stderr(data),
                Some(OutputFrame::Exit(code)) => return code,
                Some(OutputFrame::Detached) | None => return LOST,
            },
            Ok(()) = &mut detached, if !detached.is_terminated() => Down::Detached(true),
        };
        let _ = client.send(Ok(v1::StreamDown { down: Some(down) })).await;
    }
}
