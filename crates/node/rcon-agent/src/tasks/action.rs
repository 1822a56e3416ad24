//! What the step function decides.

use std::time::Duration;

use rcon_proto::v1::TaskStatus;

/// What a worker does next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Nothing, until the assignment or the container changes.
    Wait,
    /// The same, for at most this long.
    WaitFor(Duration),
    /// Fetch the image, create the container, and fetch its secrets and configs.
    Prepare,
    /// Start the container for the first time.
    Start,
    /// Start the container again, in place of a replacement by the managers.
    Restart,
    /// Read the sockets of this process, after a pause unless it is the first time.
    ReadSockets {
        /// The container's first process.
        pid: u32,
        /// Grows with the time that the task has taken so far.
        pause: Duration,
    },
    /// Run the `post_start` hooks unless that is in progress, and wait for a change.
    PostStart,
    /// Check the anonymous volumes unless that is in progress, and wait for a change.
    CheckVolumes,
    /// Run the `pre_stop` hooks, send the stop signal, and SIGKILL after the grace period.
    Stop,
    /// The same for a container that runs without a record.
    StopUnrecorded,
    /// Hand the certificate that a job has written to the managers.
    StoreCertificate,
    /// Unmount the secrets and configs of a task that has ended.
    WithdrawSecrets,
    /// Remove the container, and forget the task.
    Remove,
}

/// The result of [`step`].
#[derive(Debug, Clone, PartialEq)]
pub struct Step {
    /// What to report; none where the log has all that is known.
    pub status: Option<TaskStatus>,
    /// What to do.
    pub action: Action,
}
