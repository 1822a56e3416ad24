//! Checks a document against the keys of the specification, and brings it into the long syntax, in which documents can be merged.

mod keys;
mod misplaced;
mod scalars;
mod short;

use scalars::Checked;
pub use scalars::parse_flag;

use crate::{
    Diagnostics, Host, Problem,
    limits::{Budget, FILE_BYTES, MAX_ITEMS},
    merge::names_to_map,
    misplaced_routes::with_hint,
    node::{Map, Node, Tag, Value},
    path,
};

/// The option of a bind whose source was written as a relative path. `stack config` prints it beside the absolute one.
pub const RELATIVE_OPTION: &str = "x-relative";

/// What a key may hold. Null is allowed for any key, and means that it is absent.
enum Kind {
    /// Not examined: only printed, or named as ignored.
    Any,
    Scalar(fn(&Node, &str) -> Checked),
    Choice(&'static [&'static str]),
    /// A path, which is made absolute.
    Path,
    /// A scalar stands for a list of one.
    List(&'static Kind),
    /// Known keys, separated by spaces where they have the same kind, and extensions.
    Object(&'static [(&'static str, Kind)]),
    /// The keys of a service, and these.
    ServiceWith(&'static [(&'static str, Kind)]),
    /// Names of the user's choice.
    Named(&'static Kind),
    /// The same, or a list of names alone.
    Names(&'static Kind),
    /// A mapping, or a list of `KEY=VALUE`. A key without a value has an empty one.
    Pairs,
    /// The same, but a key without a value stays without.
    Variables,
    /// A mapping of names to addresses, or a list of `NAME:ADDRESS`.
    Hosts,
    /// The second kind for a mapping, else the first.
    Either(&'static Kind, &'static Kind),
    /// The function expands a scalar into the kind.
    Short(fn(&Node, &str) -> Checked, &'static Kind),
    /// A list in which a scalar expands to several items.
    Ports(&'static Kind),
    /// An item of a service's `volumes`.
    Volume(&'static Kind),
    /// A list of texts, of which `none` is the empty one. Null is refused: it could mean no list as well as an empty one.
    AllowList,
    /// A restriction, which a forgotten value must not lift.
    NotNull(&'static Self),
}

pub struct Normaliser<'a> {
    pub host: &'a dyn Host,
    /// If not, a scalar with a `$` is left as it is.
    pub is_interpolated: bool,
    pub budget: &'a mut Budget,
    pub diagnostics: &'a mut Diagnostics,
}

impl Normaliser<'_> {
    /// Fails only when the budget is spent; other errors are recorded.
    pub fn document(&mut self, document: &mut Node) -> Result<(), Problem> {
        self.check(document, &keys::FILE);
        self.budget.spend(0, &document.position)
    }

    fn check(&mut self, node: &mut Node, kind: &Kind) {
        if node.tag == Tag::Reset
            || (node.is_null() && !matches!(kind, Kind::AllowList | Kind::NotNull(_)))
            || self.awaits_interpolation(node)
        {
            return;
        }
        let result = self.normalise(node, kind).map_err(|problem| with_hint(node, problem));
        self.diagnostics.check(result);
    }

    fn awaits_interpolation(&self, node: &Node) -> bool {
        !self.is_interpolated && node.text().is_some_and(|text| text.contains('$'))
    }

    fn normalise(&mut self, node: &mut Node, kind: &Kind) -> Result<(), Problem> {
        match kind {
            Kind::Any => {}
            Kind::Scalar(check) => {
                self.warn_of_decimal_mode(node);
                node.value = check(node, scalar(node)?)?;
            }
            Kind::Choice(words) if words.contains(&scalar(node)?) => {}
            Kind::Choice(words) => {
                return Err(node
                    .position
                    .problem(format!("unknown value `{}`", scalar(node)?), format!("use one of {}", words.join(", "))));
            }
            Kind::Path => node.value = Value::Text(path::resolve(self.host, &node.position, scalar(node)?)?.display().to_string()),
            Kind::List(item) => list(node)?.iter_mut().for_each(|node| self.check(node, item)),
            Kind::Object(keys) => self.object(node, keys, &[])?,
            Kind::ServiceWith(further) => self.object(node, keys::SERVICE, further)?,
            Kind::Named(value) => map(node)?.values_mut().for_each(|node| self.check(node, value)),
            Kind::Names(value) => {
                if !node.is_map() {
                    list(node)?.iter().try_for_each(|name| scalar(name).map(drop))?;
                    names_to_map(node);
                }
                map(node)?.values_mut().for_each(|node| self.check(node, value));
            }
            Kind::Pairs | Kind::Variables => self.pairs(node, matches!(kind, Kind::Variables))?,
            Kind::Hosts => hosts(node)?,
            Kind::Either(_, mapping) if node.is_map() => self.normalise(node, mapping)?,
            Kind::Either(other, _) => self.normalise(node, other)?,
            Kind::Short(expand, long) => {
                if let Some(text) = node.text() {
                    node.value = expand(node, text)?;
                }
                self.normalise(node, long)?;
            }
            Kind::Ports(item) => self.ports(node, item)?,
            Kind::Volume(long) => self.volume(node, long)?,
            Kind::NotNull(_) if node.is_null() => return Err(node.position.problem("the value is missing", "give one, or remove the key")),
            Kind::NotNull(kind) => self.normalise(node, kind)?,
            Kind::AllowList => allow_list(node)?,
        }
        Ok(())
    }

    fn object(&mut self, node: &mut Node, keys: &[(&str, Kind)], further: &[(&str, Kind)]) -> Result<(), Problem> {
        let known = || keys.iter().chain(further).flat_map(|(names, kind)| names.split(' ').map(move |name| (name, kind)));
        let is_document = node.position.key.is_empty();
        let map = map(node)?;
        for (key, value) in map.iter_mut() {
            match known().find(|(name, _)| name == key) {
                Some((_, kind)) => self.check(value, kind),
                None if key.starts_with("x-") => {}
                None => drop(self.diagnostics.errors.insert(unknown_key(key, value, known().map(|(name, _)| name), is_document))),
            }
            // This is how a later file restores the image's command.
            if value.is_null() && (key == "command" || key == "entrypoint") {
                value.tag = Tag::Reset;
            }
        }
        map.retain(|key, value| !value.is_null() || value.tag != Tag::None || key.starts_with("x-"));
        Ok(())
    }

    fn pairs(&self, node: &mut Node, keeps_null: bool) -> Result<(), Problem> {
        if !node.is_map() {
            let mut pairs = Map::new();
            for item in list(node)?.iter() {
                let hint = "write KEY=VALUE, or leave out the dashes to write KEY: VALUE; quote a value that has `: `";
                let text = item.text().ok_or_else(|| item.position.problem("expected KEY=VALUE", hint))?;
                let (key, value) = text.split_once('=').map_or((text, Value::Null), |(key, value)| (key, Value::Text(value.to_owned())));
                // The keys of a mapping are not interpolated, so this must stay a list.
                if !self.is_interpolated && key.contains('$') {
                    return Ok(());
                }
                pairs.insert(key.to_owned(), Node { tag: item.tag, ..item.derive(value) });
            }
            node.value = Value::Map(pairs);
        }
        for (key, value) in node.entries_mut().filter(|(_, value)| value.tag != Tag::Reset) {
            if key.is_empty() {
                return Err(value.position.problem("the key is empty", "write KEY=VALUE"));
            }
            if !(value.is_null() && keeps_null) {
                value.value = Value::Text(if value.is_null() { "" } else { scalar(value)? }.to_owned());
            }
        }
        Ok(())
    }

    fn ports(&mut self, node: &mut Node, kind: &Kind) -> Result<(), Problem> {
        let items = list(node)?;
        for item in std::mem::take(items) {
            let mut entries = match item.text().filter(|_| !self.awaits_interpolation(&item)) {
                Some(text) => {
                    let entries = short::port_entries(&item, text).map_err(|problem| with_hint(&item, problem));
                    // A range may have been expanded before it was refused.
                    self.budget.spend(if entries.is_err() && text.contains('-') { FILE_BYTES } else { 0 }, &item.position)?;
                    self.diagnostics.check(entries).unwrap_or_default()
                }
                None => vec![item],
            };
            for entry in &mut entries {
                self.budget.spend(entry.size(), &entry.position)?;
                self.check(entry, kind);
            }
            items.extend(entries);
        }
        Ok(())
    }

    fn volume(&mut self, node: &mut Node, kind: &Kind) -> Result<(), Problem> {
        let is_short = node.text().is_some();
        if let Some(text) = node.text() {
            node.value = short::volume(node, text)?;
        }
        self.normalise(node, kind)?;
        if node.text_of("type") != "bind" {
            return Ok(());
        }
        let source = node.text_of("source");
        let is_relative = !source.starts_with(['/', '{']) && !source.contains('\\');
        // The client has no files for a path that only a node can expand.
        let is_of_node = source.starts_with('~') || source.contains("{{") || (!self.is_interpolated && source.contains('$'));
        for (option, _) in
            [("create_host_path", is_short), (RELATIVE_OPTION, is_relative && !is_of_node)].iter().filter(|(_, is_set)| *is_set)
        {
            node.set_default("bind", Value::Null);
            node.get_mut("bind").into_iter().for_each(|bind| bind.set_default(option, Value::Literal("true".to_owned())));
        }
        if is_relative && let Some(source) = node.get_mut("source") {
            self.check(source, &Kind::Path);
        }
        Ok(())
    }

    /// `mode: 440` is the number 440, as in Docker, but seldom what was meant.
    fn warn_of_decimal_mode(&mut self, node: &Node) {
        let Some(text) = node.text().filter(|text| node.position.key.ends_with(".mode") && scalars::is_decimal(node, text)) else { return };
        if let Ok(mode @ 400..) = text.parse::<u32>()
            && text.trim_start_matches('1').chars().all(|digit| "04567".contains(digit))
        {
            let problem =
                node.position.problem(format!("{text} is a decimal number, and means 0{mode:o}"), format!("for octal, write 0{text}"));
            self.diagnostics.warnings.insert(problem);
        }
    }
}

fn unknown_key<'a>(key: &str, value: &Node, known: impl Iterator<Item = &'a str>, is_document: bool) -> Problem {
    let nearest = known.map(|name| (strsim::jaro_winkler(&key.to_lowercase(), name), name)).max_by(|a, b| a.0.total_cmp(&b.0));
    let hint = match (nearest.filter(|(similarity, _)| *similarity > 0.85), misplaced::hint(value)) {
        _ if key.contains('\u{a0}') => "it has a no-break space (U+00A0), as text from web pages does; use spaces".to_owned(),
        // `network` is a key of `build`, but more likely a slip for `networks`.
        (Some((similarity, name)), place) if similarity > 0.95 || place.is_none() => format!("did you mean `{name}`?"),
        (_, Some(place)) => place,
        _ if is_document && value.get("image").or(value.get("build")).is_some() => "services belong under `services:`".to_owned(),
        _ => "check its indentation or remove it; a key of your own must start with `x-`".to_owned(),
    };
    with_hint(value, value.position.problem("unknown key", hint))
}

fn allow_list(node: &mut Node) -> Result<(), Problem> {
    if node.is_null() {
        return Err(node.position.problem("the list has no value", "write `none` to allow nothing, or remove the key to allow everything"));
    }
    let items = list(node)?;
    if let Some(item) = items.iter().find(|item| item.text().is_none() && item.tag != Tag::Reset) {
        let hint = "write the port without a space, as in web:5432, and put an entry with brackets in quotes";
        return Err(item.position.problem("expected a single value", hint));
    }
    if items.iter().all(|item| item.text() == Some("none")) {
        items.clear();
    }
    Ok(())
}

fn hosts(node: &mut Node) -> Result<(), Problem> {
    let mut lines = Vec::new();
    if node.is_map() {
        for (name, addresses) in node.entries_mut() {
            for address in list(addresses)?.iter() {
                lines.push(address.derive_text(format!("{name}:{}", scalar(address)?)));
            }
        }
    } else {
        for line in list(node)?.iter() {
            lines.push(line.derive_text(scalar(line)?));
        }
    }
    node.value = Value::List(lines);
    Ok(())
}

fn scalar(node: &Node) -> Result<&str, Problem> {
    node.text().ok_or_else(|| {
        node.position.problem("expected a single value", "check the indentation; quote a value that has `: ` or starts with { or [")
    })
}

fn map(node: &mut Node) -> Result<&mut Map, Problem> {
    let hint = misplaced::of_setting_as_service(node).unwrap_or("write indented lines of KEY: VALUE below it, without dashes");
    let problem = node.position.problem("expected a mapping", hint);
    node.map_mut().ok_or(problem)
}

fn list(node: &mut Node) -> Result<&mut Vec<Node>, Problem> {
    if node.text().is_some() {
        node.value = Value::List(vec![node.derive(node.value.clone())]);
    }
    if node.items().len() > MAX_ITEMS {
        return Err(node.position.problem(format!("a list has at most {MAX_ITEMS} items"), "remove some, or split the service"));
    }
    if let Some(empty) = node.items().iter().find(|item| item.is_null() && item.tag != Tag::Reset) {
        return Err(empty.position.problem("the item is empty", "remove it, or write \"\" for an empty string"));
    }
    match &mut node.value {
        Value::List(items) => Ok(items),
        _ => Err(node.position.problem("expected a list", "start each item with `- `")),
    }
}
