//! `--filter` of the verbs for images.

use rcon_proto::v1;
use rcon_rules::filters::Filters;
use rcon_types::{
    Failure,
    filter::{Pattern, matches_any},
};

use crate::invalid;

/// Which rows `image ls` shows.
#[derive(Debug)]
pub struct Shown {
    filters: Filters,
    references: Vec<Pattern>,
    dangling: Option<bool>,
    until_ms: Option<u64>,
}

impl Shown {
    /// From `KEY=VALUE` texts. A `reference` is REPOSITORY[:TAG], with the wildcards `*`, `?` and `[…]`.
    ///
    /// # Errors
    /// When a key is unknown, or a value is malformed.
    pub fn parse(texts: &[String], now_ms: u64) -> Result<Self, Failure> {
        let filters = Filters::parse(texts, &["before", "dangling", "label", "label!", "reference", "since", "until"])?;
        filters.require("dangling", &["true", "false", "1", "0"])?;
        let dangling = filters.values("dangling").last().map(|value| matches!(value, "true" | "1"));
        let until_ms = filters.until_ms(now_ms)?.into_iter().min();
        Ok(Self { references: filters.patterns("reference", Pattern::glob)?, dangling, until_ms, filters })
    }

    /// Those of `all` that are shown, in their order.
    pub fn apply(&self, all: Vec<v1::ImageView>) -> Result<Vec<v1::ImageView>, Failure> {
        let made = |name: &str| {
            let is_it = |image: &&v1::ImageView| {
                let id = image.id.strip_prefix("sha256:").unwrap_or(&image.id);
                let asked = name.strip_prefix("sha256:").unwrap_or(name);
                image.references.iter().any(|reference| reference == name || *reference == format!("{name}:latest"))
                    || (asked.len() >= 4 && id.starts_with(asked))
            };
            all.iter()
                .find(is_it)
                .map(|image| image.created_ms)
                .ok_or_else(|| invalid(format!("there is no image `{name}`")).in_field("--filter"))
        };
        let before = self.filters.values("before").map(made).collect::<Result<Vec<_>, _>>()?;
        let since = self.filters.values("since").map(made).collect::<Result<Vec<_>, _>>()?;
        let is_between =
            |image: &v1::ImageView| before.iter().all(|time| image.created_ms < *time) && since.iter().all(|time| image.created_ms > *time);
        Ok(all.into_iter().filter(|image| self.image(image) && is_between(image)).collect())
    }

    /// Whether an image is shown at all, whatever others there are.
    pub fn image(&self, image: &v1::ImageView) -> bool {
        self.dangling.is_none_or(|dangling| image.references.is_empty() == dangling)
            && self.until_ms.is_none_or(|until| image.created_ms < until)
            && self.filters.match_labels(&image.labels)
            && (!self.filters.has("reference") || image.references.iter().any(|reference| self.reference(reference)))
    }

    /// Whether one of its names is.
    pub fn reference(&self, reference: &str) -> bool {
        let repository = reference.rsplit_once(':').map_or(reference, |(repository, _)| repository);
        matches_any(&self.references, reference) || matches_any(&self.references, repository)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_are_shown_by_name_label_and_whether_they_have_one() {
        let image = v1::ImageView {
            references: vec!["team/web:1".into(), "web:2".into()],
            labels: [("tier".to_owned(), "front".to_owned())].into(),
            ..Default::default()
        };
        let shown = |name: Option<&str>, filters: &[&str]| {
            let filters: Vec<_> =
                filters.iter().map(|&filter| filter.to_owned()).chain(name.map(|name| format!("reference={name}"))).collect();
            Shown::parse(&filters, 0).unwrap()
        };
        assert!(shown(Some("web"), &[]).image(&image) && !shown(Some("web"), &[]).reference("team/web:1"));
        assert!(shown(None, &["reference=*/web:*"]).image(&image) && !shown(None, &["reference=w*:3"]).image(&image));
        assert!(shown(None, &["label=tier", "label=tier=front"]).image(&image) && !shown(None, &["label=tier=back"]).image(&image));
        assert!(shown(None, &["label!=tier=back"]).image(&image) && !shown(None, &["label!=tier"]).image(&image));
        assert!(!shown(None, &["dangling=true"]).image(&image));
        let older = v1::ImageView { id: "sha256:abcd12".into(), ..Default::default() };
        let younger = v1::ImageView { references: vec!["db:latest".into()], created_ms: 2, ..Default::default() };
        let all = vec![older, v1::ImageView { created_ms: 1, ..image }, younger];
        let count = |filters: &[&str]| shown(None, filters).apply(all.clone()).map(|images| images.len());
        assert_eq!(count(&["since=abcd", "before=db"]).unwrap(), 1);
        assert_eq!(count(&["since=db"]).unwrap(), 0);
        assert_eq!(count(&["until=0.001", "until=5"]).unwrap(), 1, "the earliest counts");
        assert!(count(&["since=nobody"]).is_err());
        assert!(Shown::parse(&["colour=red".to_owned()], 0).is_err());
    }

    #[test]
    fn a_reference_pattern_matches_the_name_with_or_without_its_tag() {
        for (pattern, expected) in [("w?b", true), ("[t-w]eb:l*", true), ("*latest", true), ("web:1", false), ("we", false)] {
            assert_eq!(Shown::parse(&[format!("reference={pattern}")], 0).unwrap().reference("web:latest"), expected, "{pattern}");
        }
    }

    fn like(pattern: &str, text: &str) -> bool {
        Pattern::glob(pattern).unwrap().matches(text)
    }

    #[test]
    fn a_star_matches_within_one_path_component_and_never_backtracks() {
        for (pattern, text, expected) in [
            ("*", "", true),
            ("a*a", "a", false),
            ("a*b*c", "abbcc", true),
            ("a**c", "ac", true),
            ("*", "a/b", false),
            ("*b*/c", "ab/c", true),
        ] {
            assert_eq!(like(pattern, text), expected, "{pattern} {text}");
        }
        assert!(!like(&format!("{}b*", "*a".repeat(100)), &"a".repeat(255)));
    }
}
