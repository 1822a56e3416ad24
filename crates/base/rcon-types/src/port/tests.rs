use super::*;

/// What a flag asks for, as `ADDRESS HOST CONTAINER`, `-` for what is not given.
fn read(text: &str) -> String {
    let word = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
    match Publication::from_flag(text) {
        Ok(found) => {
            let each = found.iter().map(|publication| {
                let address = word(publication.address.map(|address| address.to_string()));
                format!("{address} {} {}", word(publication.host.map(|host| host.to_string())), publication.container)
            });
            each.collect::<Vec<_>>().join(", ")
        }
        Err(error) => format!("error: {error}"),
    }
}

#[test]
fn the_flag_p_reads_as_in_docker() {
    for (text, expected) in [
        ("80", "- - 80/tcp"),
        ("80/udp", "- - 80/udp"),
        ("80/", "- - 80/tcp"),
        ("8080:80", "- 8080 80/tcp"),
        ("8080:80/SCTP", "- 8080 80/sctp"),
        (":80", "- - 80/tcp"),
        ("0:80", "- - 80/tcp"),
        ("127.0.0.1:8080:80", "127.0.0.1 8080 80/tcp"),
        ("127.0.0.1::80", "127.0.0.1 - 80/tcp"),
        ("0.0.0.0:53:53/udp", "0.0.0.0 53 53/udp"),
        ("[::1]:8080:80", "::1 8080 80/tcp"),
        ("::1:8080:80", "::1 8080 80/tcp"),
        ("[::]::80", ":: - 80/tcp"),
        ("8000-8002:80-82", "- 8000 80/tcp, - 8001 81/tcp, - 8002 82/tcp"),
        ("80-81", "- - 80/tcp, - - 81/tcp"),
        ("8000-8010:80", "- 8000-8010 80/tcp"),
        ("7-7:7-7/udp", "- 7 7/udp"),
        ("published=8080,target=80", "- 8080 80/tcp"),
        ("target=53,protocol=udp,mode=host", "- - 53/udp"),
    ] {
        assert_eq!(read(text), expected, "{text}");
    }
}

#[test]
fn what_is_wrong_with_the_flag_p_is_said_in_dockers_words() {
    for (text, expected) in [
        ("", "no port specified: <empty>"),
        ("8080:", "no port specified: 8080:<empty>"),
        ("8080:/tcp", "no port specified: 8080:/tcp<empty>"),
        ("http", "invalid containerPort: http"),
        ("0", "invalid containerPort: 0"),
        ("+80", "invalid containerPort: +80"),
        ("65536", "invalid containerPort: 65536"),
        ("81-80", "invalid containerPort: 81-80"),
        ("x:80", "invalid hostPort: x"),
        ("65536:80", "invalid hostPort: 65536"),
        ("8000-8001:80-82", "invalid ranges specified for container and host Ports: 80-82 and 8000-8001"),
        ("8000:80-82", "invalid ranges specified for container and host Ports: 80-82 and 8000"),
        ("80/icmp", "invalid proto: icmp"),
        ("localhost:8080:80", "invalid IP address: localhost"),
        ("[fe80::1%eth0]:8080:80", "invalid IP address: [fe80::1%eth0]"),
        ("target=80,tcp", "invalid publish opts format (should be name=value but got 'tcp')"),
        ("published=80", "no port specified: 80:/tcp<empty>"),
    ] {
        assert_eq!(read(text), format!("error: {expected}"), "{text}");
    }
}

#[test]
fn exposed_ports_are_single_ones_or_ranges() {
    let read = |text: &str| ContainerPort::from_expose_flag(text).map(|ports| ports.iter().map(ToString::to_string).collect::<Vec<_>>());
    assert_eq!(read("80").unwrap(), ["80/tcp"]);
    assert_eq!(read("53-54/udp").unwrap(), ["53/udp", "54/udp"]);
    assert_eq!(read("8080:80").unwrap_err().to_string(), "invalid port format for --expose: 8080:80");
    assert!(read("80/icmp").is_err() && read("").is_err());
    assert!("80-81".parse::<ContainerPort>().is_err(), "one port is not two");
}
