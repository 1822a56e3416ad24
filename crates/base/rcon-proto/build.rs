//! Compiles `proto/rcon/v1/*.proto` with protox, so that no protoc is needed, and the table of the fields that the replicated state has.

use std::{
    collections::BTreeMap,
    error::Error,
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
};

use protox::prost_reflect::{DescriptorPool, Kind, MessageDescriptor};

/// What is written to the managers' log, and what they must have the same of.
const REPLICATED: [&str; 2] = ["Txn", "StateSnapshot"];

/// They have secrets; `src/redacted.rs` says how they show themselves.
const SECRET: [&str; 23] = [
    "Alerting",
    "UpdateAlertsRequest",
    "BackupKeys",
    "BuildHead",
    "Cluster",
    "JoinToken",
    "GetJoinTokenResponse",
    "UpdateClusterResponse",
    "GetUnlockKeyResponse",
    "RotateAuthorityRequest",
    "SwarmUnlockRequest",
    "SwarmInitRequest",
    "SwarmInitResponse",
    "SwarmJoinRequest",
    "JoinRequest",
    "RegistryLogin",
    "SecretData",
    "PutSecretRequest",
    "AcmeOrder",
    "AcmeAccount",
    "CreateCertificateRequest",
    "CertificateKey",
    "StoreCertificateRequest",
];

fn main() -> Result<(), Box<dyn Error>> {
    let root = PathBuf::from(std::env::var("CARGO_MANIFEST_DIR")?).join("../../../proto");
    // Relative to the crate: another checkout with the same target directory need not build this again.
    println!("cargo:rerun-if-changed=../../../proto");
    let mut files = fs::read_dir(root.join("rcon/v1"))?.map(|entry| entry.map(|entry| entry.path())).collect::<Result<Vec<_>, _>>()?;
    files.retain(|file| file.extension().is_some_and(|extension| extension == "proto"));
    files.sort();
    let descriptors = protox::compile(files, [&root])?;
    let pool = DescriptorPool::from_file_descriptor_set(descriptors.clone())?;
    let levels = Levels::read(&root.join("rcon/v1/levels.txt"))?;
    fs::write(PathBuf::from(std::env::var("OUT_DIR")?).join("levels.rs"), table(&pool, &levels)?)?;
    let secret = SECRET.map(|name| format!(".rcon.v1.{name}"));
    let mut config = prost_build::Config::new();
    // A leader holds several copies of each task, most of them without these.
    config.boxed(".rcon.v1.TaskStatus.listening").boxed(".rcon.v1.TaskOrigin.listen_wait");
    config.skip_debug(secret).bytes(["."]).btree_map(["."]).compile_fds(descriptors)?;
    Ok(())
}

/// The feature level of each field, by message and field.
struct Levels(BTreeMap<(String, String), u32>);

impl Levels {
    fn read(path: &Path) -> Result<Self, Box<dyn Error>> {
        let (mut levels, mut level) = (BTreeMap::new(), 0);
        for line in fs::read_to_string(path)?.lines().filter(|line| !line.starts_with('#')) {
            let mut words = line.split_whitespace();
            match words.next() {
                Some("level") => level = words.next().ok_or("a level needs its number")?.parse()?,
                Some(message) => levels.extend(words.map(|field| ((message.to_owned(), field.to_owned()), level))),
                None => {}
            }
        }
        Ok(Self(levels))
    }
}

/// The table as Rust: for each message that the state is made of, its fields.
fn table(pool: &DescriptorPool, levels: &Levels) -> Result<String, Box<dyn Error>> {
    let named = |name: &str| pool.get_message_by_name(&format!("rcon.v1.{name}")).ok_or(format!("there is no message {name}"));
    let mut messages: Vec<MessageDescriptor> = REPLICATED.iter().map(|name| named(name)).collect::<Result<_, _>>()?;
    let (mut text, mut missing, mut position) = ("&[\n".to_owned(), String::new(), 0);
    while let Some(message) = messages.get(position).cloned() {
        writeln!(text, "Fields {{ message: {:?}, fields: &[", message.name())?;
        for field in message.fields() {
            let nested = match field.kind() {
                Kind::Message(nested) if !field.is_map() => Some(messages.iter().position(|known| *known == nested).unwrap_or_else(|| {
                    messages.push(nested);
                    messages.len() - 1
                })),
                _ => None,
            };
            let level = levels.0.get(&(message.name().to_owned(), field.name().to_owned())).copied().unwrap_or_default();
            if level == 0 {
                write!(missing, " {}.{}", message.name(), field.name())?;
            }
            writeln!(text, "Field {{ number: {}, level: {level}, nested: {nested:?} }},", field.number())?;
        }
        text.push_str("] },\n");
        position += 1;
    }
    if !missing.is_empty() {
        return Err(
            format!("fields of the replicated state without a level in proto/rcon/v1/levels.txt, which says what to do:{missing}").into()
        );
    }
    text.push(']');
    Ok(text)
}
