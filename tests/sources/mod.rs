//! Checks secrets that come from other systems, and the withdrawal of old credentials at those systems.

mod cloud_stores;
mod databases;
mod key_formats;
mod retire_hook;
mod sync;
mod withdrawals;
