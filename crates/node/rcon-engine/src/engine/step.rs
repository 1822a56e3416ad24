//! Running a `RUN` step of a build: its output, its cancellation and its cgroup.

use std::{
    io,
    path::Path,
    sync::atomic::{AtomicU64, Ordering},
};

use bytes::Bytes;
use tokio::{io::AsyncReadExt, net::unix::pipe, sync::mpsc};
use tokio_util::sync::CancellationToken;

use crate::{
    cgroup,
    engine::{Engine, Inner, blocking},
    error::EngineError,
    host::CGROUP_ROOT,
    layer_mounts::with_layer_mounts,
    limits::STEP_OUTPUT_BYTES,
    step::{Pipes, StepRequest, StepRuntime},
};

impl Engine {
    /// Runs a step, and returns its exit code once its processes and mounts are gone. Both of its streams go to `output`, in the order
    /// of writing; a full channel makes the step wait.
    ///
    /// The step is killed by `cancel`, by closing `output` and by dropping the future. In the first two cases the result is `None`.
    ///
    /// # Errors
    /// When the step cannot be started, or the engine is closed meanwhile.
    pub async fn run_step(
        &self,
        request: StepRequest,
        output: &mpsc::Sender<Bytes>,
        cancel: &CancellationToken,
    ) -> Result<Option<i32>, EngineError> {
        let failed = || EngineError::step("create a pipe");
        let (keep_alive, held) = io::pipe().map_err(failed())?;
        let (reader, writer) = io::pipe().map_err(failed())?;
        let mut reader = pipe::Receiver::from_owned_fd(reader.into()).map_err(failed())?;
        let (inner, parent) = (self.inner.clone(), self.build_cgroup(&request.build));
        let running = blocking(move || inner.run_step(&request, &parent, Pipes { keep_alive, output: writer }));
        let watching = async {
            // The shim holds the output open, so its end means that the step has ended.
            let is_complete = tokio::select! {
                biased;
                () = cancel.cancelled() => Ok(false),
                () = output.closed() => Ok(false),
                () = self.inner.stopping.cancelled() => Err(EngineError::ShuttingDown),
                forwarded = forward(&mut reader, output) => forwarded.map_err(EngineError::step("read its output")),
            };
            drop(held);
            is_complete
        };
        let (code, is_complete) = tokio::join!(self.inner.tasks.track_future(running), watching);
        if is_complete? { code.map(Some) } else { Ok(None) }
    }
}

impl Inner {
    fn run_step(&self, request: &StepRequest, cgroup_parent: &Path, pipes: Pipes) -> Result<i32, EngineError> {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        let id = format!("step-{}", NEXT.fetch_add(1, Ordering::Relaxed));
        let cgroup = cgroup_parent.join(&id);
        let runtime = StepRuntime { host: &self.host, shim: &self.shim, runtime: self.options.runtime.clone(), id, cgroup };
        let outcome = with_layer_mounts(&request.scratch, |namespace| runtime.run(request, namespace, pipes));
        // What is left goes with the cgroup of the build.
        let _ = cgroup::remove(&cgroup::directories(Path::new(CGROUP_ROOT), self.host.cgroup, &runtime.cgroup));
        outcome?
    }
}

/// Whether all output was delivered.
async fn forward(reader: &mut pipe::Receiver, output: &mpsc::Sender<Bytes>) -> io::Result<bool> {
    let mut buffer = vec![0; STEP_OUTPUT_BYTES];
    loop {
        let read = reader.read(&mut buffer).await?;
        if read == 0 || output.send(Bytes::copy_from_slice(&buffer[..read])).await.is_err() {
            return Ok(read == 0);
        }
    }
}
