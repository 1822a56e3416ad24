//! What the child does with a repository.

use std::{fs, io, path::Path, sync::Arc, time::Duration};

use rcon_proto::{Message, v1};
use rcon_types::MutexExt;
use rustic_core::{
    BackupOptions, CheckOptions, ConfigOptions, Credentials, FileType, KeyOptions, LsOptions, OpenStatus, PruneOptions, ReadSubsetOption,
    Repository, RepositoryBackends, RepositoryOptions, RusticResult, repofile::KeyId,
};
use serde_json::{json, to_writer};

use crate::child::{FIRST_READ_ERROR, Operation, Request, Staged};
use crate::{Error, backend::Backend, failure, restore, snapshot, source::Source};

/// rustic does not remove outdated trees from a cache.
const CACHE_LIFETIME: Duration = Duration::from_hours(7 * 24);

pub(crate) fn execute(request: Request, input: Box<dyn io::Read + Send>, output: &mut impl io::Write) -> Result<(), Error> {
    // A check must see what the server has, so it begins with an empty cache of its own.
    let is_check = matches!(request.operation, Operation::Check { .. });
    let cache = if is_check { request.cache.join("check") } else { request.cache };
    let age = fs::metadata(cache.join("CACHEDIR.TAG")).ok().and_then(|tag| tag.modified().ok()?.elapsed().ok());
    if is_check || age > Some(CACHE_LIFETIME) {
        let _ = fs::remove_dir_all(&cache);
    }
    let access = v1::RepositoryAccess::decode(&request.access[..])?;
    let backend = Arc::new(Backend::new(&access.location.clone().unwrap_or_default())?);
    let closed = Repository::new(&RepositoryOptions::default().cache_dir(cache), &RepositoryBackends::new(backend.clone(), None))?;
    match request.operation {
        Operation::Connect { password, may_create } => to_writer(output, &connect(closed, access, &password, may_create)?.encode_to_vec())?,
        Operation::List => to_writer(output, &snapshot::list(&open(closed, &access)?)?)?,
        Operation::Stage { snapshot, directory, parent } => {
            let (root, mut options) = (snapshot::root(&snapshot), BackupOptions::default());
            options.parent_opts.force = directory.is_none();
            if let Some(parent) = parent {
                options.parent_opts.parents.push(parent.snapshot.id.to_hex().to_string());
                backend.held.locked().insert(*parent.snapshot.id, parent.file);
            }
            let source = directory.map_or_else(|| Ok(Source::stream(input, &root)), |directory| Source::directory(&directory, &root))?;
            let repository = open(closed, &access)?.to_indexed_ids()?;
            let mut snapshot = Box::new(snapshot::with_size(repository.archive(&options, &source, *snapshot, &[root])?));
            let has_errors = snapshot.summary.as_ref().is_none_or(|summary| summary.error_count > 0);
            let error = has_errors.then(|| FIRST_READ_ERROR.get().cloned().unwrap_or_default());
            backend.held.locked().clear();
            repository.save_snapshots(vec![(*snapshot).clone()])?;
            let (id, file) = backend.held.locked().pop_first().ok_or("rustic has written no snapshot")?;
            snapshot.id = id.into();
            to_writer(output, &Staged { snapshot, file, error })?;
        }
        Operation::Commit(staged) => to_writer(output, &commit(open(closed, &access)?, &backend, staged)?)?,
        Operation::Restore { id, directory } => to_writer(output, &restore::directory(open(closed, &access)?, &id, &directory)?)?,
        Operation::Read { id } => restore::stream(open(closed, &access)?, &id, output)?,
        Operation::Prune { expired } => to_writer(output, &prune(&open(closed, &access)?, &expired)?)?,
        Operation::Check { part } => to_writer(output, &check(&open(closed, &access)?, part)?)?,
    }
    Ok(())
}

