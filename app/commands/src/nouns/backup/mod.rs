//! `wardroom backup`: `create` writes a backup, `schedule` lets the leader do that and lists all, `restore` verifies or
//! restores one, `export` writes its values as files, and [`credential`] reads what decrypts it.

pub(crate) mod create;
pub mod credential;
pub(crate) mod export;
pub(crate) mod restore;
pub(crate) mod schedule;
