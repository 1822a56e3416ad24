//! The result of `network doctor`.

use rcon_proto::v1::{self, check::Outcome};
use serde_json::{Value, json};

/// One verdict for each path, with the checks that led to it.
pub fn verdicts(examination: v1::Examination) -> Vec<Value> {
    let check = |check: &v1::Check| {
        let outcome = match check.outcome() {
            Outcome::Ok => "ok",
            Outcome::Bad => "bad",
            Outcome::Skipped | Outcome::Unspecified => "skipped",
        };
        json!({"what": check.what, "outcome": outcome, "detail": check.detail})
    };
    let verdict = |pair: v1::ExaminedPair| {
        let checks: Vec<Value> = pair.checks.iter().map(check).collect();
        json!({"code": pair.code, "text": pair.verdict, "hint": pair.hint, "checks": checks})
    };
    examination.pairs.into_iter().map(verdict).collect()
}
