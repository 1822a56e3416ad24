use rcon_proto::v1;

use super::*;
use crate::container::options::{check_log_settings, log_settings};

/// `options` are `KEY=VALUE`, separated by spaces.
fn settings(driver: &str, options: &str) -> Result<v1::LogSettings, Failure> {
    log_settings(driver, options.split_whitespace().map(|option| option.split_once('=').unwrap()))
}

fn forwarding(driver: &str, options: &str) -> Forwarding {
    check_log_settings(&settings(driver, options).unwrap()).unwrap().unwrap()
}

#[test]
fn addresses_have_dockers_schemes_and_defaults() {
    for (driver, options, expected) in [
        ("syslog", "", "/dev/log"),
        ("syslog", "syslog-address=udp://logs.example", "udp://logs.example:514"),
        ("syslog", "syslog-address=TCP://[::1]:601/", "tcp://[::1]:601"),
        ("syslog", "syslog-address=tcp+tls://10.0.0.1:6514", "tcp+tls://10.0.0.1:6514"),
        ("syslog", "syslog-address=unix:///run/a.sock", "unix:///run/a.sock"),
        ("syslog", "syslog-address=unixgram:///run/a.sock", "unixgram:///run/a.sock"),
        ("gelf", "gelf-address=udp://:12201", "udp://127.0.0.1:12201"),
        ("fluentd", "", "tcp://127.0.0.1:24224"),
        ("fluentd", "fluentd-address=fluent_bit", "tcp://fluent_bit:24224"),
        ("fluentd", "fluentd-address=tls://logs:1", "tcp+tls://logs:1"),
        ("fluentd", "fluentd-address=unix:///run/a.sock", "unix:///run/a.sock"),
    ] {
        assert_eq!(forwarding(driver, options).address.to_string(), expected);
    }
}

#[test]
fn a_wrong_option_is_refused_and_named() {
    for (driver, options, word) in [
        ("syslog", "syslog-address=logs:514", "syslog-address"),
        ("syslog", "syslog-address=tls://logs:514", "tcp+tls://"),
        ("syslog", "syslog-address=udp://logs:65536", "syslog-address"),
        ("syslog", "syslog-address=udp://::1", "syslog-address"),
        ("syslog", "syslog-address=unix://dev/log", "unix:///PATH"),
        ("syslog", "syslog-facility=24", "syslog-facility"),
        ("syslog", "syslog-facility=local8", "syslog-facility"),
        ("syslog", "syslog-format=json", "rfc5424micro"),
        ("syslog", "syslog-tls-cert=/a", "syslog-tls-key"),
        ("syslog", "syslog-address=tcp://a:6514 syslog-tls-ca-cert=/a", "cleartext"),
        ("syslog", "syslog-address=udp://a syslog-tls-cert=/a syslog-tls-key=/b", "cleartext"),
        ("syslog", "syslog-tls-skip-verify=no", "true or false"),
        ("syslog", "max-size=1m", "max-size"),
        ("syslog", "gelf-address=udp://a:1", "gelf-address"),
        ("syslog", "tag={{.Name", "tag"),
        ("syslog", "tag={{.Nmae}}", "Nmae"),
        ("syslog", "labels-regex=(", "labels-regex"),
        ("syslog", "max-buffer-size=1m", "mode=non-blocking"),
        ("syslog", "cache-max-file=0", "cache-max-file"),
        ("gelf", "", "required"),
        ("gelf", "gelf-address=udp://logs", "gelf-address"),
        ("gelf", "gelf-address=tcp://a:1 gelf-compression-type=gzip", "UDP"),
        ("gelf", "gelf-address=udp://a:1 gelf-tcp-max-reconnect=1", "TCP"),
        ("gelf", "gelf-address=udp://a:1 gelf-compression-level=10", "-1 to 9"),
        ("fluentd", "fluentd-address=udp://a:1", "fluentd-address"),
        ("fluentd", "fluentd-address=a:1/path", "fluentd-address"),
        ("fluentd", "fluentd-async=yes", "true or false"),
        ("fluentd", "fluentd-retry-wait=5", "duration"),
        ("fluentd", "fluentd-async-reconnect-interval=1m", "10s"),
        ("json-file", "env-regex=[", "env-regex"),
        ("json-file", "syslog-address=udp://a", "unknown"),
    ] {
        let failure = settings(driver, options).unwrap_err();
        assert!(failure.message.contains(word), "{options}: {failure}");
    }
}

#[test]
fn settings_that_no_client_has_checked_are_checked_alike() {
    let with = |driver: &str, key: &str| v1::LogSettings {
        driver: driver.into(),
        options: [(key.into(), "x".into())].into(),
        ..Default::default()
    };
    assert_eq!(check_log_settings(&with("journald", "env-regex")), Ok(None));
    for (driver, key) in [("json-file", "syslog-address"), ("syslog", "syslog-address"), ("syslog", "tag"), ("splunk", "env-regex")] {
        assert!(check_log_settings(&with(driver, key)).is_err(), "{driver} {key}");
    }
}

#[test]
fn options_become_values() {
    let options = "syslog-facility=local3 syslog-format=rfc5424 cache-max-size=1m mode=non-blocking tag={{.Name}} labels=a,b";
    let parsed = forwarding("syslog", options);
    assert_eq!(parsed.protocol, Protocol::Syslog { facility: 19, format: SyslogFormat::Rfc5424 });
    assert_eq!((parsed.cache_max_bytes, parsed.buffer_bytes), (Some(1 << 20), 1 << 20));
}

#[test]
fn the_certificate_is_verified_unless_that_is_turned_off() {
    for (option, expected) in [("", false), ("syslog-tls-skip-verify=false", false), ("syslog-tls-skip-verify=true", true)] {
        let address = forwarding("syslog", &format!("syslog-address=tcp+tls://a {option}")).address;
        assert!(matches!(address, Address::Tls(_, tls) if tls.skip_verify == expected), "{option}");
    }
}

#[test]
fn tags_have_dockers_fields_and_functions() {
    let origin = Origin {
        id: "0123456789abcdef".repeat(4),
        name: "web".into(),
        image_id: format!("sha256:{}", "fedcba9876543210".repeat(4)),
        image_name: "nginx:1".into(),
        args: vec!["sh".into(), "-c".into(), "true".into()],
        labels: [("com.example.tier".into(), "front".into())].into(),
        attributes: [("REGION".into(), "eu".into())].into(),
        hostname: "h1".into(),
        ..Origin::default()
    };
    for (template, expected) in [
        ("", "0123456789ab"),
        ("{{.DaemonName}}/{{ .ImageName }}/{{.Name}}/{{.ID}}", "docker/nginx:1/web/0123456789ab"),
        ("{{.ImageID}} {{.Hostname}} {{.ContainerName}} {{.Command}}", "fedcba987654 h1 /web sh -c true"),
        (r#"{{index .ContainerLabels "com.example.tier" | upper}}"#, "FRONT"),
        ("{{(.ExtraAttributes nil).REGION}}", "eu"),
    ] {
        assert_eq!(check_tag(template), Ok(()));
        assert_eq!(origin.tag(template).as_deref(), Ok(expected));
    }
}
