//! Defines networks that users create for the services of several stacks.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Network {
    pub name: String,
    /// The network's driver, subnets, labels and so on, in encoded form. This crate only stores the bytes; the managers
    /// encode and decode them.
    #[serde(with = "crate::encoding::bytes")]
    pub settings: Vec<u8>,
    pub created_at_ms: i64,
}
