//! Cron expressions, and what `validate` refuses.

use rcon_planner::{Schedule, validate};
use time::{OffsetDateTime, macros::datetime};

use crate::harness::specs::*;

fn milliseconds(time: OffsetDateTime) -> u64 {
    u64::try_from(time.unix_timestamp()).unwrap() * 1_000
}

#[test]
fn a_schedule_finds_its_next_time() {
    let monday = milliseconds(datetime!(2024-01-01 10:30 UTC));
    for (text, expected) in [
        ("* * * * *", datetime!(2024-01-01 10:31 UTC)),
        ("30 10 * * *", datetime!(2024-01-02 10:30 UTC)),
        ("*/20 * * * *", datetime!(2024-01-01 10:40 UTC)),
        ("5/20 * * * *", datetime!(2024-01-01 10:45 UTC)),
        ("0 1,9-17/4 * * *", datetime!(2024-01-01 13:00 UTC)),
        ("0 0 * * 7", datetime!(2024-01-07 0:00 UTC)),
        ("0 0 * FEB wed-fri", datetime!(2024-02-01 0:00 UTC)),
        ("0 0 13 * fri", datetime!(2024-01-05 0:00 UTC)),
        ("0 0 */10 * fri", datetime!(2024-03-01 0:00 UTC)),
        ("0 0 29 2 *", datetime!(2024-02-29 0:00 UTC)),
        ("0 0 2 * */3", datetime!(2024-03-02 0:00 UTC)),
        ("0 0 1-31 * fri", datetime!(2024-01-02 0:00 UTC)),
        ("0 0 * * 4/3", datetime!(2024-01-04 0:00 UTC)),
        ("0 0 * * mon/6", datetime!(2024-01-07 0:00 UTC)),
        ("0 0 * * 0-sun", datetime!(2024-01-07 0:00 UTC)),
        ("+0 0 13 * +5", datetime!(2024-01-05 0:00 UTC)),
        ("*/60 * * jul/2 *", datetime!(2024-07-01 0:00 UTC)),
        ("0 0 L * *", datetime!(2024-01-31 0:00 UTC)),
        ("0 0 6W * *", datetime!(2024-01-05 0:00 UTC)),
        ("0 0 * * fri#2", datetime!(2024-01-12 0:00 UTC)),
        ("0 0 ? * fri", datetime!(2024-01-05 0:00 UTC)),
        (" @Midnight\n", datetime!(2024-01-02 0:00 UTC)),
        ("@annually", datetime!(2025-01-01 0:00 UTC)),
        ("@monthly", datetime!(2024-02-01 0:00 UTC)),
        ("@hourly", datetime!(2024-01-01 11:00 UTC)),
        ("@weekly", datetime!(2024-01-07 0:00 UTC)),
        ("@yearly", datetime!(2025-01-01 0:00 UTC)),
    ] {
        assert_eq!(text.parse::<Schedule>().unwrap().next_after(monday), Some(milliseconds(expected)), "{text}");
    }
    for after_ms in [1, 59_999] {
        assert_eq!("* * * * *".parse::<Schedule>().unwrap().next_after(monday + after_ms), Some(monday + 60_000));
    }
    assert_eq!("* * * * *".parse::<Schedule>().unwrap().next_after(u64::MAX), None);
}

#[test]
fn a_bad_specification_is_refused_with_its_flag_a_reason_and_a_hint() {
    let scheduled = |text: &str| job(1).with(|spec| spec.schedule = text.into());
    for (spec, expected) in [
        (web(1).constraint("node.role=manager"), "invalid --constraint `node.role=manager`: it has neither == nor !="),
        (web(1).constraint("node.role==boss"), "the role must be manager or worker"),
        (web(1).constraint("zone==east"), "nodes have no such attribute"),
        (web(1).constraint("node.labels.==east"), "nodes have no such attribute"),
        (web(1).constraint("node.labels.zone=="), "its value is empty"),
        (web(1).constraint("node.ip==h1"), "neither an IP address nor a subnet"),
        (web(1).constraint("node.hostname==\x1b[2J"), "`node.hostname==\\u{1b}[2J`"),
        (web(1).constraint(&"x".repeat(2_000)), "a value of --constraint has at most 1024 bytes"),
        (web(1).placement(|placement| placement.constraints = vec!["node.id!=x".into(); 129]), "at most 128 values of --constraint"),
        (web(1).spread("node.hostname"), "invalid --placement-pref `node.hostname`"),
        (web(1).placement(|placement| placement.platforms = vec!["amd64".into()]), "invalid image platform `amd64`"),
        (web(1).restart(|policy| (policy.max_attempts, policy.window_ms) = (1_001, 1)), "--restart-max-attempts is at most 1000"),
        (web(1).with(|spec| spec.schedule = "@daily".into()), "--schedule applies only to jobs"),
        (scheduled("* * * *"), "invalid --schedule `* * * *`: it has neither five fields"),
        (scheduled("@reboot"), "known shorthand"),
        (scheduled("60 * * * *"), "the minute is not a list of values, ranges and steps from 0 to 59"),
        (scheduled("*/0 * * * *"), "the minute is not"),
        (scheduled("*/90 * * * *"), "the minute is not"),
        (scheduled("0 * * * * *"), "it has neither five fields"),
        (scheduled("* 5-2 * * *"), "the hour is not"),
        (scheduled("* * 0 * *"), "the day of the month is not"),
        (scheduled("* * * * mon,"), "the day of the week is not"),
        (scheduled("0 0 30 2 *"), "no date matches it"),
    ] {
        let failure = validate(&spec.0).unwrap_err();
        assert!(failure.message.contains(expected) && failure.hint.is_some(), "{failure:?}");
    }
}

#[test]
fn a_schedule_follows_the_daylight_saving_time_of_its_zone() {
    let schedule: Schedule = "CRON_TZ=Europe/Paris 0 4 * * *".parse().unwrap();
    let winter = milliseconds(datetime!(2024-03-30 3:00 UTC));
    assert_eq!(schedule.next_after(winter - 1_000), Some(winter));
    assert_eq!(schedule.next_after(winter), Some(milliseconds(datetime!(2024-03-31 2:00 UTC))));
    assert!("CRON_TZ=Europe/Nowhere @daily".parse::<Schedule>().unwrap_err().to_string().contains("time zone"));
}
