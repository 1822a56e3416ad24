//! Probing a container's health for as long as it runs.

use std::sync::Arc;

use tokio::time::{sleep, timeout};

use crate::{
    engine::{Inner, container::Container, now_ms, stop::SIGKILL},
    event::EventKind,
    health::{Health, HealthCheck, HealthStatus, Probe},
    limits::{HEALTH_KILL, HEALTH_OUTPUT_BYTES},
    record::{ContainerRecord, ContainerState},
    request::ExecRequest,
    stream::{InputFrame, IoSession, OutputFrame},
};

/// What Docker has where a probe took too long.
const LATE: i32 = -1;

impl Inner {
    /// Watches over a run's health, where the container has a check.
    pub(super) fn watch_health(self: &Arc<Self>, container: &Arc<Container>) {
        let record = container.record();
        let Some(check) = record.health_check.clone() else { return };
        let (inner, container) = (self.clone(), container.clone());
        self.tasks.spawn(rcon_spawn::boxed(async move {
            tokio::select! {
                () = inner.probe_until_the_end(&container, &check, record.run) => {}
                () = container.stopped(record.run) => {}
                // The next daemon goes on with it.
                () = inner.stopping.cancelled() => {}
            }
        }));
    }

    async fn probe_until_the_end(&self, container: &Container, check: &HealthCheck, run: u32) {
        loop {
            let record = container.record();
            if record.run != run {
                return;
            }
            let started_ms = record.started_ms.unwrap_or_default();
            sleep(record.health.pause(check, started_ms, now_ms())).await;
            let record = container.record();
            if record.paused || record.state != ContainerState::Running || record.run != run {
                continue;
            }
            let probe = tokio::select! {
                biased;
                // The pause freezes the probe too, which says nothing of the container's health.
                () = container.paused() => continue,
                probe = self.probe(container, check) => probe,
            };
            self.judge(container, check, run, probe).await;
        }
    }

    async fn probe(&self, container: &Container, check: &HealthCheck) -> Probe {
        let started_ms = now_ms();
        let request = ExecRequest { command: check.command.clone(), ..ExecRequest::default() };
        let mut output = Vec::new();
        let running = async {
            match self.exec(container.id, request).await {
                Ok(mut session) => {
                    let ended = timeout(check.timeout, end_of(&mut session, &mut output)).await;
                    if ended.is_err() {
                        // Nobody waits for it any more; it must not pile up.
                        let _ = session.input.send(InputFrame::Signal(SIGKILL)).await;
                        let _ = timeout(HEALTH_KILL, end_of(&mut session, &mut Vec::new())).await;
                    }
                    ended.ok()
                }
                Err(error) => {
                    output = error.to_string().into_bytes();
                    Some(error.exit_code().map_or(LATE, i32::from))
                }
            }
        };
        let exit_code = running.await;
        if exit_code.is_none() {
            let separator = if output.is_empty() { "" } else { ": " };
            let notice = format!("the health check timed out after {} ms{separator}", check.timeout.as_millis());
            output = [notice.as_bytes(), output.as_slice()].concat();
        }
        let output = String::from_utf8_lossy(&output).into_owned();
        Probe { started_ms, finished_ms: now_ms(), exit_code: exit_code.unwrap_or(LATE), output }
    }

    async fn judge(&self, container: &Container, check: &HealthCheck, run: u32, probe: Probe) {
        let mut before = HealthStatus::Starting;
        let changed = container.change(|record| {
            // The verdict on a task stands once it is being stopped: it decides how the task has ended.
            let is_stopping_task = record.kill_at_ms.is_some() && record.id.task().is_some();
            if record.run != run || !record.is_alive() || is_stopping_task {
                return Err(record.refusal("probe"));
            }
            before = record.health.status;
            let health: Health = record.health.after(check, record.started_ms.unwrap_or_default(), probe);
            Ok(ContainerRecord { health, ..record.clone() })
        });
        let Ok(record) = changed else { return };
        if record.health.status != before {
            self.tell(container, EventKind::Health(record.health.status));
            if let Err(error) = self.note(container).await {
                tracing::warn!(container = %record.name, %error, "could not record the health of a container");
            }
        }
    }
}

/// The exit status, with the beginning of the output.
async fn end_of(session: &mut IoSession, output: &mut Vec<u8>) -> i32 {
    while let Some(frame) = session.output.recv().await {
        match frame {
            OutputFrame::Stdout(data) | OutputFrame::Stderr(data) => {
                let room = HEALTH_OUTPUT_BYTES - output.len();
                output.extend_from_slice(&data[..data.len().min(room)]);
            }
            OutputFrame::Exit(code) => return code,
            OutputFrame::Detached => break,
        }
    }
    LATE
}