fn connect(closed: Repository<()>, access: v1::RepositoryAccess, password: &str, may_create: bool) -> Result<v1::BackupRepository, Error> {
    let credentials = Credentials::password(password);
    let opened = if closed.config_id()?.is_some() {
        closed.open(&credentials)
    } else if may_create && closed.list::<KeyId>()?.next().is_none() {
        // restic's size of a pack, which is in memory while it is sent.
        let sizes = json!({"set-datapack-size": "16MiB"});
        closed.init(&credentials, &KeyOptions::default(), &serde_json::from_value::<ConfigOptions>(sizes)?)
    } else {
        return Err(failure("that location has no repository, or one without its file `config`").hint("check RESTIC_REPOSITORY").into());
    };
    if opened.as_ref().is_err_and(|error| error.is_incorrect_password()) {
        return Err(failure("wrong password for the backup repository").hint("check RESTIC_PASSWORD").into());
    }
    let repository = opened?;
    let (id, mut state_key) = (repository.config().id.to_hex().to_string(), vec![0; 32]);
    scrypt::scrypt(password.as_bytes(), id.as_bytes(), &scrypt::Params::new(17, 8, 1)?, &mut state_key)?;
    let access = v1::RepositoryAccess { id, master_key: serde_json::to_vec(&repository.key())?.into(), ..access };
    Ok(v1::BackupRepository { access: Some(access), state_key: state_key.into(), ..Default::default() })
}

fn open(closed: Repository<()>, access: &v1::RepositoryAccess) -> Result<Repository<OpenStatus>, Error> {
    let opened = closed.open(&Credentials::Masterkey(serde_json::from_slice(&access.master_key)?)).map_err(failure);
    let hint = "a directory must be mounted on every node; set a new repository with `rconctl swarm update --backup-repo`";
    match opened.map(|repository| (*repository.config().id.to_hex() == *access.id).then_some(repository)) {
        Ok(Some(repository)) => Ok(repository),
        Ok(None) => Err(failure("another repository has replaced the backup repository").hint(hint).into()),
        Err(failure) => Err(failure.during("the backup repository is missing, or another has replaced it").hint(hint).into()),
    }
}

fn commit(repository: Repository<OpenStatus>, backend: &Backend, staged: Vec<Staged>) -> RusticResult<()> {
    // Since the stage, a prune may have set aside old data that these backups use again.
    let repository = repository.to_indexed()?;
    for Staged { snapshot, .. } in &staged {
        for entry in repository.ls(&repository.node_from_path(snapshot.tree, Path::new(""))?, &LsOptions::default())? {
            entry?.1.content.iter().flatten().try_for_each(|id| repository.get_index_entry(id).map(drop))?;
        }
    }
    staged.into_iter().try_for_each(|staged| backend.store.write_bytes(FileType::Snapshot, &staged.snapshot.id, false, staged.file.into()))
}

fn prune(repository: &Repository<OpenStatus>, expired: &[String]) -> RusticResult<()> {
    let mut own = snapshot::list(repository)?;
    own.retain(|snapshot| expired.contains(&snapshot.id.to_hex().to_string()));
    repository.delete_snapshots(&Vec::from_iter(own.iter().map(|snapshot| snapshot.id)))?;
    // Unused data is marked, and deleted 23 hours later. Data that is younger may belong to a running backup, and is not marked.
    let mut options = PruneOptions::default();
    options.keep_pack = options.keep_marked;
    repository.prune(&options, repository.prune_plan(&options)?)
}

/// The first damage, or nothing.
fn check(repository: &Repository<OpenStatus>, part: (u32, u32)) -> Result<String, Error> {
    let options = CheckOptions::default().trust_cache(true).read_data(true).read_data_subset(ReadSubsetOption::IdSubSet(part));
    let damage = match repository.check(options) {
        // rustic does not export the type of the level.
        Ok(results) => results.0.iter().find(|(level, _)| format!("{level:?}") == "Error").map(|(_, error)| error.to_string()),
        Err(error) => Some(error.display_log()),
    };
    // All files of a directory that was unmounted look missing.
    repository.config_id()?.ok_or("the repository has disappeared during the check")?;
    // rustic's advice names its own program.
    Ok(damage.unwrap_or_default().lines().take(1).flat_map(|line| line.split(" To repair").next()).collect())
}
