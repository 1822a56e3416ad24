//! Failed releases of stacks.

use super::{Kind, Problem, Severity, or};
use crate::{last_line, stack::FailedRelease};

pub fn failed(FailedRelease { stack, number, verdict, restored }: &FailedRelease) -> Problem {
    let (severity, outcome) = match restored {
        Some(restored) => (Severity::Warning, format!("failed and was rolled back to release {restored}")),
        None => (Severity::Error, "has failed".to_owned()),
    };
    let remedy = or(&verdict.hint, format!("Fix the cause and deploy again. `rconctl stack history {stack}` lists its releases."));
    Problem {
        subject: format!("release {stack} {number}"),
        last_line: last_line::of(&verdict.log),
        ..Problem::new(Kind::Update, severity, format!("Release {number} of stack {stack} {outcome}"), &verdict.reason, remedy)
    }
}
