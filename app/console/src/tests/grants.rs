//! Tests the matrix of grants and the tree of readers.
