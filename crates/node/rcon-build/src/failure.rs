//! Why a running build failed: in rcon's words, and as data for the Docker API, which has its own.

use rcon_types::{Failure, FailureKind};

use crate::progress::Heading;

/// The exit code of a process that SIGKILL has ended.
const KILLED: i32 = 137;

/// The failure of a build that has started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BuildFailure {
    /// For the user.
    pub failure: Box<Failure>,
    /// For programs.
    pub cause: Cause,
}

/// The failures that clients tell apart.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cause {
    /// The program of a `RUN` step has failed.
    Exit {
        /// The program and its arguments.
        arguments: Vec<String>,
        /// Not 0.
        code: i32,
    },
    /// A source of a step does not exist.
    MissingSource {
        /// `COPY`, `ADD` or `RUN`.
        keyword: String,
        /// Relative to the root of the source.
        path: String,
        /// Whether the source is a context, rather than a stage or an image.
        is_in_context: bool,
    },
    /// A base image could not be pulled.
    Pull {
        /// Its name.
        image: String,
        /// As a pull reports it.
        failure: Box<Failure>,
    },
    /// Anything else.
    Other,
}

impl BuildFailure {
    /// A failure with its cause.
    #[must_use]
    pub fn new(failure: Failure, cause: Cause) -> Self {
        Self { failure: Box::new(failure), cause }
    }

    /// The failure of a program that has exited with `code`.
    #[must_use]
    pub fn exit(arguments: &[String], code: i32) -> Self {
        let mut failure = Failure::new(FailureKind::FailedPrecondition, format!("the command failed with exit status {code}"));
        failure.hint = (code == KILLED).then(|| "it was killed, perhaps for lack of memory".to_owned());
        Self::new(failure, Cause::Exit { arguments: arguments.to_vec(), code })
    }

    /// Names the step, and its line in the file `dockerfile`.
    #[must_use]
    pub fn at(self, heading: &Heading<'_>, dockerfile: &str) -> Self {
        let Heading { step: (step, steps), line, .. } = *heading;
        let failure = self.failure.during(format!("the build failed at step {step}/{steps}, `{}` ({dockerfile}:{line})", heading.quoted()));
        // The request was valid, and clients exit with 1 whatever is wrong with a step.
        let is_of_dockerfile = matches!(failure.kind, FailureKind::InvalidArgument | FailureKind::NotFound);
        let kind = if is_of_dockerfile { FailureKind::FailedPrecondition } else { failure.kind };
        Self::new(Failure { kind, exit_code: None, ..failure }, self.cause)
    }
}

impl From<Failure> for BuildFailure {
    fn from(failure: Failure) -> Self {
        Self::new(failure, Cause::Other)
    }
}
