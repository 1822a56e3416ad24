//! The flags of `create` and `update` that have one value: scheduling, restarts, and those of [`container`](super::container) and
//! [`rollout`](super::rollout).

use clap::Args;
use rcon_proto::v1::{self, ServiceMode};
use rcon_rules::service::words;
use rcon_types::ByteSize;

use super::{
    container::ContainerSettings,
    edit,
    rollout::{RollbackFlags, UpdateFlags},
    set, values,
};
use crate::{
    report::{Report, invalid},
    verb::container::resource_flags::nano_cpus,
};

/// All flags with one value.
#[derive(Debug, Args)]
pub struct Settings {
    #[command(flatten)]
    container: ContainerSettings,
    #[command(flatten)]
    scheduling: SchedulingFlags,
    #[command(flatten)]
    restart: RestartFlags,
    #[command(flatten)]
    update: UpdateFlags,
    #[command(flatten)]
    rollback: RollbackFlags,
}

impl Settings {
    /// Whether the order of updates, and that of rollbacks, was given.
    pub const fn named_orders(&self) -> [bool; 2] {
        [self.update.update_order.is_some(), self.rollback.rollback_order.is_some()]
    }

    /// Writes the values that were given into a specification.
    pub fn apply(&self, spec: &mut v1::ServiceSpec) -> Result<(), Report> {
        self.scheduling.apply(spec)?;
        self.update.apply(spec)?;
        self.rollback.apply(spec)?;
        let task = spec.task.get_or_insert_default();
        edit(&mut task.restart, |policy| self.restart.apply(policy));
        self.container.apply(task)
    }
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Scheduling")]
struct SchedulingFlags {
    /// Number of tasks; for a replicated job, number of completions (default 1)
    #[arg(long, value_name = "NUMBER")]
    replicas: Option<u64>,
    /// Maximum number of tasks per node; 0 for no limit
    #[arg(long, value_name = "NUMBER")]
    replicas_max_per_node: Option<u64>,
    /// Number of tasks of a replicated job that run at once (default: all)
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
    max_concurrent: Option<u64>,
    /// When a job runs: a cron expression in UTC, such as '30 2 * * *'
    #[arg(long, value_name = "CRON")]
    schedule: Option<String>,
    /// CPUs to reserve for each task, e.g. 0.5
    #[arg(long, value_name = "NUMBER", value_parser = nano_cpus)]
    reserve_cpu: Option<u64>,
    /// Memory to reserve for each task, e.g. 512m
    #[arg(long, value_name = "SIZE")]
    reserve_memory: Option<ByteSize>,
    /// Time without a heartbeat from a node before its tasks are rescheduled (default 15s)
    #[arg(long, value_name = "TIME", value_parser = values::duration)]
    reschedule_after: Option<u64>,
    /// Endpoint mode: vip, a virtual IP (default), or dnsrr, DNS round robin
    #[arg(long, value_name = "MODE", value_parser = values::endpoint_mode)]
    endpoint_mode: Option<v1::EndpointMode>,
}

impl SchedulingFlags {
    fn apply(&self, spec: &mut v1::ServiceSpec) -> Result<(), Report> {
        let mode = spec.mode();
        let replicated = "replicated and replicated-job";
        for (flag, is_misplaced, modes) in [
            ("--replicas", self.replicas.is_some() && mode.is_global(), replicated),
            ("--replicas-max-per-node", self.replicas_max_per_node.is_some() && mode.is_global(), replicated),
            ("--max-concurrent", self.max_concurrent.is_some() && mode != ServiceMode::ReplicatedJob, "replicated-job"),
            ("--schedule", self.schedule.is_some() && !mode.is_job(), "replicated-job and global-job"),
        ] {
            if is_misplaced {
                return Err(invalid(format!("{flag} cannot be used with --mode {}, only with {modes}", words::mode(mode))));
            }
        }
        spec.replicas = self.replicas.or(spec.replicas);
        spec.max_concurrent = self.max_concurrent.or(spec.max_concurrent);
        spec.reschedule_after_ms = self.reschedule_after.or(spec.reschedule_after_ms);
        set(&mut spec.schedule, &self.schedule);
        edit(&mut spec.endpoint, |endpoint| set(&mut endpoint.mode, &self.endpoint_mode.map(i32::from)));
        let task = spec.task.get_or_insert_default();
        edit(&mut task.placement, |placement| set(&mut placement.max_replicas_per_node, &self.replicas_max_per_node));
        edit(&mut task.reservations, |reservations| {
            set(&mut reservations.nano_cpus, &self.reserve_cpu);
            set(&mut reservations.memory_bytes, &self.reserve_memory.map(|size| size.0));
        });
        Ok(())
    }
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Restarts")]
struct RestartFlags {
    /// Restart condition: any (default), on-failure or none
    #[arg(long, value_name = "CONDITION", value_parser = values::restart_condition)]
    restart_condition: Option<v1::RestartCondition>,
    /// Delay between restarts (default 5s, doubling up to 1m while a slot keeps crashing)
    #[arg(long, value_name = "TIME", value_parser = values::duration)]
    restart_delay: Option<u64>,
    /// Maximum number of restarts of a slot; 0 for no limit
    #[arg(long, value_name = "NUMBER")]
    restart_max_attempts: Option<u64>,
    /// Window in which restart attempts are counted; 0 for no limit
    #[arg(long, value_name = "TIME", value_parser = values::duration)]
    restart_window: Option<u64>,
}

impl RestartFlags {
    fn apply(&self, policy: &mut v1::TaskRestartPolicy) {
        set(&mut policy.condition, &self.restart_condition.map(i32::from));
        policy.delay_ms = self.restart_delay.or(policy.delay_ms);
        set(&mut policy.max_attempts, &self.restart_max_attempts);
        set(&mut policy.window_ms, &self.restart_window);
    }
}
