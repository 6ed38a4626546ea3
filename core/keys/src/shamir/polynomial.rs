//! Evaluates and interpolates the polynomials of Shamir's scheme over GF(256).
//!
//! Each byte of the key has its own random polynomial, whose value at 0 is that byte. Share number N consists of the
//! values of all these polynomials at N.
//!
//! The field is that of `vsss-rs` (the AES polynomial, without tables, so that the time does not depend on the key).
//! Shamir's scheme itself is implemented here, because existing crates use their own random generators and do not wipe
//! the polynomials.

use vsss_rs::Gf256;
use zeroize::Zeroizing;

use crate::random::Random;

/// The 32 random polynomials with which a key is split, one for each of its bytes.
///
/// The coefficients are uniformly random, and may be zero. If zero were excluded, each split of a key would leak a
/// little information about it (RUSTSEC-2024-0398).
pub(super) struct Polynomials {
    /// All coefficients except the constant terms, which are the key. The indices are `[degree - 1][byte of the key]`.
    coefficients: Zeroizing<Vec<[u8; 32]>>,
}

impl Polynomials {
    /// Creates random polynomials of degree `threshold - 1`, so that `threshold` points determine them.
    pub(super) fn random(random: &dyn Random, threshold: u8) -> Self {
        let mut coefficients = Zeroizing::new(vec![[0; 32]; usize::from(threshold) - 1]);
        for row in coefficients.iter_mut() {
            random.fill(row);
        }
        Self { coefficients }
    }

    /// Evaluates the polynomials at the share number `number` with Horner's method, and writes the results to `out`.
    /// `number` must not be 0, because the value at 0 is the key itself.
    pub(super) fn evaluate(&self, key: &[u8; 32], number: u8, out: &mut [u8; 32]) {
        assert_ne!(number, 0, "the value at 0 is the key");
        out.fill(0);
        // Each byte of the key has its own polynomial. A row has their coefficients of one degree, from the highest
        // degree down to the constant terms, which are the key.
        let rows = self.coefficients.iter().rev().chain(std::iter::once(key));
        for row in rows {
            for (value, coefficient) in out.iter_mut().zip(row) {
                *value = (Gf256(*value) * Gf256(number) + Gf256(*coefficient)).0;
            }
        }
    }
}

/// Restores the key by Lagrange interpolation at 0, and writes it to `out`. Each point is a share's number and its
/// values. The numbers must be unique and not 0.
pub(super) fn interpolate(points: &[(u8, &[u8; 32])], out: &mut [u8; 32]) {
    out.fill(0);
    for (number, values) in points {
        // The weight of a point is the value at 0 of its Lagrange basis polynomial.
        let weight = points
            .iter()
            .filter(|(other, _)| other != number)
            .map(|(other, _)| Gf256(*other) / (Gf256(*other) - Gf256(*number)))
            .fold(Gf256(1), |product, factor| product * factor);
        for (sum, value) in out.iter_mut().zip(values.iter()) {
            *sum = (Gf256(*sum) + weight * Gf256(*value)).0;
        }
    }
}
