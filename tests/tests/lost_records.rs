//! A missing, empty or older store of records deletes and kills nothing.
