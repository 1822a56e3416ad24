//! Containers at a terminal, typed into as a person does; and streams that are none.

use std::{
    io::{Read, Write},
    process::Stdio,
};

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, Terminal, eventually, machine_can};

/// Ctrl-P, Ctrl-Q.
const LEAVE: &str = "\x10\x11";

fn host() -> Option<Cluster> {
    let cluster = machine_can().then(|| Cluster::hosts(1))?;
    cluster.import_image("h1");
    Some(cluster)
}

/// A shell at a terminal, in a container of that name.
fn shell(cluster: &Cluster, name: &str) -> Terminal {
    let mut terminal = Terminal::rconctl(&cluster.lab, "h1", &["run", "-it", "--name", name, "--network", "none", IMAGE, "sh"]);
    terminal.expect("# ");
    terminal
}

fn running(cluster: &Cluster) -> Vec<String> {
    let rows = cluster.rconctl("h1").rows(&["ps"]).unwrap();
    rows.iter().map(|row| row["Names"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn a_shell_has_the_terminal_with_its_size_and_gives_it_back() {
    let Some(cluster) = host() else { return };
    let mut terminal = shell(&cluster, "shell");
    assert!(!terminal.is_cooked());
    terminal.press("stty size\r");
    terminal.expect("\r\n24 80\r\n");
    terminal.resize(40, 100);
    eventually("the container knows the size", || {
        let size = cluster.rconctl("h1").run(&["exec", "shell", "sh", "-c", "stty size < /proc/1/fd/0"])?;
        ensure!(size == "40 100", "{size}");
        Ok(())
    });
    // Ctrl-C is for what runs in the container.
    terminal.press("(echo begun; exec sleep 1000)\r");
    terminal.expect("begun\r\n");
    terminal.press("\x03");
    terminal.expect("# ");
    terminal.press("exit 5\r");
    assert_eq!(terminal.finish().code(), Some(5));
    assert!(terminal.is_cooked());
}

#[test]
fn a_shell_behind_a_small_first_process_has_the_terminal_too() {
    let Some(cluster) = host() else { return };
    let line = ["run", "-it", "--init", "--name", "shell", "--network", "none", IMAGE, "sh"];
    let mut terminal = Terminal::rconctl(&cluster.lab, "h1", &line);
    terminal.expect("# ");
    terminal.press("(echo begun; exec sleep 1000)\r");
    terminal.expect("begun\r\n");
    terminal.press("\x03");
    terminal.expect("# ");
    terminal.press("exit 5\r");
    assert_eq!(terminal.finish().code(), Some(5));
}

#[test]
fn a_terminal_is_left_and_taken_again_while_the_container_goes_on() {
    let Some(cluster) = host() else { return };
    let mut first = shell(&cluster, "shell");
    first.press("X=kept\r");
    first.press(LEAVE);
    assert_eq!(first.finish().code(), Some(0));
    assert!(first.is_cooked());
    assert_eq!(running(&cluster), ["shell"]);

    let mut second = Terminal::rconctl(&cluster.lab, "h1", &["attach", "--detach-keys", "ctrl-a,d", "shell"]);
    let mut third = Terminal::rconctl(&cluster.lab, "h1", &["attach", "shell"]);
    eventually("both have the terminal", || {
        ensure!(!second.is_cooked() && !third.is_cooked(), "not yet");
        Ok(())
    });
    second.press("echo $X-$X\r");
    second.expect("kept-kept\r\n");
    third.expect("kept-kept\r\n");
    second.press("\x01d");
    assert_eq!(second.finish().code(), Some(0));
    // A window that is closed ends nothing either.
    third.close();
    let mut last = Terminal::rconctl(&cluster.lab, "h1", &["attach", "shell"]);
    eventually("it has the terminal", || {
        ensure!(!last.is_cooked(), "not yet");
        Ok(())
    });
    last.press("exit 3\r");
    assert_eq!(last.finish().code(), Some(3));
    let mut again = Terminal::rconctl(&cluster.lab, "h1", &["start", "-a", "-i", "shell"]);
    again.expect("# ");
    again.press("exit 4\r");
    assert_eq!(again.finish().code(), Some(4));
}

#[test]
fn an_exec_at_a_terminal_ends_with_its_window_and_goes_on_when_it_is_left() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    h1.run(&["run", "-d", "--name", "one", "--network", "none", IMAGE, "sleep", "1000"]).unwrap();
    let shells = |count: usize| {
        eventually("the number of shells is right", || {
            let shells = h1.run(&["exec", "one", "sh", "-c", "cat /proc/[0-9]*/environ | tr '\\0' '\\n' | grep -c MARK=shell || true"])?;
            ensure!(shells == count.to_string(), "{shells} instead of {count}");
            Ok(())
        });
    };
    let at_terminal = || {
        let mut terminal = Terminal::rconctl(&cluster.lab, "h1", &["exec", "-it", "-e", "MARK=shell", "one", "sh"]);
        terminal.expect("# ");
        terminal
    };
    let mut left = at_terminal();
    left.press(LEAVE);
    assert_eq!(left.finish().code(), Some(0));
    shells(1);
    let closed = at_terminal();
    shells(2);
    closed.close();
    shells(1);
    assert_eq!(h1.run(&["exec", "-d", "one", "touch", "/tmp/done"]).unwrap(), "");
    eventually("what was left alone is done", || h1.run(&["exec", "one", "test", "-e", "/tmp/done"]));
}

#[test]
#[allow(clippy::disallowed_methods, reason = "that it waits is what is tested")]
fn pipes_are_half_closed_and_pass_everything_to_slow_readers() {
    let Some(cluster) = host() else { return };
    let run = |arguments: &[&str]| {
        let mut command = cluster.lab.command("h1", "rconctl").unwrap();
        command.args(["run", "-i", "--rm", "--network", "none"]).args(arguments);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap()
    };
    let mut counting = run(&[IMAGE, "sh", "-c", "wc -c; echo after"]);
    counting.stdin.take().unwrap().write_all(&[0; 100_000]).unwrap();
    let output = counting.wait_with_output().unwrap();
    assert_eq!(String::from_utf8(output.stdout).unwrap(), "100000\nafter\n");

    let mut pouring = run(&[IMAGE, "head", "-c", "30000000", "/dev/zero"]);
    let mut output = pouring.stdout.take().unwrap();
    // Longer than an attachment that does not read is waited for.
    std::thread::sleep(std::time::Duration::from_secs(4));
    let mut bytes = Vec::new();
    output.read_to_end(&mut bytes).unwrap();
    assert_eq!((bytes.len(), pouring.wait().unwrap().code()), (30_000_000, Some(0)));
}

#[test]
fn a_pipe_is_not_taken_for_a_terminal() {
    let Some(cluster) = host() else { return };
    let complaint = cluster.rconctl("h1").fail(&["run", "-it", "--network", "none", IMAGE, "sh"]).unwrap();
    assert!(complaint.contains("is not a TTY") && complaint.contains("hint:"), "{complaint}");
    assert!(cluster.rconctl("h1").rows(&["ps", "-a"]).unwrap().is_empty());
}

#[test]
fn signals_to_the_command_reach_the_container() {
    let Some(cluster) = host() else { return };
    let script = "trap 'exit 9' USR1; echo ready; while :; do sleep 0.1; done";
    let line = format!(
        "rconctl run --rm --network none {IMAGE} sh -c \"{script}\" > /run/out & \
        until grep -q ready /run/out; do sleep 0.1; done; kill -USR1 $!; wait $!"
    );
    let finished = cluster.lab.run("h1", &["sh", "-c", &line]).unwrap();
    assert_eq!(finished.status.code(), Some(9), "{finished:?}");
}

#[test]
fn signals_that_are_not_passed_on_end_the_command_alone() {
    let Some(cluster) = host() else { return };
    let line = format!(
        "rconctl run --sig-proxy=false --name on --network none {IMAGE} sh -c 'echo ready; exec sleep 1000' > /run/out & \
        until grep -q ready /run/out; do sleep 0.1; done; kill -TERM $!; wait $!"
    );
    let finished = cluster.lab.run("h1", &["sh", "-c", &line]).unwrap();
    assert!(!finished.status.success(), "{finished:?}");
    assert_eq!(running(&cluster), ["on"]);
}
