//! Checks the commands that give secrets to programs outside services: `run`, `env` and `render`, also on runners.

mod env_and_render;
mod on_change;
mod run;
mod runner;
