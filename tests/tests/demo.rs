//! The demo, as a newcomer's first command runs it.

use std::process::Command;

use rcon_lab::Binaries;
use rcon_tests::machine_can;

#[test]
fn every_step_of_the_demo_holds() {
    if !machine_can() {
        return;
    }
    let program = Binaries::find().unwrap().program("xtask");
    let output = Command::new(&program).args(["demo", "--check", "--lab", &format!("demo-{}", std::process::id())]).output().unwrap();
    let (told, complaints) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    println!("{told}{complaints}");
    assert!(output.status.success(), "{told}{complaints}");
    let steps: Vec<&str> = told.lines().collect();
    assert!(steps.len() >= 14, "{told}");
    for (number, step) in (1..).zip(steps) {
        assert!(step.starts_with(&format!("ok {number} ")), "{step}");
    }
}
