//! Every Rust file under a `tests/` directory is compiled. Cargo and rustc ignore an undeclared file without a warning, so its tests
//! would never run.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use regex::Regex;

#[test]
fn every_test_file_belongs_to_a_test_program() {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let mut packages: Vec<PathBuf> = entries(&repository.join("crates")).iter().flat_map(|group| entries(group)).collect();
    assert!(!packages.is_empty());
    packages.push(repository.join("tests"));
    let undeclared: Vec<PathBuf> = packages.iter().flat_map(|package| undeclared_files(package)).collect();
    assert!(undeclared.is_empty(), "these files are never compiled; declare each with `mod` in main.rs or mod.rs: {undeclared:#?}");
}

#[test]
fn undeclared_test_files_are_found_at_any_depth() {
    let package = tempfile::tempdir().unwrap();
    let files = [
        ("Cargo.toml", "autotests = false\n[[test]]\nname = \"all\"\npath = \"tests/main.rs\"\n\n[[test]]\nname = \"separate\"\n"),
        ("tests/main.rs", "mod declared;\n// mod disabled;\nmod support;\n"),
        ("tests/declared.rs", "mod child;\n"),
        ("tests/declared/child.rs", ""),
        ("tests/disabled.rs", ""),
        ("tests/separate.rs", ""),
        ("tests/support/mod.rs", "pub mod used;\n"),
        ("tests/support/used.rs", ""),
        ("tests/support/unused.rs", ""),
    ];
    for (name, text) in files {
        let path = package.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    assert_eq!(undeclared_files(package.path()), ["tests/disabled.rs", "tests/support/unused.rs"].map(|name| package.path().join(name)));
}

/// The Rust files under a package's `tests/` that no test program reaches through `mod` declarations, sorted.
fn undeclared_files(package: &Path) -> Vec<PathBuf> {
    let mut files: BTreeSet<PathBuf> = rust_files(&package.join("tests")).into_iter().collect();
    if files.is_empty() {
        return Vec::new();
    }
    let declaration = Regex::new(r"(?m)^(?:pub(?:\([a-z]+\))? )?mod ([a-z0-9_]+);").unwrap();
    // Each file comes with the directory that holds its submodules.
    let mut pending: Vec<(PathBuf, PathBuf)> =
        programs(package).into_iter().map(|root| (root.parent().unwrap().to_owned(), root)).collect();
    while let Some((directory, file)) = pending.pop() {
        if !files.remove(&file) {
            continue;
        }
        for found in declaration.captures_iter(&fs::read_to_string(&file).unwrap()) {
            let module = directory.join(&found[1]);
            pending.extend([module.with_extension("rs"), module.join("mod.rs")].map(|file| (module.clone(), file)));
        }
    }
    files.into_iter().collect()
}

/// The paths at which a package's test programs may have their root files.
fn programs(package: &Path) -> Vec<PathBuf> {
    let manifest = fs::read_to_string(package.join("Cargo.toml")).unwrap();
    if !manifest.contains("autotests = false") {
        return entries(&package.join("tests")).into_iter().map(|path| if path.is_dir() { path.join("main.rs") } else { path }).collect();
    }
    let target = Regex::new(r#"(?m)^\[\[test\]\]\nname = "(.+)"(?:\npath = "(.+)")?"#).unwrap();
    let path = |found: regex::Captures<'_>| found.get(2).map_or_else(|| format!("tests/{}.rs", &found[1]), |path| path.as_str().to_owned());
    target.captures_iter(&manifest).map(|found| package.join(path(found))).collect()
}

fn rust_files(directory: &Path) -> Vec<PathBuf> {
    let files = entries(directory).into_iter().flat_map(|path| if path.is_dir() { rust_files(&path) } else { vec![path] });
    files.filter(|path| path.extension().is_some_and(|extension| extension == "rs")).collect()
}

fn entries(directory: &Path) -> Vec<PathBuf> {
    fs::read_dir(directory).into_iter().flatten().map(|entry| entry.unwrap().path()).collect()
}
