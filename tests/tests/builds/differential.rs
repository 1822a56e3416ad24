//! Generated Dockerfiles and contexts. Each must give BuildKit's verdict and image. Then its inputs change twice, and each build from the
//! cache must equal one without. docs/testing.md lists the variables that choose seeds and keep BuildKit's results.

use std::{
    env, fs,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    path::{Path, PathBuf},
    sync::Mutex,
    thread,
};

use rcon_lab::{
    DockerEngine,
    dockerfiles::{Case, ImageBuilder, Outcome},
};

use super::generator::Grammar;

/// Seeds that run side by side.
const WORKERS: usize = 3;
/// Seeds that share a build cache. Both engines are pruned after that many.
const BATCH: usize = 50;
const DEFAULT_SEEDS: u64 = 12;
const LONG_SEEDS: u64 = 2_000;

struct Comparison<'a> {
    grammar: Grammar,
    rcon: ImageBuilder<'a>,
    buildkit: ImageBuilder<'a>,
    /// Holds the contexts.
    directory: PathBuf,
    /// Holds BuildKit's outcomes.
    references: PathBuf,
}

/// What one seed has shown.
#[derive(Default)]
struct Trial {
    /// Whether BuildKit has built its first case.
    is_built: bool,
    /// Whether a change of its inputs has changed the outcome.
    is_changed: bool,
    differences: Vec<String>,
}

#[test]
fn generated_dockerfiles_give_buildkits_image_and_the_cache_never_changes_a_result() {
    let Some(cluster) = super::beside_bare_host() else { return };
    let lab = &cluster.lab;
    let engine = DockerEngine::start(lab, "h2").unwrap();
    let Some(buildkit) = super::buildkit(lab, engine.as_ref()) else { return };
    let references = env::var_os("RCON_BUILD_REFERENCES").map_or(lab.directory(), PathBuf::from).join(buildkit.fingerprint().unwrap());
    fs::create_dir_all(&references).unwrap();
    let rcon = ImageBuilder::rcon(lab, "h1").unwrap();
    let comparison = Comparison { grammar: grammar(), rcon, buildkit, directory: lab.directory(), references };

    let trials: Vec<(u64, Trial)> =
        Vec::from_iter(rcon_tests::seeds(DEFAULT_SEEDS, LONG_SEEDS)).chunks(BATCH).flat_map(|batch| comparison.run_batch(batch)).collect();
    let seeds_with = |test: fn(&Trial) -> bool| Vec::from_iter(trials.iter().filter(|(_, trial)| test(trial)).map(|(seed, _)| *seed));
    let (all, built, changed) = (trials.len(), seeds_with(|trial| trial.is_built).len(), seeds_with(|trial| trial.is_changed).len());
    println!("{all} seeds: BuildKit has built {built}, and a change of the inputs has changed the outcome of {changed}");
    let differing = seeds_with(|trial| !trial.differences.is_empty());
    assert!(differing.is_empty(), "{} of {all} seeds differ (RCON_SEED): {differing:?}", differing.len());
    assert!(all > 0, "RCON_SEED is an empty range");
    assert!(all < DEFAULT_SEEDS as usize || (built > all / 2 && changed > all / 5), "too few of the cases test anything");
}

/// Read at run time, so that an edit needs no build. Tests start in the directory of their package.
pub fn grammar() -> Grammar {
    Grammar::parse(&fs::read_to_string("tests/builds/grammar.txt").unwrap())
}

