//! Other people's firewalls, as `nft list ruleset` and `iptables-save` print them.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_netplan::{
    drops::drops,
    foreign::{obstacles, older_obstacles},
};

fuzz_target!(|text: &str| {
    let (links, ports) = (["rcon0".to_owned()], [4789, 51820]);
    for obstacle in obstacles(text, &links, &ports).into_iter().chain(older_obstacles(text, "ip", &links, &ports)) {
        assert!(!obstacle.message().is_empty() && !obstacle.hint.is_empty());
    }
    let _ = drops(text);
});
