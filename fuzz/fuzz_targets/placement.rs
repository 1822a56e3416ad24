//! Constraints, spread preferences, platforms and cron expressions, as clients send them in a service's specification.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_planner::{Schedule, validate};
use rcon_proto::v1;

fuzz_target!(|input: (&str, u64)| {
    let (text, now_ms) = input;
    let (list, none) = (vec![text.to_owned()], v1::Placement::default());
    for placement in [
        v1::Placement { constraints: list.clone(), ..none.clone() },
        v1::Placement { spread: list.clone(), ..none.clone() },
        v1::Placement { platforms: list, ..none },
    ] {
        let task = v1::TaskSpec { placement: Some(placement), ..Default::default() };
        if let Err(failure) = validate(&v1::ServiceSpec { task: Some(task), ..Default::default() }) {
            assert!(!failure.message.contains(char::is_control));
        }
    }
    if let Some(next_ms) = text.parse::<Schedule>().ok().and_then(|schedule| schedule.next_after(now_ms)) {
        assert!(next_ms > now_ms && next_ms % 60_000 == 0);
    }
});
