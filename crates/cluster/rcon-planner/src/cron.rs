//! Cron expressions as in crontab(5), in UTC: five fields with lists, ranges, steps and names, or a shorthand such as `@daily`.

use std::{error::Error, fmt, str::FromStr};

use time::{Date, OffsetDateTime};

const MINUTE_MS: u64 = 60_000;
const DAY_MINUTES: u64 = 24 * 60;
/// The longest gap between two matching days: 29 February, around a century that is no leap year.
const LONGEST_GAP_DAYS: u64 = 8 * 366;

const SHORTHANDS: [(&str, &str); 7] = [
    ("@yearly", "0 0 1 1 *"),
    ("@annually", "0 0 1 1 *"),
    ("@monthly", "0 0 1 * *"),
    ("@weekly", "0 0 * * 0"),
    ("@daily", "0 0 * * *"),
    ("@midnight", "0 0 * * *"),
    ("@hourly", "0 * * * *"),
];

const MINUTE: Field = Field { name: "minute", first: 0, last: 59, names: &[] };
const HOUR: Field = Field { name: "hour", first: 0, last: 23, names: &[] };
const DAY: Field = Field { name: "day of the month", first: 1, last: 31, names: &[] };
const MONTH: Field = Field {
    name: "month",
    first: 1,
    last: 12,
    names: &["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"],
};
/// Sunday is both 0 and 7.
const WEEKDAY: Field = Field { name: "day of the week", first: 0, last: 7, names: &["sun", "mon", "tue", "wed", "thu", "fri", "sat"] };

/// The times at which a job runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Schedule {
    // Each field is a set: bit N stands for the value N.
    minutes: u64,
    hours: u64,
    days: u64,
    months: u64,
    weekdays: u64,
    /// Where both day fields are restricted, a day need only match one of them.
    either_day: bool,
}

/// What is wrong with a cron expression.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScheduleError(String);

impl fmt::Display for ScheduleError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Error for ScheduleError {}

impl FromStr for Schedule {
    type Err = ScheduleError;

    fn from_str(text: &str) -> Result<Self, ScheduleError> {
        let text = SHORTHANDS.iter().find(|(name, _)| name.eq_ignore_ascii_case(text.trim())).map_or(text, |(_, fields)| fields);
        let [minutes, hours, days, months, weekdays] = text.split_ascii_whitespace().take(6).collect::<Vec<_>>()[..] else {
            return Err(ScheduleError("it has neither five fields nor a known shorthand".to_owned()));
        };
        let schedule = Self {
            minutes: MINUTE.parse(minutes)?,
            hours: HOUR.parse(hours)?,
            days: DAY.parse(days)?,
            months: MONTH.parse(months)?,
            weekdays: WEEKDAY.parse(weekdays).map(|set| set | (set >> 7))?,
            either_day: !days.starts_with('*') && !weekdays.starts_with('*'),
        };
        schedule.next_after(0).map(|_| schedule).ok_or_else(|| ScheduleError("no date matches it".to_owned()))
    }
}

impl Schedule {
    /// The first matching minute that begins after a time, both in milliseconds since 1970. `None` beyond the year 9999.
    #[must_use]
    pub fn next_after(&self, time_ms: u64) -> Option<u64> {
        let first_minute = time_ms / MINUTE_MS + 1;
        let first_day = first_minute / DAY_MINUTES;
        // A date that must also fall on a given weekday can take five times as long to recur.
        for day in first_day..=first_day + 5 * LONGEST_GAP_DAYS {
            let date = OffsetDateTime::from_unix_timestamp(i64::try_from(day * DAY_MINUTES * 60).ok()?).ok()?.date();
            if !self.matches(date) {
                continue;
            }
            let mut minutes = first_minute.max(day * DAY_MINUTES)..(day + 1) * DAY_MINUTES;
            if let Some(minute) = minutes.find(|minute| has(self.hours, minute / 60 % 24) && has(self.minutes, minute % 60)) {
                return Some(minute * MINUTE_MS);
            }
        }
        None
    }

    fn matches(&self, date: Date) -> bool {
        let day = has(self.days, date.day().into());
        let weekday = has(self.weekdays, date.weekday().number_days_from_sunday().into());
        has(self.months, u8::from(date.month()).into()) && if self.either_day { day || weekday } else { day && weekday }
    }
}

const fn has(set: u64, value: u64) -> bool {
    set & (1 << value) != 0
}

struct Field {
    name: &'static str,
    first: usize,
    last: usize,
    /// Names of the values from `first` on.
    names: &'static [&'static str],
}

impl Field {
    fn parse(&self, list: &str) -> Result<u64, ScheduleError> {
        let Self { name, first, last, .. } = self;
        let invalid = || ScheduleError(format!("the {name} is not a list of values, ranges and steps from {first} to {last}"));
        list.split(',').try_fold(0, |set, item| self.item(item).map(|values| set | values).ok_or_else(invalid))
    }

    /// `*`, `A` or `A-B`, optionally followed by `/STEP`. `A/STEP` continues to the last value.
    fn item(&self, item: &str) -> Option<u64> {
        let (range, step) = match item.split_once('/') {
            Some((range, step)) => (range, Some(step.parse().ok().filter(|step| (1..=self.last + 1).contains(step))?)),
            None => (item, None),
        };
        let (from, to) = match range.split_once('-') {
            _ if range == "*" => (self.first, self.last),
            Some((from, to)) => (self.value(from)?, self.value(to)?),
            None if step.is_some() => (self.value(range)?, self.last),
            None => (self.value(range)?, self.value(range)?),
        };
        (from <= to).then(|| (from..=to).step_by(step.unwrap_or(1)).fold(0, |set, value| set | (1 << value)))
    }

    fn value(&self, text: &str) -> Option<usize> {
        let named = self.names.iter().position(|name| name.eq_ignore_ascii_case(text)).map(|position| position + self.first);
        named.or_else(|| text.parse().ok()).filter(|value| (self.first..=self.last).contains(value))
    }
}
