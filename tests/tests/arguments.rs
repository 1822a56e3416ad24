//! Everything after the image, or after the container in `exec`, belongs to the container.

use rcon_tests::{Cluster, IMAGE, machine_can};

#[test]
fn words_after_the_image_or_the_container_are_never_flags_of_the_verb() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    let run = ["run", "--rm", "--network", "none"];
    for words in [&["-c", "max_connections=200"][..], &["-p", "6380"], &["--help"], &["--privileged"], &["--", "a"]] {
        let printed = h1.run(&[&run[..], &["--entrypoint", "echo", IMAGE], words, &["end"]].concat()).unwrap();
        assert_eq!(printed, format!("{} end", words.join(" ")));
    }

    h1.run(&["create", "--name", "plain", "--entrypoint", "echo", IMAGE, "--privileged"]).unwrap();
    assert_eq!(h1.run(&["inspect", "-f", "{{.HostConfig.Privileged}} {{.Config.Cmd}}", "plain"]).unwrap(), "false [--privileged]");

    h1.run(&["run", "-d", "--network", "none", "--name", "web", IMAGE, "sleep", "1000"]).unwrap();
    let refused = h1.finish(&["exec", "web", "--privileged", "true"]).unwrap();
    assert_eq!(refused.status.code(), Some(127), "{}", refused.stderr);
    assert!(refused.stderr.contains("--privileged"), "{}", refused.stderr);

    // Where `--` would be the program, it still works as a separator.
    assert_eq!(h1.run(&[&run[..], &[IMAGE, "--", "echo", "a"]].concat()).unwrap(), "a");
    assert_eq!(h1.run(&["exec", "web", "--", "echo", "a"]).unwrap(), "a");
    assert!(h1.run(&["top", "web", "--", "-o", "pid,comm"]).unwrap().contains("sleep"));
}
