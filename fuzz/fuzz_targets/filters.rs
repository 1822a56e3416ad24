//! Filters and times as clients send them to the daemon, applied to objects with arbitrary names.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_compat::{container, event, image, network, prune};
use rcon_proto::v1;
use rcon_rules::{node, service};
use rcon_types::filter;

fuzz_target!(|input: (&str, &str, u64)| {
    let (lines, name, now_ms) = input;
    let filters: Vec<String> = lines.lines().map(str::to_owned).collect();
    let one = v1::ContainerView { name: name.into(), image: name.into(), exposed_ports: vec!["80/tcp".into()], ..Default::default() };
    let _ = container::Filter::parse(&filters, now_ms).and_then(|filter| filter.apply(vec![one]));
    let one = v1::ImageView { references: vec![name.into()], ..Default::default() };
    let _ = image::Shown::parse(&filters, now_ms).and_then(|filter| filter.apply(vec![one]));
    let _ = network::Filter::parse(&filters).map(|filter| filter.fits(&v1::HostNetwork { name: name.into(), ..Default::default() }));
    let _ = event::Filter::parse(&filters).map(|filter| filter.fits(&v1::HostEvent { action: name.into(), ..Default::default() }));
    let _ = node::Filter::parse(&filters);
    let one = v1::TaskView { task: Some(v1::Task::default()), service_name: name.into(), ..Default::default() };
    let _ = service::TaskFilter::parse(&filters).map(|filter| filter.matches(&one));
    let _ = service::ServiceFilter::parse(&filters);
    if let Ok(request) = prune::networks(&filters, now_ms) {
        // 0 would select everything.
        assert_eq!(request.until_ms != 0, filters.iter().filter_map(|text| filter::split(text)).any(|(key, _)| key == "until"));
    }
});
