//! Tests the layers of keys, and what a thief would get.
