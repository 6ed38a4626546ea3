//! Builds and changes the spec of a service from the options of `service create`, `update` and `scale`.

pub mod create_spec;
pub mod parse_options;
pub mod scale;
pub mod update_spec;

#[cfg(test)]
mod stack_file_tests;
#[cfg(test)]
mod tests;
