//! Tests the map of the cluster.
