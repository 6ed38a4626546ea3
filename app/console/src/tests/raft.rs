//! Tests the screen of the replicated log.
