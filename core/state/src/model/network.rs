//! Defines networks that users create for the services of several stacks. Since format 5.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Network {
    pub name: String,
    /// Driver, subnets, labels and the like. The state only stores them; managers encode and decode them.
    #[serde(with = "crate::encoding::bytes")]
    pub settings: Vec<u8>,
    pub created_at_ms: i64,
}
