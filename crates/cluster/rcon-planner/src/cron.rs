//! Cron expressions as in crontab(5): five fields with lists, ranges, steps and names, or a shorthand such as `@daily`.
//!
//! They are in UTC unless `CRON_TZ=ZONE` precedes them. The zones are compiled in, so no manager depends on the files of its host.

use std::str::FromStr;

use croner::{Cron, parser::CronParser};
use jiff::{
    Timestamp, ZonedDateTime,
    tz::{TimeZone, TimeZoneDatabase},
};
use rcon_proto::services::TIME_ZONE_PREFIX;

const FIELDS: [Field; 5] = [
    Field { name: "minute", first: 0, last: 59 },
    Field { name: "hour", first: 0, last: 23 },
    Field { name: "day of the month", first: 1, last: 31 },
    Field { name: "month", first: 1, last: 12 },
    // Sunday is both 0 and 7.
    Field { name: "day of the week", first: 0, last: 7 },
];

/// The times at which a job runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Schedule(Cron, TimeZone);

/// What is wrong with a cron expression.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ScheduleError(String);

impl FromStr for Schedule {
    type Err = ScheduleError;

    fn from_str(text: &str) -> Result<Self, ScheduleError> {
        let (name, text) = text.strip_prefix(TIME_ZONE_PREFIX).and_then(|rest| rest.split_once(' ')).unwrap_or(("UTC", text));
        let unknown = |_| ScheduleError("its time zone is no IANA name, such as Europe/Paris".to_owned());
        let zone = TimeZoneDatabase::bundled().get(name).map_err(unknown)?;
        let cron = match text.split_ascii_whitespace().take(6).collect::<Vec<_>>()[..] {
            [shorthand] if shorthand.trim().starts_with('@') => shorthand.parse().ok(),
            [minutes, hours, days, months, weekdays] => {
                let lists = [minutes, hours, days, months, weekdays].into_iter().enumerate();
                let lists = lists.map(|(position, list)| field(position, list)).collect::<Result<Vec<_>, _>>()?;
                // As in Vixie cron, a day need only match one of the two day fields unless one of them starts with `*`, as `*/2` does.
                let needs_both = days.starts_with('*') || weekdays.starts_with('*');
                CronParser::builder().dom_and_dow(needs_both).build().parse(&lists.join(" ")).ok()
            }
            _ => None,
        };
        let schedule = Self(cron.ok_or_else(|| ScheduleError("it has neither five fields nor a known shorthand".to_owned()))?, zone);
        schedule.next_after(0).map(|_| schedule).ok_or_else(|| ScheduleError("no date matches it".to_owned()))
    }
}

impl Schedule {
    /// The first matching minute that begins after a time, both in milliseconds since 1970. `None` beyond the year 5000.
    #[must_use]
    pub fn next_after(&self, time_ms: u64) -> Option<u64> {
        let time = ZonedDateTime::new(Timestamp::from_millisecond(time_ms.try_into().ok()?).ok()?, self.1.clone());
        self.0.find_next_occurrence(&time, false).ok()?.timestamp().as_millisecond().try_into().ok()
    }
}

struct Field {
    name: &'static str,
    first: u8,
    last: u8,
}

/// The field at a position, in croner's syntax. It is parsed alone, because croner's errors name no field.
fn field(position: usize, list: &str) -> Result<String, ScheduleError> {
    let Field { name, first, last } = FIELDS[position];
    let is_valid = |list: &String| {
        let mut alone = ["*"; 5];
        alone[position] = list.as_str();
        !list.contains(char::is_whitespace) && alone.join(" ").parse::<Cron>().is_ok()
    };
    let items: Option<Vec<String>> = list.split(',').map(|text| item(text, last)).collect();
    let invalid = || ScheduleError(format!("the {name} is not a list of values, ranges and steps from {first} to {last}"));
    items.map(|items| items.join(",")).filter(is_valid).ok_or_else(invalid)
}

/// Rewrites what croner would read differently: a number with `+`, `0-sun`, which is only Sunday, and `A/STEP`, which continues to `last`.
/// `None` for a step beyond the field, such as 90 minutes, which croner would run every hour.
fn item(text: &str, last: u8) -> Option<String> {
    let text: String = text.split_inclusive(['-', '/']).map(|part| part.trim_start_matches('+')).collect();
    let text = text.to_ascii_lowercase().replace("-sun", "-0");
    let Some((range, step)) = text.split_once('/') else { return Some(text) };
    let step = step.parse::<u8>().ok().filter(|step| *step <= last + 1)?;
    Some(if range == "*" || range.contains('-') { format!("{range}/{step}") } else { format!("{range}-{last}/{step}") })
}
