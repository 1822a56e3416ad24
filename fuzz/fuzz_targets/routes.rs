//! Routes as flags, Compose files and the label `rcon.routes` have them.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_proto::{routes, v1};

fuzz_target!(|text: &str| {
    let _ = routes::parse_key(text);
    let with_label = |label: String| v1::ServiceSpec { labels: [(routes::ROUTES_LABEL.to_owned(), label)].into(), ..Default::default() };
    let mut spec = with_label(text.to_owned());
    if routes::take_label(&mut spec).is_ok() {
        let mut again = with_label(routes::label(&spec.routes));
        routes::take_label(&mut again).expect("a printed route parses");
        assert_eq!(again, spec);
    }
});
