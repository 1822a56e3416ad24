//! Services, messages and enums of the proto files, by full name: a definition may move to another file of its package.

use std::{
    fs,
    path::{Path, PathBuf},
};

use protox::prost_reflect::{DescriptorPool, FieldDescriptor, Kind};

use super::facts::Facts;

/// Compiles every proto file below `root`.
pub fn compile(root: &Path) -> DescriptorPool {
    let root = root.canonicalize().unwrap();
    DescriptorPool::from_file_descriptor_set(protox::compile(proto_files(&root), [&root]).unwrap()).unwrap()
}

/// Lists methods, fields and enum values.
pub fn describe(pool: &DescriptorPool) -> Facts {
    let mut facts = Facts::default();
    let stream = |is_streaming| if is_streaming { "stream " } else { "" };
    for service in pool.services() {
        for method in service.methods() {
            let request = format!("{}{}", stream(method.is_client_streaming()), method.input().full_name());
            let response = format!("{}{}", stream(method.is_server_streaming()), method.output().full_name());
            facts.add(method.full_name(), format!("rpc ({request}) returns ({response})"));
        }
    }
    for message in pool.all_messages().filter(|message| !message.is_map_entry()) {
        facts.add(message.full_name(), "message");
        message.fields().for_each(|field| facts.add(field.full_name(), format!("{} = {}", field_type(&field), field.number())));
    }
    for enumeration in pool.all_enums() {
        for value in enumeration.values() {
            facts.add(format!("{}.{}", enumeration.full_name(), value.name()), format!("enum value = {}", value.number()));
        }
    }
    facts
}

fn proto_files(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let files = entries.flat_map(|path| if path.is_dir() { proto_files(&path) } else { vec![path] });
    files.filter(|path| path.extension().is_some_and(|extension| extension == "proto")).collect()
}

fn field_type(field: &FieldDescriptor) -> String {
    let name = match field.kind() {
        Kind::Message(entry) if field.is_map() => {
            return format!("map<{}, {}>", field_type(&entry.map_entry_key_field()), field_type(&entry.map_entry_value_field()));
        }
        Kind::Message(message) => message.full_name().to_owned(),
        Kind::Enum(enumeration) => enumeration.full_name().to_owned(),
        scalar => format!("{scalar:?}").to_lowercase(),
    };
    match field.containing_oneof() {
        _ if field.is_list() => format!("repeated {name}"),
        _ if field.field_descriptor_proto().proto3_optional() => format!("optional {name}"),
        Some(oneof) => format!("oneof {} {name}", oneof.name()),
        None => name,
    }
}

#[test]
fn changes_to_proto_definitions_are_detected_and_moves_between_files_are_not() {
    const PROTO: &str = "syntax = 'proto3'; package p;
        service S { rpc Get(M) returns (M); }
        message M { string name = 1; map<string, uint32> sizes = 2; }
        enum E { ZERO = 0; ONE = 1; }";
    let facts = |file: &str, text: &str| {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join(file), text).unwrap();
        describe(&compile(directory.path()))
    };
    let broken = |from: &str, to: &str| facts("old.proto", PROTO).broken_by(&facts("new.proto", &PROTO.replace(from, to))).join("\n");
    assert_eq!(broken("name = 1;", "name = 1; bool added = 3;"), "");
    for (from, to, expected) in [
        ("name = 1", "name = 3", "p.M.name: was `string = 1`, is `string = 3`"),
        ("name = 1", "title = 1", "p.M.name: was `string = 1`, is gone"),
        ("string name", "bytes name", "p.M.name: was `string = 1`, is `bytes = 1`"),
        ("string name", "repeated string name", "p.M.name: was `string = 1`, is `repeated string = 1`"),
        ("string name", "optional string name", "p.M.name: was `string = 1`, is `optional string = 1`"),
        ("string name = 1;", "oneof id { string name = 1; }", "p.M.name: was `string = 1`, is `oneof id string = 1`"),
        ("uint32", "sint32", "p.M.sizes: was `map<string, uint32> = 2`, is `map<string, sint32> = 2`"),
        ("ONE = 1", "ONE = 2", "p.E.ONE: was `enum value = 1`, is `enum value = 2`"),
        ("returns (M)", "returns (stream M)", "p.S.Get: was `rpc (p.M) returns (p.M)`, is `rpc (p.M) returns (stream p.M)`"),
    ] {
        assert_eq!(broken(from, to), expected);
    }
}
