//! `--update-*` and `--rollback-*`.

use clap::Args;
use rcon_proto::v1;

use super::{set, values};
use crate::report::{Report, invalid};

/// How an update replaces tasks.
#[derive(Debug, Args)]
#[command(next_help_heading = "Updates")]
pub struct UpdateFlags {
    /// Number of tasks updated at once; 0 for all (default 1)
    #[arg(long, value_name = "NUMBER")]
    update_parallelism: Option<u64>,
    /// Delay between task updates
    #[arg(long, value_name = "TIME", value_parser = values::duration)]
    update_delay: Option<u64>,
    /// Update order: stop-first or start-first (default: start-first for a stateless service that listens on TCP, else stop-first)
    #[arg(long, value_name = "ORDER", value_parser = values::order)]
    pub(super) update_order: Option<v1::UpdateOrder>,
    /// Time to monitor each new task for failure; the second batch waits for the first to survive it (default 5s)
    #[arg(long, value_name = "TIME", value_parser = values::duration)]
    update_monitor: Option<u64>,
    /// Time within which a new task must be running, or a job must end; 0 for no deadline (default 10m, for a job 1h)
    #[arg(long, value_name = "TIME", value_parser = values::duration)]
    update_deadline: Option<u64>,
    /// Ratio of failed tasks to tolerate during an update, 0 to 1
    #[arg(long, value_name = "RATIO", value_parser = values::ratio)]
    update_max_failure_ratio: Option<u32>,
    /// Action on update failure: pause (default), continue or rollback
    #[arg(long, value_name = "ACTION", value_parser = values::update_failure_action)]
    update_failure_action: Option<v1::FailureAction>,
}

impl UpdateFlags {
    /// Writes the values that were given into a specification.
    pub fn apply(&self, spec: &mut v1::ServiceSpec) -> Result<(), Report> {
        let changes = Changes {
            parallelism: self.update_parallelism,
            delay_ms: self.update_delay,
            order: self.update_order,
            monitor_ms: self.update_monitor,
            deadline_ms: self.update_deadline.filter(|_| !spec.runs_once()),
            max_failure_ppm: self.update_max_failure_ratio,
            failure_action: self.update_failure_action,
        };
        if spec.runs_once() {
            spec.job_deadline_ms = self.update_deadline.or(spec.job_deadline_ms);
        }
        changes.apply("--update-*", spec.mode(), &mut spec.update)
    }
}

/// How a rollback replaces tasks.
#[derive(Debug, Args)]
#[command(next_help_heading = "Rollbacks")]
pub struct RollbackFlags {
    /// Number of tasks rolled back at once; 0 for all (default 1)
    #[arg(long, value_name = "NUMBER")]
    rollback_parallelism: Option<u64>,
    /// Delay between task rollbacks
    #[arg(long, value_name = "TIME", value_parser = values::duration)]
    rollback_delay: Option<u64>,
    /// Rollback order: stop-first or start-first (default: start-first for a stateless service that listens on TCP, else stop-first)
    #[arg(long, value_name = "ORDER", value_parser = values::order)]
    pub(super) rollback_order: Option<v1::UpdateOrder>,
    /// Time to monitor each new task for failure; the second batch waits for the first to survive it (default 5s)
    #[arg(long, value_name = "TIME", value_parser = values::duration)]
    rollback_monitor: Option<u64>,
    /// Time within which a new task must be running; 0 for no deadline (default 10m)
    #[arg(long, value_name = "TIME", value_parser = values::duration)]
    rollback_deadline: Option<u64>,
    /// Ratio of failed tasks to tolerate during a rollback, 0 to 1
    #[arg(long, value_name = "RATIO", value_parser = values::ratio)]
    rollback_max_failure_ratio: Option<u32>,
    /// Action on rollback failure: pause (default) or continue
    #[arg(long, value_name = "ACTION", value_parser = values::rollback_failure_action)]
    rollback_failure_action: Option<v1::FailureAction>,
}

impl RollbackFlags {
    /// Writes the values that were given into a specification.
    pub fn apply(&self, spec: &mut v1::ServiceSpec) -> Result<(), Report> {
        let changes = Changes {
            parallelism: self.rollback_parallelism,
            delay_ms: self.rollback_delay,
            order: self.rollback_order,
            monitor_ms: self.rollback_monitor,
            deadline_ms: self.rollback_deadline,
            max_failure_ppm: self.rollback_max_failure_ratio,
            failure_action: self.rollback_failure_action,
        };
        changes.apply("--rollback-*", spec.mode(), &mut spec.rollback)
    }
}

#[derive(Default, PartialEq)]
struct Changes {
    parallelism: Option<u64>,
    delay_ms: Option<u64>,
    order: Option<v1::UpdateOrder>,
    monitor_ms: Option<u64>,
    deadline_ms: Option<u64>,
    max_failure_ppm: Option<u32>,
    failure_action: Option<v1::FailureAction>,
}

impl Changes {
    fn apply(&self, flags: &str, mode: v1::ServiceMode, config: &mut Option<v1::UpdateConfig>) -> Result<(), Report> {
        if *self == Self::default() {
            return Ok(());
        }
        if mode.is_job() {
            return Err(invalid(format!("the {flags} flags cannot be used with a job: a change of its tasks runs the whole job again")));
        }
        let config = config.get_or_insert_default();
        config.parallelism = self.parallelism.or(config.parallelism);
        config.monitor_ms = self.monitor_ms.or(config.monitor_ms);
        config.deadline_ms = self.deadline_ms.or(config.deadline_ms);
        set(&mut config.delay_ms, &self.delay_ms);
        set(&mut config.order, &self.order.map(i32::from));
        config.automatic_order &= self.order.is_none();
        set(&mut config.max_failure_ppm, &self.max_failure_ppm);
        set(&mut config.failure_action, &self.failure_action.map(i32::from));
        Ok(())
    }
}
