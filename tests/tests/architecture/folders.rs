//! The folders of `crates/` are layers, as `crates/README.md` draws them.

use super::{Package, TESTS_MAY_USE, packages};

/// The folders, highest layer first. Those of one layer do not use each other.
const LAYERS: &[&[&str]] = &[&["tools"], &["bin"], &["clients"], &["cluster", "node"], &["helpers"], &["network"], &["base"]];

#[test]
fn a_crate_uses_only_its_own_folder_and_the_layers_below() {
    let mut packages = packages();
    packages.remove("rcon-tests");
    let mut wrong = Vec::new();
    for (name, package) in &packages {
        for (used_name, used) in packages.iter().filter(|(used_name, _)| package.dependencies.contains(used_name)) {
            let is_for_tests = TESTS_MAY_USE.contains(&(name.as_str(), used_name.as_str())) && !package.without_tests.contains(used_name);
            let (from, to) = (folder(package), folder(used));
            if from != to && layer(from) >= layer(to) && !is_for_tests {
                wrong.push(format!("{from}/{name} uses {to}/{used_name}"));
            }
        }
    }
    assert!(wrong.is_empty(), "these point upwards or sideways:\n  {}", wrong.join("\n  "));
}

fn folder(package: &Package) -> &str {
    package.directory.parent().unwrap().file_name().unwrap().to_str().unwrap()
}

fn layer(folder: &str) -> usize {
    LAYERS.iter().position(|folders| folders.contains(&folder)).unwrap_or_else(|| panic!("{folder}/ is in no layer"))
}
