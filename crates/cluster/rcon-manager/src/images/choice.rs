//! Decides where a service's image comes from, and writes it into the specification. Pure.

use rcon_oci::platform::PlatformName;
use rcon_proto::v1::{self, BuildPolicy, ImageResolution};
use rcon_rules::text::printable;
use rcon_types::{
    Failure, FailureKind,
    registry::{ImageParts, with_default_tag},
};

/// An image as a specification has it, or as it was found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Image {
    pub reference: String,
    pub platforms: Vec<String>,
    /// A deploy of the service's stack has built it.
    pub is_built: bool,
    /// A lookup has found it on a node, where it was built or loaded.
    pub is_local_build: bool,
    pub warnings: Vec<String>,
}

/// Where an image comes from.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Choice {
    Take(Image),
    /// The client has yet to build it.
    Build,
    LookUp,
    /// It has this name, and only its platforms are looked up.
    Unpinned(String),
}

/// `asked` is the image of the request, and `current` that of the service.
pub(super) fn choose(asked: &Image, source: &v1::ImageSource, current: Option<&Image>) -> Choice {
    let name = asked.reference.as_str();
    if !source.built.is_empty() {
        return Choice::Take(Image {
            reference: source.built.clone(),
            platforms: source.built_platforms.clone(),
            is_built: true,
            ..Image::default()
        });
    }
    if source.build() == BuildPolicy::Always || (may_build(name, source) && current.is_some_and(|current| current.is_built)) {
        return Choice::Build;
    }
    let unpinned = match (source.resolution(), current.filter(|current| current.is_named_by(name))) {
        (ImageResolution::Changed | ImageResolution::Never, Some(current)) => return Choice::Take(Image::named(&current.reference)),
        (ImageResolution::Always | ImageResolution::Changed, _) => return Choice::LookUp,
        (ImageResolution::Never, None) => with_default_tag(name),
        (ImageResolution::Verbatim, _) => name.to_owned(),
    };
    if asked.platforms.is_empty() { Choice::Unpinned(unpinned) } else { Choice::Take(Image::named(&unpinned)) }
}

/// Whether the client builds the image if its registry does not give it.
pub(super) fn may_build(name: &str, source: &v1::ImageSource) -> bool {
    source.build() == BuildPolicy::IfMissing && ImageParts::of(name).digest.is_none()
}

/// The image of a service after a lookup has failed; none if the client has to build it. `current` is the one that `name` names.
pub(super) fn without_answer(
    name: &str,
    source: &v1::ImageSource,
    current: Option<&Image>,
    failure: &Failure,
) -> Result<Option<Image>, Failure> {
    if may_build(name, source) {
        return Ok(None);
    }
    // A digest cannot have changed its meaning.
    if current.is_some() && ImageParts::of(name).digest.is_some() {
        return Ok(current.cloned());
    }
    let remedy = if current.is_some() {
        "to keep the image that the service runs now, and get no newer one, deploy with `--resolve-image never`"
    } else {
        "`--no-resolve-image` skips the lookup, as does `--resolve-image never` in a deploy"
    };
    let hint = failure.hint.as_ref().map_or_else(|| remedy.to_owned(), |hint| format!("{hint}; {remedy}"));
    // Another kind would tell clients that the cluster is unavailable, or that the service does not exist.
    let refusal = Failure { kind: FailureKind::FailedPrecondition, ..failure.clone() };
    Err(refusal.during(format!("could not resolve image `{name}`")).hint(hint).field("--image"))
}

pub(super) fn image_of(spec: &v1::ServiceSpec) -> Option<&str> {
    Some(&spec.task.as_ref()?.container.as_ref()?.image)
}

impl Image {
    fn named(reference: &str) -> Self {
        Self { reference: reference.to_owned(), ..Self::default() }
    }

    pub(super) fn of(spec: &v1::ServiceSpec) -> Self {
        let placement = spec.task.as_ref().and_then(|task| task.placement.as_ref());
        Self {
            reference: image_of(spec).unwrap_or_default().to_owned(),
            platforms: placement.map(|placement| placement.platforms.clone()).unwrap_or_default(),
            is_built: spec.has_built_image,
            ..Self::default()
        }
    }

    /// Whether it has the tag of `name`, and its digest if that has one.
    pub(super) fn is_named_by(&self, name: &str) -> bool {
        let (wanted, has) = (ImageParts::of(name), ImageParts::of(&self.reference));
        wanted.has_tag_of(&has) && (wanted.digest.is_none() || wanted.digest == has.digest)
    }

    /// Makes it the image of a service that has `current` under the same tag. Platforms that the specification names win. Returns warnings.
    pub(super) fn apply(mut self, spec: &mut v1::ServiceSpec, current: Option<&Self>) -> Vec<String> {
        let is_pinned = |image: &Self| ImageParts::of(&image.reference).digest.is_some();
        if current.is_some_and(is_pinned) && !is_pinned(&self) {
            let (service, tag) = (&spec.name, &self.reference);
            self.warnings.push(format!(
                "service {service} is no longer pinned to a digest; a node that does not pull `{tag}` runs its own copy, however old"
            ));
        }
        let same = current.filter(|current| current.reference == self.reference);
        spec.has_built_image = self.is_built || same.is_some_and(|same| same.is_built);
        let task = spec.task.get_or_insert_default();
        let platforms = &mut task.placement.get_or_insert_default().platforms;
        match platforms.first() {
            Some(wanted) => self.warnings.extend(missing_platform(&spec.name, wanted, &self.platforms)),
            None => *platforms = same.filter(|_| self.platforms.is_empty()).map_or(self.platforms, |same| same.platforms.clone()),
        }
        task.container.get_or_insert_default().image = self.reference;
        self.warnings.iter().map(|warning| printable(warning)).collect()
    }
}

