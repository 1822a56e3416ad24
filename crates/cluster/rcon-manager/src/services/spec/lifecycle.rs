//! Checks and normalises what a node does for a task besides running its command: seeds and hooks.

use rcon_proto::v1::{self, mount::Source};
use rcon_types::{Failure, registry::check_image};

use super::check;

/// The most hooks of each kind.
const MAX_HOOKS: usize = 32;
/// The most digits of a seed's digest.
const MAX_DIGEST: usize = 128;

pub(super) fn normalise(task: &mut v1::TaskSpec) -> Result<(), Failure> {
    // A seed goes with its mount, which also limits their number.
    let mounts = task.container.as_ref().map_or(&[][..], |container| &container.mounts);
    task.seeds.retain(|seed| mounts.iter().any(|mount| mount.target == seed.target && matches!(mount.source, Some(Source::Volume(_)))));
    task.seeds.sort_by(|a, b| a.target.cmp(&b.target));
    check(task.seeds.is_sorted_by(|a, b| a.target < b.target), "--mount", "a volume is filled twice")?;
    for seed in &task.seeds {
        let is_digest = (1..=MAX_DIGEST).contains(&seed.digest.len()) && seed.digest.bytes().all(|byte| byte.is_ascii_hexdigit());
        let is_pinned = seed.image.contains('@') && check_image(&seed.image).is_ok();
        check(is_digest && is_pinned, "--mount", format!("the files for `{}` lack an image or a digest", seed.target.escape_debug()))?;
    }
    for (field, hooks) in [("post_start", &task.post_start), ("pre_stop", &task.pre_stop)] {
        check(hooks.len() <= MAX_HOOKS, field, format!("it has at most {MAX_HOOKS} commands"))?;
        for v1::Hook { command, workdir, env, .. } in hooks.iter().cloned() {
            check(command.first().is_some_and(|program| !program.is_empty()), field, "a command is empty")?;
            let process = v1::CreateContainerRequest { command, workdir, env, ..Default::default() };
            rcon_request::check(&process).map_err(|failure| failure.in_field(field))?;
        }
    }
    Ok(())
}
