//! Tests the screens that combine several kinds of object.
