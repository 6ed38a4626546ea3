//! Tests what the lists draw beside their rows.
