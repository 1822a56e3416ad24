//! YAML, the short syntax of keys, and what `stack config` prints.

use crate::files::{assert_has, compose, web};

const SHORT: &str = r#"
x-health: &health {interval: 90s, retries: "3"}
services:
  web:
    image: nginx
    command: serve --title "my shop"
    environment: [MODE=fast, EMPTY=, UNSET]
    healthcheck: {<<: *health, retries: 5, test: exit 0}
    networks: [front]
    ports: [22:22, "127.0.0.1:53-54:53-54/udp"]
    secrets: [key, {source: key, target: copy, mode: 0440}]
    volumes: ["./site:/srv:ro", ~/cache:/cache, /scratch]
networks:
  front:
    external: {name: edge}
secrets:
  key: {file: ../key.pem}
"#;

const LONG: &str = r#"version: "3.13"
services:
  web:
    command:
      - serve
      - --title
      - my shop
    environment:
      EMPTY: ""
      MODE: fast
      UNSET: null
    healthcheck:
      interval: 1m30s
      retries: 5
      test:
        - CMD-SHELL
        - exit 0
    image: nginx
    networks:
      front: null
    ports:
      - mode: ingress
        protocol: tcp
        published: 22
        target: 22
      - host_ip: "127.0.0.1"
        mode: ingress
        protocol: udp
        published: 53
        target: 53
      - host_ip: "127.0.0.1"
        mode: ingress
        protocol: udp
        published: 54
        target: 54
    secrets:
      - source: key
      - mode: 288
        source: key
        target: copy
    volumes:
      - bind:
          create_host_path: true
          x-relative: true
        read_only: true
        source: /app/site
        target: /srv
        type: bind
      - bind:
          create_host_path: true
        source: /home/ada/cache
        target: /cache
        type: bind
      - target: /scratch
        type: volume
networks:
  front:
    external: true
    name: edge
secrets:
  key:
    file: /key.pem
x-health:
  interval: 90s
  retries: "3"
"#;

#[test]
fn the_short_syntax_is_printed_as_the_long_one_which_reads_as_itself() {
    assert_eq!(compose(SHORT).yaml(), LONG);
    assert_eq!(compose(LONG).yaml(), LONG);
}

#[test]
fn files_as_editors_save_them_read_as_clean_ones() {
    let utf16: Vec<u8> = format!("\u{feff}{SHORT}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [
        format!("\u{feff}{SHORT}").into_bytes(),
        SHORT.replace('\n', "\r\n").into_bytes(),
        SHORT.replace('\n', "  \n").trim_end().as_bytes().to_vec(),
        format!("---{SHORT}...\n---\n").into_bytes(),
        [b"# caf\xe9", SHORT.as_bytes()].concat(),
        utf16,
    ] {
        assert_eq!(compose(bytes).yaml(), LONG);
    }
}

#[test]
fn latin_1_in_a_value_that_spans_lines_is_refused() {
    let yaml = compose(b"services:\n  web:\n    image: nginx\n    command: |\n      true\n      # caf\xe9\n");
    assert_has(&yaml.error(), &["services.web.command", "not valid UTF-8"]);
    assert_has(&web("").file(".env", b"A='x\n# caf\xe9\n'\n").error(), &["/app/.env:1", "not valid UTF-8"]);
}

#[test]
fn a_scalar_means_what_its_key_needs() {
    let variables = web("environment: {A: yes, B: 22:22, C: 0022, D: 1.10, E: True, F: 2024-01-01}").container().env;
    assert_eq!(variables, ["A=yes", "B=22:22", "C=0022", "D=1.10", "E=true", "F=2024-01-01"]);
    let plain = web("tty: true, user: 1000, restart: no, deploy: {replicas: 3, resources: {limits: {cpus: 0.5, memory: 1024}}}");
    let quoted = web("tty: 'yes', user: '1000', restart: 'no', deploy: {replicas: '3', resources: {limits: {cpus: '0.5', memory: 1k}}}");
    assert_eq!(plain.yaml(), quoted.yaml());
    for mode in ["0440", "'0440'", "'440'", "0o440", "288"] {
        assert_has(&web(&format!("configs: [{{source: a, mode: {mode}}}]")).yaml(), &["mode: 288"]);
    }
    let warnings = web("configs: [{source: a, mode: 440}]").diagnostics().warnings;
    assert_eq!(warnings.first().unwrap().hint, "for octal, write 0440");
}

#[test]
fn any_text_is_printed_so_that_it_reads_back() {
    for text in ["", "no", "~", "1e3", "-", "- a", "a: b", "a #b", "a:", "*a", "{{.X}}", " a", "1_0s", "a\n\"b\"\\\t\u{1b}[2J\u{202e}é😀"]
    {
        let printed = web("environment: [A]").variable("A", text).yaml();
        assert!(!printed.contains(['\u{1b}', '\u{202e}']), "{printed}");
        let again = compose(&printed);
        assert_eq!(again.yaml(), printed);
        assert!(text.contains("{{") || again.container().env == [format!("A={text}")], "{printed}");
    }
}

#[test]
fn files_of_the_formats_2_and_3_are_read() {
    for version in ["'2'", "2.4", "'3'", "\"3.8\""] {
        let files = compose(format!("version: {version}\nservices: {{web: {{image: nginx, mem_limit: 64m, cpu_shares: 512, scale: 2}}}}"));
        let limits = files.container().resources.unwrap();
        assert_eq!((limits.memory_bytes, limits.cpu_shares, files.spec("web").replicas), (Some(64 << 20), Some(512), Some(2)));
        assert!(files.diagnostics().warnings.is_empty());
    }
}
