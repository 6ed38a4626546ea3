//! Tests what each command changes, and when it is refused.

mod admit;
mod autolock;
mod bootstrap;
mod cluster_settings;
mod cost;
mod dek_order;
mod format4;
mod format5;
mod format6;
mod format7;
mod manager_keys;
mod memory;
mod node_removal;
mod node_role;
mod report;
mod retention;
mod root;
mod rotation;
mod rotation_steering;
mod secret;
mod secret_policy;
mod service;
mod service_update;
mod shred;
mod task;
mod task_files;
