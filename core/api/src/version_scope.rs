//! Selects one version of a secret, or all of them.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VersionScope {
    All,
    One(u32),
}

impl VersionScope {
    /// Reads a field of the API. Version numbers start at 1, and 0 stands for all versions.
    pub fn from_proto(number: u32) -> Self {
        if number == 0 { Self::All } else { Self::One(number) }
    }

    pub fn to_proto(self) -> u32 {
        self.number().unwrap_or(0)
    }

    pub fn number(self) -> Option<u32> {
        match self {
            Self::All => None,
            Self::One(number) => Some(number),
        }
    }

    pub fn includes(self, number: u32) -> bool {
        self == Self::All || self == Self::One(number)
    }
}
