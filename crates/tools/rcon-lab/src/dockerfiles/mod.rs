//! Dockerfiles that rcon and BuildKit both build, and the comparison of the images: files, owners, modes, links and configuration.
//! For the tests and `bench build`.

mod builder;
mod case;
mod description;

pub use builder::{ImageBuilder, Outcome};
pub use case::Case;
pub use description::Description;

use crate::error::LabError;

/// The sixty written cases: one for each feature, then whole projects.
pub fn cases() -> Result<Vec<Case>, LabError> {
    let files = [include_str!("cases.txt"), include_str!("projects.txt")];
    files.into_iter().flat_map(|text| text.split("\n=== ").skip(1)).map(Case::parse).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn there_are_sixty_cases_with_names_of_their_own() {
        let cases = cases().unwrap();
        assert_eq!((cases.len(), cases.iter().map(|case| &case.name).collect::<BTreeSet<_>>().len()), (60, 60));
    }
}
