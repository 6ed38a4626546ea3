//! Defines the `object` and `detail` fields of the audit records about the unlock key. For each type, `Display` writes
//! the text that is stored.

use std::fmt;

/// The sequence number of an unlock key. Audit records about the key have it as their object, written like `epoch 3`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnlockEpoch(pub u32);

impl UnlockEpoch {
    pub fn parse(object: &str) -> Option<Self> {
        let epoch = object.strip_prefix("epoch ")?.parse().ok()?;
        Some(Self(epoch))
    }
}

impl fmt::Display for UnlockEpoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "epoch {}", self.0)
    }
}

/// The detail of a `cluster.autolock` record that turns autolock on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AutolockTurnedOn {
    /// The sequence number of the new unlock key.
    pub epoch: u32,
    /// The number of the order to replace the managers' data-encryption keys (DEKs) that was given together with the
    /// new unlock key. Only some older audit records contain it.
    pub dek_order: Option<u64>,
}

impl AutolockTurnedOn {
    pub fn parse(detail: &str) -> Option<Self> {
        let numbers = detail.strip_prefix("off -> on: unlock key epoch ")?;
        let Some((epoch, dek_order)) = numbers.split_once(", DEK order ") else {
            return Some(Self { epoch: numbers.parse().ok()?, dek_order: None });
        };
        Some(Self { epoch: epoch.parse().ok()?, dek_order: Some(dek_order.parse().ok()?) })
    }
}

impl fmt::Display for AutolockTurnedOn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "off -> on: unlock key epoch {}", self.epoch)?;
        if let Some(dek_order) = self.dek_order {
            write!(f, ", DEK order {dek_order}")?;
        }
        Ok(())
    }
}

/// The detail of an `unlock-key.read` record: the form in which the key was handed out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnlockKeyForm {
    Whole,
    /// The key was split into `shares` parts, and any `threshold` of them unlock a manager.
    Shares {
        shares: u32,
        threshold: u32,
    },
}

impl UnlockKeyForm {
    /// Parses `whole`, or a text such as `in 5 shares, of which 3 open` for a key that any 3 of its 5 shares restore.
    pub fn parse(detail: &str) -> Option<Self> {
        if detail == "whole" {
            return Some(Self::Whole);
        }
        let numbers = detail.strip_prefix("in ")?.strip_suffix(" open")?;
        let (shares, threshold) = numbers.split_once(" shares, of which ")?;
        Some(Self::Shares { shares: shares.parse().ok()?, threshold: threshold.parse().ok()? })
    }
}

impl fmt::Display for UnlockKeyForm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Whole => f.write_str("whole"),
            Self::Shares { shares, threshold } => write!(f, "in {shares} shares, of which {threshold} open"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{AutolockTurnedOn, UnlockEpoch, UnlockKeyForm};

    #[test]
    fn epochs_are_written_and_read_as_released() {
        assert_eq!(UnlockEpoch(2).to_string(), "epoch 2");
        assert_eq!(UnlockEpoch::parse("epoch 2"), Some(UnlockEpoch(2)));

        for (dek_order, stored) in
            [(None, "off -> on: unlock key epoch 2"), (Some(1), "off -> on: unlock key epoch 2, DEK order 1")]
        {
            let turned_on = AutolockTurnedOn { epoch: 2, dek_order };
            assert_eq!(turned_on.to_string(), stored);
            assert_eq!(AutolockTurnedOn::parse(stored), Some(turned_on));
        }
        assert_eq!(AutolockTurnedOn::parse("on -> off"), None);
    }

    #[test]
    fn forms_are_written_and_read_as_released() {
        for (form, stored) in [
            (UnlockKeyForm::Whole, "whole"),
            (UnlockKeyForm::Shares { shares: 5, threshold: 3 }, "in 5 shares, of which 3 open"),
        ] {
            assert_eq!(form.to_string(), stored);
            assert_eq!(UnlockKeyForm::parse(stored), Some(form));
        }
    }
}
