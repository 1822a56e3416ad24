//! Refuses a specification whose placement, restart window or schedule the planner cannot follow.

use rcon_proto::v1;
use rcon_types::{Failure, FailureKind};

use crate::{
    constraint::{Constraint, Label},
    cron::Schedule,
    platform,
};

/// The most constraints, and the most platforms. Each is checked against every node.
const MAX_ENTRIES: usize = 128;
/// The most spread preferences.
const MAX_SPREAD_LEVELS: usize = 16;
/// The longest constraint, preference, platform or schedule, in bytes.
const MAX_TEXT: usize = 1_024;
/// The most attempts within a restart window. A task stores the time of each.
const MAX_WINDOW_ATTEMPTS: u64 = 1_000;

const CONSTRAINT_FORM: &str = "write KEY==VALUE or KEY!=VALUE, where KEY is node.id, node.hostname, node.ip, node.role, \
                               node.platform.os, node.platform.arch, node.labels.NAME or engine.labels.NAME";
const SPREAD_FORM: &str = "write spread=node.labels.NAME or spread=engine.labels.NAME";
const PLATFORM_FORM: &str = "use --no-resolve-image to run the image on any node";
const SCHEDULE_FORM: &str = "write MINUTE HOUR DAY MONTH WEEKDAY in UTC, such as \"30 2 * * mon-fri\", or @hourly, @daily, @weekly, \
                             @monthly or @yearly";

/// Checks constraints, spread preferences, platforms, the restart window and the schedule.
///
/// # Errors
/// The failure names the flag, says what is wrong and shows the expected form.
pub fn validate(spec: &v1::ServiceSpec) -> Result<(), Failure> {
    crate::dependencies::validate(spec)?;
    crate::backups::validate(spec)?;
    if let Some(placement) = spec.task.as_ref().and_then(|task| task.placement.as_ref()) {
        check_list("--constraint", &placement.constraints, MAX_ENTRIES, CONSTRAINT_FORM, |text| Constraint::parse(text).map(drop))?;
        check_list("--placement-pref", &placement.spread, MAX_SPREAD_LEVELS, SPREAD_FORM, |text| {
            Label::parse(text).map(drop).ok_or("it names no label")
        })?;
        check_list("image platform", &placement.platforms, MAX_ENTRIES, PLATFORM_FORM, |text| {
            platform::parse(text).map(drop).ok_or("it is not OS/ARCHITECTURE[/VARIANT]")
        })?;
    }
    let restart = spec.task.as_ref().and_then(|task| task.restart.as_ref());
    if restart.is_some_and(|restart| restart.window_ms > 0 && restart.max_attempts > MAX_WINDOW_ATTEMPTS) {
        let message = format!("--restart-max-attempts is at most {MAX_WINDOW_ATTEMPTS} with --restart-window");
        return Err(invalid(message).field("--restart-max-attempts").hint("use a shorter window, or 0 for unlimited attempts"));
    }
    if spec.schedule.is_empty() {
        return Ok(());
    }
    if !spec.mode().is_job() {
        return Err(invalid("--schedule applies only to jobs".to_owned())
            .field("--schedule")
            .hint("add --mode replicated-job or --mode global-job"));
    }
    check_list("--schedule", std::slice::from_ref(&spec.schedule), 1, SCHEDULE_FORM, |text| text.parse::<Schedule>().map(drop))
}

fn check_list<E: std::fmt::Display>(
    flag: &str,
    list: &[String],
    limit: usize,
    hint: &str,
    check: impl Fn(&str) -> Result<(), E>,
) -> Result<(), Failure> {
    let invalid = |message| invalid(message).field(flag);
    if list.len() > limit {
        return Err(invalid(format!("a service has at most {limit} values of {flag}")).hint("remove some"));
    }
    for text in list {
        if text.len() > MAX_TEXT {
            return Err(invalid(format!("a value of {flag} has at most {MAX_TEXT} bytes")).hint(hint));
        }
        check(text).map_err(|why| invalid(format!("invalid {flag} `{}`: {why}", text.escape_debug())).hint(hint))?;
    }
    Ok(())
}

fn invalid(message: String) -> Failure {
    Failure::new(FailureKind::InvalidArgument, message)
}