impl Comparison<'_> {
    fn run_batch(&self, seeds: &[u64]) -> Vec<(u64, Trial)> {
        let waiting = Mutex::new(seeds.iter().copied());
        let work = || Vec::from_iter(std::iter::from_fn(|| waiting.lock().unwrap().next()).map(|seed| (seed, self.run_seed(seed))));
        let mut trials: Vec<_> = thread::scope(|scope| {
            [(); WORKERS].map(|()| scope.spawn(work)).into_iter().flat_map(|worker| worker.join().unwrap()).collect()
        });
        trials.sort_by_key(|(seed, _)| *seed);
        self.rcon.prune().and_then(|()| self.buildkit.prune()).unwrap();
        println!("done up to seed {}", seeds[seeds.len() - 1]);
        trials
    }

    fn run_seed(&self, seed: u64) -> Trial {
        let history = self.grammar.history(seed);
        let trial = self.compare(&history).unwrap_or_else(|error| Trial { differences: vec![format!("{error:#}")], ..Trial::default() });
        if !trial.differences.is_empty() {
            let kept = keep(seed, &history, &trial).unwrap();
            println!("RCON_SEED={seed}, kept in {}:\n  {}", kept.display(), trial.differences.join("\n  "));
        }
        trial
    }

    fn compare(&self, history: &[String]) -> anyhow::Result<Trial> {
        let cases = history.iter().map(|text| Case::parse(text)).collect::<Result<Vec<_>, _>>()?;
        let directory = tempfile::tempdir_in(&self.directory)?;
        let context = directory.path().join("context");
        cases[0].write(&context)?;
        let mut cached = vec![self.rcon.build(&context, &cases[0].flags)?];
        for pair in cases.windows(2) {
            pair[1].update(&context, &pair[0])?;
            cached.push(self.rcon.build(&context, &pair[1].flags)?);
        }

        let reference = self.reference(&history[0], &cases[0])?;
        let mut differences = Vec::from_iter(cached[0].differences(&reference).iter().map(|line| format!("0 against BuildKit: {line}")));
        // These come last, because they replace records of the cache.
        for (number, case) in cases.iter().enumerate().skip(1) {
            let (name, expected) =
                if *case == cases[0] { ("0", cached[0].clone()) } else { ("--no-cache", self.build_uncached(&self.rcon, case)?) };
            differences.extend(cached[number].differences(&expected).iter().map(|line| format!("{number} against {name}: {line}")));
        }
        let is_changed = cached.windows(2).any(|pair| !pair[0].differences(&pair[1]).is_empty());
        Ok(Trial { is_built: matches!(reference, Outcome::Built(_)), is_changed, differences })
    }

    /// BuildKit's outcome, from an earlier run if that has left it.
    fn reference(&self, text: &str, case: &Case) -> anyhow::Result<Outcome> {
        let path = self.references.join(format!("{:016x}.json", BuildHasherDefault::<DefaultHasher>::new().hash_one(text)));
        if let Some(outcome) = fs::read(&path).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()) {
            return Ok(outcome);
        }
        let outcome = self.build_uncached(&self.buildkit, case)?;
        fs::write(path, serde_json::to_vec(&outcome)?)?;
        Ok(outcome)
    }

    fn build_uncached(&self, builder: &ImageBuilder<'_>, case: &Case) -> anyhow::Result<Outcome> {
        let directory = tempfile::tempdir_in(&self.directory)?;
        // BuildKit recognises an earlier context by the last part of its path.
        let context = directory.path().join(directory.path().file_name().unwrap());
        case.write(&context)?;
        Ok(builder.build(&context, &format!("--no-cache {}", case.flags))?)
    }
}

/// Writes the differences, and the context and flags of each build, to a directory that outlives the lab.
fn keep(seed: u64, history: &[String], trial: &Trial) -> anyhow::Result<PathBuf> {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("build-seeds/{seed}"));
    if directory.exists() {
        fs::remove_dir_all(&directory)?;
    }
    for (number, text) in history.iter().enumerate() {
        let case = Case::parse(text)?;
        case.write(&directory.join(format!("{number}/context")))?;
        fs::write(directory.join(format!("{number}/flags")), case.flags + "\n")?;
    }
    fs::write(directory.join("differences"), trial.differences.join("\n") + "\n")?;
    Ok(directory)
}
