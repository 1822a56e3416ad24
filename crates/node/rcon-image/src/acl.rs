//! POSIX access control lists, as the extended attributes that hold them (include/uapi/linux/posix_acl_xattr.h).

/// The list that decides who has access to a file.
pub(crate) const ACCESS: &[u8] = b"system.posix_acl_access";
/// The list that a directory gives to new files.
pub(crate) const DEFAULT: &[u8] = b"system.posix_acl_default";

const HEADER_BYTES: usize = 4;
const NAMED_USER: u16 = 0x02;
const NAMED_GROUP: u16 = 0x08;

pub(crate) fn is_acl(name: &[u8]) -> bool {
    name == ACCESS || name == DEFAULT
}

/// Translates the users and groups that the lists among these attributes name.
pub(crate) fn map_ids(attributes: &mut [(Vec<u8>, Vec<u8>)], user: impl Fn(u32) -> u32, group: impl Fn(u32) -> u32) {
    for (_, list) in attributes.iter_mut().filter(|(name, _)| is_acl(name)) {
        // An entry is a tag, permissions and an id: 16, 16 and 32 bits, little-endian.
        for [tag_low, tag_high, _, _, id @ ..] in list.get_mut(HEADER_BYTES..).unwrap_or_default().as_chunks_mut::<8>().0 {
            match u16::from_le_bytes([*tag_low, *tag_high]) {
                NAMED_USER => *id = user(u32::from_le_bytes(*id)).to_le_bytes(),
                NAMED_GROUP => *id = group(u32::from_le_bytes(*id)).to_le_bytes(),
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(user: u8, group: u8) -> Vec<u8> {
        [&[2, 0, 0, 0][..], &[1, 0, 7, 0, 255, 255, 255, 255], &[2, 0, 7, 0, user, 0, 0, 0], &[8, 0, 5, 0, group, 0, 0, 0]].concat()
    }

    #[test]
    fn only_the_named_users_and_groups_of_lists_are_translated() {
        let mut attributes = [(ACCESS.to_vec(), list(1, 2)), (b"user.note".to_vec(), list(1, 2)), (DEFAULT.to_vec(), vec![2])];
        map_ids(&mut attributes, |user| user + 100, |group| group + 200);
        assert_eq!(attributes.map(|(_, value)| value), [list(101, 202), list(1, 2), vec![2]]);
    }
}
