//! The tunnel's control socket, from either end, and the file that it keeps its tables in.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_packet::control::{self, Command, HEADER_BYTES, Reply, Request, Tables, TablesUpdate, ValidTables};

fuzz_target!(|bytes: &[u8]| {
    let Some((header, rest)) = bytes.split_first_chunk::<HEADER_BYTES>() else { return };
    if let Ok(length) = control::body_length(*header) {
        assert!(length <= control::MAX_MESSAGE_BYTES);
    }
    if let Ok(request) = control::decode::<Request>(rest) {
        let again = control::encode(&request).expect("what was read can be written");
        assert_eq!(control::decode::<Request>(&again[HEADER_BYTES..]).expect("our own writing"), request);
        if let Command::SetTables(tables) = request.command {
            let _ = ValidTables::try_from(*tables);
        }
    }
    if let Ok((tables, update)) = control::decode::<(Tables, TablesUpdate)>(rest)
        && let Ok(updated) = ValidTables::try_from(tables).and_then(|tables| tables.updated(&update))
    {
        assert!(ValidTables::try_from(updated.get().clone()).is_ok());
    }
    let _ = control::decode::<Reply>(rest);
    let _ = control::decode::<Tables>(rest).map(|tables| ValidTables::try_from(tables).is_ok());
});
