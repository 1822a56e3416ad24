//! The documents of an image, and its name: read by a store that finds them on its disk.
#![no_main]

use std::fs;

use arbitrary::Arbitrary;
use libfuzzer_sys::fuzz_target;
use rcon_fuzz::edited;
use rcon_image::{Digest, ImageStore, ImageStoreOptions, Reference, UnpackLimits, Unpacker};

const CONFIGURATION: &str = r#"{"created":"2026-01-02T03:04:05Z","architecture":"amd64","os":"linux","config":{"Env":["A=b"],"Cmd":["sh"],"Entrypoint":["e"],"ExposedPorts":{"80/tcp":{}},"Volumes":{"/v":{}},"Labels":{"l":"m"},"User":"1:2","WorkingDir":"/w","StopSignal":"SIGINT"},"rootfs":{"type":"layers","diff_ids":["sha256:5f70bf18a086007016e948b04aed3b82103a36bea41755b6cddfaf10ace3c6ef"]},"history":[]}"#;
const MANIFEST: &str = r#"{"schemaVersion":2,"mediaType":"application/vnd.oci.image.manifest.v1+json","config":{"mediaType":"application/vnd.oci.image.config.v1+json","digest":"CONFIG","size":7},"layers":[{"mediaType":"application/vnd.oci.image.layer.v1.tar","digest":"sha256:5f70bf18a086007016e948b04aed3b82103a36bea41755b6cddfaf10ace3c6ef","size":1024}]}"#;

#[derive(Debug, Arbitrary)]
struct Input {
    /// Changes to sound documents.
    configuration: Vec<u8>,
    manifest: Vec<u8>,
    reference: String,
}

fuzz_target!(|input: Input| {
    let checked = rcon_types::registry::check_image(&input.reference);
    if let Ok(reference) = input.reference.parse::<Reference>() {
        assert_eq!(checked, Ok(()));
        assert_eq!(reference.to_string().parse::<Reference>().expect("our own writing"), reference);
    }
    let place = tempfile::tempdir().expect("a directory");
    let blobs = place.path().join("content/sha256");
    fs::create_dir_all(&blobs).expect("a place for blobs");
    let put = |bytes: &[u8]| {
        let digest = Digest::of(bytes);
        fs::write(blobs.join(digest.hex()), bytes).expect("a blob");
        digest
    };
    let configuration = put(&edited(CONFIGURATION.as_bytes(), &input.configuration));
    let manifest = put(&edited(MANIFEST.replace("CONFIG", &configuration.to_string()).as_bytes(), &input.manifest));
    let index = format!(r#"{{"version":1,"images":[{{"manifest":"{manifest}","references":[]}}]}}"#);
    fs::write(place.path().join("images.json"), index).expect("an index");
    let options = ImageStoreOptions { data_dir: place.path().to_owned(), unpacker: Unpacker::Thread, limits: UnpackLimits::default() };
    let store = ImageStore::open(options).expect("a damaged image is left out");
    for image in store.list() {
        assert!(store.layer_dirs(&image).is_err(), "there is no such layer");
    }
});
