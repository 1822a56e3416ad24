//! The imports between the modules of a crate, read from its source.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::LazyLock,
};

use regex::Regex;

/// A path from a crate's root.
pub type Module = Vec<String>;

/// The imports that point to a higher one of `layers`, which lists top-level modules from the highest layer down.
pub fn upward(imports: &[(Module, Module)], layers: &[&[&str]]) -> Vec<String> {
    let layer = |module: &Module| layers.iter().position(|names| names.contains(&module[0].as_str()));
    // A path that is in no layer is a new module, or a re-export of the crate's root, which would hide its layer.
    let wrong = imports
        .iter()
        .filter(|(from, _)| !from.is_empty())
        .filter(|(from, to)| !matches!((layer(from), layer(to)), (Some(from), Some(to)) if from <= to));
    wrong.map(|(from, to)| format!("{} uses {}", from.join("::"), to.join("::"))).collect()
}

#[test]
fn imports_are_found_in_nested_lists_and_a_cycle_is_reported() {
    let module = |path: &str| path.split("::").map(str::to_owned).collect::<Module>();
    let found = paths_in("use crate::{a::{self, b::C}, d};\nfn f() { super::e::g(); }", &module("x::y"));
    assert_eq!(found, ["a", "a::b::C", "d", "x::e::g"].map(module));
    let edges = |edges: &[(&str, &str)]| edges.iter().map(|(from, to)| (module(from), module(to))).collect::<Vec<_>>();
    assert!(on_cycles(&edges(&[("n::a", "n::b::T"), ("n::b::c", "n::b::T"), ("n::b", "n::b::c::U")])).is_empty());
    assert_eq!(on_cycles(&edges(&[("n::a", "n::b::T"), ("n::b::c", "n::a::U"), ("n::d", "n::a::U")])), ["n::a", "n::b"]);
}

/// The modules on a cycle. A module of a folder counts as one with its own submodules.
pub fn on_cycles(imports: &[(Module, Module)]) -> Vec<String> {
    let node = |path: &Module| path.iter().take(2).take_while(|part| !part.starts_with(char::is_uppercase)).cloned().collect::<Module>();
    let mut edges: BTreeMap<Module, BTreeSet<Module>> = BTreeMap::new();
    for (from, to) in imports.iter().map(|(from, to)| (node(from), node(to))).filter(|(from, to)| from != to) {
        edges.entry(from).or_default().insert(to);
    }
    let reaches_itself = |start: &&Module| {
        let (mut seen, mut waiting) = (BTreeSet::new(), vec![*start]);
        while let Some(next) = waiting.pop() {
            waiting.extend(edges.get(next).into_iter().flatten().filter(|used| seen.insert(*used)));
        }
        seen.contains(*start)
    };
    edges.keys().filter(reaches_itself).map(|module| module.join("::")).collect()
}

/// Each import of a crate of ours: the module that has it, and its path.
pub fn imports(package: &str) -> Vec<(Module, Module)> {
    let mut imports = Vec::new();
    for (module, code) in files(package) {
        let (main, tests) = code.split_once("mod tests {").unwrap_or((&code, ""));
        let inner = [&module[..], &["tests".to_owned()]].concat();
        let used = paths_in(main, &module).into_iter().chain(paths_in(tests, &inner));
        imports.extend(used.map(|path| (module.clone(), path)));
    }
    imports
}

/// A crate's modules, each with its code and without comments. The crate's root has the empty path.
pub fn files(package: &str) -> Vec<(Module, String)> {
    let root = &super::packages()[package].directory.join("src");
    let module = |path: &Path| -> Option<Module> {
        let path = path.strip_prefix(root).ok()?.with_extension("");
        Some(path.iter().map(|part| part.to_string_lossy().into_owned()).filter(|part| part != "mod" && part != "lib").collect())
    };
    let code = |text: &str| text.lines().filter(|line| !line.trim_start().starts_with("//")).collect::<Vec<_>>().join("\n");
    super::sources().iter().filter_map(|(path, text)| Some((module(path)?, code(text)))).collect()
}

/// Every path in `code` that begins with `crate::` or `super::`, from the crate's root.
fn paths_in(code: &str, module: &Module) -> Vec<Module> {
    static TOKEN: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\w+|::|\S").unwrap());
    let tokens: Vec<&str> = TOKEN.find_iter(code).map(|token| token.as_str()).collect();
    let mut found = Vec::new();
    let mut rest = &tokens[..];
    while !rest.is_empty() {
        rest = match rest {
            ["crate" | "super", "::", ..] => expand(rest, module.clone(), &mut found),
            _ => &rest[1..],
        };
    }
    found
}

/// Reads one path or list of paths below `path`, and returns the tokens after it.
fn expand<'a>(mut tokens: &'a [&'a str], mut path: Module, found: &mut Vec<Module>) -> &'a [&'a str] {
    if tokens[0] == "{" {
        while tokens[0] != "}" {
            tokens =
                if matches!(tokens[0], "{" | ",") && tokens[1] != "}" { expand(&tokens[1..], path.clone(), found) } else { &tokens[1..] };
        }
        return &tokens[1..];
    }
    match tokens[0] {
        "crate" => path.clear(),
        "super" => drop(path.pop()),
        "self" | "*" => {}
        name => path.push(name.to_owned()),
    }
    if tokens.get(1) == Some(&"::") {
        return expand(&tokens[2..], path, found);
    }
    found.push(path);
    &tokens[1..]
}
