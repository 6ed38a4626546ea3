//! Draws what several screens have in common.

pub mod details;
pub mod frame;
pub mod layout;
pub mod list;
pub mod page;
pub mod strips;
pub mod swarm;
pub mod tabs;
pub mod text;
pub mod tips;
