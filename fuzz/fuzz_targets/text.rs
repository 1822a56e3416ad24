//! Files as users save them, and templates as they type them, over documents with Docker's types.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_compat::container;
use rcon_proto::v1;
use rcon_rules::template::Template;
use rcon_types::text::{decode, decode_lossy, escape_controls};

fuzz_target!(|bytes: &[u8]| {
    let text = decode_lossy(bytes);
    if let Ok(decoded) = decode(bytes) {
        assert_eq!(decoded, text);
        assert!(!decoded.contains(['\r', '\0']));
    }
    assert!(!escape_controls(&text).contains(char::is_control));

    let container = v1::ContainerView { declared_options: text.lines().map(str::to_owned).collect(), ..Default::default() };
    let document = container::object(&container);
    let _ = Template::parse_verbatim(&text).and_then(|template| template.render(&document));
});
