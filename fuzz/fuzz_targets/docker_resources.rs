//! Bodies, headers and parameters of the Docker API's image, network and volume routes, and a registry's search results.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_compat::{image, network, volume};
use rcon_proto::v1;
use rcon_types::go_json;

fuzz_target!(|input: (&[u8], &str, &str, u8)| {
    let (body, name, tag, minor) = input;
    let minor = u32::from(minor);
    if let Ok(Ok((spec, _))) = go_json::from_slice::<network::api::CreateRequest>(body).map(|request| request.spec(minor)) {
        assert!(!spec.driver.is_empty() && spec.subnets.iter().all(|subnet| subnet.prefix.is_some()));
    }
    let _ = go_json::from_slice::<volume::api::CreateRequest>(body).map(|request| request.into_wire(minor));
    for auth in go_json::from_slice(body).into_iter().chain([image::api::AuthConfig::from_header(name)]) {
        assert!(!auth.host().contains('/') && auth.credentials().is_none_or(|credentials| !credentials.secret.is_empty()));
    }
    let _ = (image::api::join_reference(name, tag), image::api::platform_text(name));
    let _ = image::api::Search::parse(name, minor, &[tag.to_owned()]).and_then(|search| search.results(body));
    let _ = image::api::inspect(v1::ImageDetail { configuration: body.to_vec().into(), ..Default::default() }, name, minor);
});
