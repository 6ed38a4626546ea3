//! Checks what wardroom knows about the copies of a value: where they are, who has read them, and whether they are
//! erased.

mod lost_machines;
mod reads;
mod templates;
mod unconfirmed;
