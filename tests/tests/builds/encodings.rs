//! Dockerfiles and `.dockerignore` files as Windows editors and shells save them.

use std::fs;

use rcon_tests::{Cluster, Docker, IMAGE};

#[test]
fn files_that_were_saved_on_windows_give_the_same_image() {
    let Some(host) = super::host(&[]) else { return };
    let cluster = Cluster::hosts_with(vec![host]);
    cluster.import_image("h1");
    let context = cluster.lab.directory().join("context");
    fs::create_dir(&context).unwrap();
    let sh = |script: &str| Docker::rcon(&cluster.lab, "h1").sh(&format!("cd {}\n{script}", context.display())).unwrap();
    sh("touch .env kept");
    let build = |encode: fn(&str) -> Vec<u8>| {
        fs::write(context.join("Dockerfile"), encode(&format!("# escape=`\nFROM {IMAGE}\nCOPY . `\n  /café\n"))).unwrap();
        fs::write(context.join(".dockerignore"), encode(".*\nDockerfile\n")).unwrap();
        sh("rconctl build -q -t app .")
    };

    let id = build(|text| text.into());
    assert_eq!(sh("rconctl run --rm --network none app ls -A /café").trim(), "kept");
    assert_eq!(build(|text| windows(text).into()), id);
    assert_eq!(build(|text| windows(text).encode_utf16().flat_map(u16::to_le_bytes).collect()), id);

    fs::write(context.join("Dockerfile"), windows(&format!("FROM {IMAGE}\nCOPY <<EOF /file\na\nb\nEOF\n"))).unwrap();
    let output = sh("rconctl build -t app . 2>&1");
    assert!(output.contains("line 2 of the Dockerfile has a here-document with CRLF"), "{output}");
    assert_eq!(sh("rconctl run --rm --network none app cat /file").trim(), "a\r\nb");
}

fn windows(text: &str) -> String {
    format!("\u{feff}{}", text.replace('\n', "\r\n"))
}
