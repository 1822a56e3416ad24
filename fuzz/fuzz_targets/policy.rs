//! Allow lists as flags, Compose files and labels have them.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_proto::policy::{self, labels};

fuzz_target!(|text: &str| {
    for key in [labels::ALLOW_FROM, labels::ALLOW_TO, labels::MODE] {
        let mut stored = None;
        if labels::take(&mut [(key.to_owned(), text.to_owned())].into(), &mut stored).is_err() {
            continue;
        }
        assert!(stored.is_some() || key == labels::MODE, "a list that was accepted is never dropped");
        assert_eq!(policy::normalise(stored.clone()).as_ref(), Ok(&stored), "managers keep the canonical form");
        assert_eq!(stored.as_ref().map(policy::read).as_ref().and_then(policy::write), stored, "nodes read every entry");
        let mut again = None;
        labels::take(&mut labels::of(stored.as_ref()), &mut again).expect("a printed list parses");
        assert_eq!(again, stored);
    }
});