/// A warning if the platform that a service names can run none of those that its image is known to have.
fn missing_platform(service: &str, wanted: &str, available: &[String]) -> Option<String> {
    let runs = |image: PlatformName| {
        // Placement compares no variants. Naming the 64-bit platform is how a 32-bit image gets scheduled on such nodes.
        let any_variant = PlatformName { variant: String::new(), ..image };
        let wanted = PlatformName::parse(wanted, &any_variant.architecture);
        wanted.is_some_and(|wanted| any_variant.distance(&wanted).is_some())
    };
    if available.is_empty() || available.iter().filter_map(|platform| PlatformName::parse(platform, "")).any(runs) {
        return None;
    }
    let available = available.join(", ");
    Some(format!(
        "service {service} has `platform: {wanted}`, but its image is only for {available}; correct `platform`, or build the image for it"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(resolution: ImageResolution, build: BuildPolicy) -> v1::ImageSource {
        v1::ImageSource { resolution: resolution.into(), build: build.into(), ..Default::default() }
    }

    #[test]
    fn a_tag_is_looked_up_unless_the_request_keeps_or_unpins_it() {
        use ImageResolution::{Always, Changed, Never, Verbatim};
        let current = Image::named("web:1@sha256:a");
        for (name, resolution, expected) in [
            ("web:1", Always, Choice::LookUp),
            ("docker.io/library/web:1", Changed, Choice::Take(current.clone())),
            ("web:2", Changed, Choice::LookUp),
            ("web:1@sha256:b", Changed, Choice::LookUp),
            ("web:1", Never, Choice::Take(current.clone())),
            ("web", Never, Choice::Unpinned("web:latest".to_owned())),
            ("web:1", Verbatim, Choice::Unpinned("web:1".to_owned())),
        ] {
            assert_eq!(
                choose(&Image::named(name), &source(resolution, BuildPolicy::Never), Some(&current)),
                expected,
                "{name}, {resolution:?}"
            );
        }
    }

    #[test]
    fn a_service_that_was_once_built_is_built_at_each_deploy() {
        let (pulled, if_missing) = (Image::named("web:1@sha256:a"), source(ImageResolution::Always, BuildPolicy::IfMissing));
        let built = Image { is_built: true, ..pulled.clone() };
        assert_eq!(choose(&Image::named("web:1"), &if_missing, Some(&pulled)), Choice::LookUp);
        assert_eq!(choose(&Image::named("web:2"), &if_missing, Some(&built)), Choice::Build);
        assert_eq!(choose(&Image::named("web:1@sha256:b"), &if_missing, Some(&built)), Choice::LookUp);
        let done = v1::ImageSource { built: built.reference.clone(), ..if_missing };
        assert_eq!(choose(&Image::named("web:1"), &done, None), Choice::Take(built));
    }

    #[test]
    fn without_an_answer_only_a_build_or_the_same_digest_will_do() {
        let (current, failure) = (Image::named("web:1@sha256:a"), Failure::new(FailureKind::Unavailable, "no answer"));
        let outcome = |name, build| without_answer(name, &source(ImageResolution::Always, build), Some(&current), &failure);
        assert_eq!(outcome("web:1", BuildPolicy::IfMissing), Ok(None));
        assert_eq!(outcome("web:1@sha256:a", BuildPolicy::Never), Ok(Some(current.clone())));
        assert_eq!(outcome("web:1", BuildPolicy::Never).unwrap_err().causes, ["no answer"]);
        assert!(outcome("web:1", BuildPolicy::Never).unwrap_err().hint.unwrap().contains("get no newer one"));
    }

    #[test]
    fn a_named_platform_wins_and_gets_a_warning_if_it_cannot_run_the_image() {
        let found = Image { platforms: vec!["linux/arm/v7".to_owned()], ..Image::named("web:1@sha256:a") };
        for (named, expected, warnings) in
            [(None, "linux/arm/v7", 0), (Some("linux/aarch64"), "linux/aarch64", 0), (Some("linux/amd64"), "linux/amd64", 1)]
        {
            let mut spec = v1::ServiceSpec::default();
            spec.task.get_or_insert_default().placement.get_or_insert_default().platforms.extend(named.map(str::to_owned));
            assert_eq!(found.clone().apply(&mut spec, None).len(), warnings, "{named:?}");
            assert_eq!(Image::of(&spec), Image { platforms: vec![expected.to_owned()], ..found.clone() });
        }
    }

    #[test]
    fn the_same_image_keeps_what_is_known_of_it() {
        let current = Image { platforms: vec!["linux/amd64".to_owned()], is_built: true, ..Image::named("web:1@sha256:a") };
        let (mut same, mut unpinned) = (v1::ServiceSpec::default(), v1::ServiceSpec::default());
        assert!(Image::named("web:1@sha256:a").apply(&mut same, Some(&current)).is_empty());
        assert!(Image::named("web:1").apply(&mut unpinned, Some(&current))[0].contains("no longer pinned"));
        assert_eq!([Image::of(&same), Image::of(&unpinned)], [current, Image::named("web:1")]);
    }
}
