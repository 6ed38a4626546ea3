//! Draws what several screens have in common.

pub mod details;
pub mod frame;
pub mod layout;
pub mod list;
pub mod strips;
pub mod swarm;
pub mod tabs;
pub mod tips;
