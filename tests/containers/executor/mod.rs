//! Calls the container executor directly, with this host's Docker Engine and an image built from the host's busybox.

mod engine_down;
mod files;
mod fixture;
mod lifecycle;
mod plaintext;
