//! The format of the replicated state and of the protocol between nodes. Messages carry it as `feature_level`.
//!
//! Only `rcon_state::migrate`, the filter for outdated nodes and the check of clients compare it.

/// The format of this build.
pub const CURRENT: u32 = 8;
/// The format of the previous release, from which a running cluster is upgraded.
pub const PREVIOUS: u32 = 7;

#[cfg(test)]
mod tests {
    use protox::{Compiler, prost_reflect::Kind};

    /// Only operations that `rcon_state::migrate::admits` refuses before the migration carry these.
    const SPECIFICATIONS: [&str; 3] = ["Service", "ServiceSpec", "Network"];

    #[test]
    fn what_is_written_before_the_migration_gains_no_field_unnoticed() {
        let mut compiler = Compiler::new([concat!(env!("CARGO_MANIFEST_DIR"), "/../../../proto")]).unwrap();
        let pool = compiler.open_file("rcon/v1/state.proto").unwrap().descriptor_pool();
        let (mut messages, mut fields) = (vec![pool.get_message_by_name("rcon.v1.Txn").unwrap()], 0);
        let mut position = 0;
        while let Some(message) = messages.get(position).cloned() {
            for field in message.fields() {
                fields += 1;
                if let Kind::Message(nested) = field.kind()
                    && !(field.is_map() || SPECIFICATIONS.contains(&nested.name()) || messages.contains(&nested))
                {
                    messages.push(nested);
                }
            }
            position += 1;
        }
        assert_eq!(
            fields, 592,
            "a manager of the previous format drops a new field, and then has another state: make `rcon_state::migrate` refuse or clear \
             the field before the migration, and then update this number"
        );
    }
}
