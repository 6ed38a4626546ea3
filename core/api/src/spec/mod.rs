//! Completes and checks the spec of a service.

mod defaults;
pub mod mistakes;
mod risks;
