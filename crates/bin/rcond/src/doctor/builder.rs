//! Whether this host can build images. One that cannot is still fit to run them.

use std::path::Path;

use rcon_agent::operations::{BuildSettings, Buildah};

use super::judge::{Finding, Verdict};

const SUBJECT: &str = "builds";

/// Runs the configured builder, as a build does first.
pub fn finding(program: &Path) -> Finding {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return Finding::unknown(SUBJECT, format!("could not run `{}`: {error}", program.display())),
    };
    match runtime.block_on(Buildah::find(program.to_owned())) {
        Ok(buildah) => Finding::ok(SUBJECT, format!("Buildah {} builds images", buildah.version)),
        Err(failure) => Finding {
            subject: SUBJECT,
            // Buildah is optional, unless the configuration names one.
            verdict: if program == BuildSettings::default().program { Verdict::Ok } else { Verdict::Warning },
            message: format!("{}: {}", failure.message, failure.causes.join(": ")),
            fix: failure.hint,
        },
    }
}
