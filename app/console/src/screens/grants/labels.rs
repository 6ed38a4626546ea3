//! Places the names of services above their columns. A vertical line, called the stem, connects each name to its
//! column. No name may cross another name or a stem.

use std::ops::Range;

/// The width that a label needs in addition to the service's name: a space, and a corner such as `╭` from which a line
/// leads down to the service's column.
pub const CORNER_WIDTH: u16 = 2;

/// A service name that is to be placed above its column in the grant matrix.
#[derive(Clone, Copy, Debug)]
pub struct Name {
    /// The index of this service's column in the grant matrix.
    pub column: usize,
    /// The x coordinate on the screen of this service's column in the grant matrix.
    pub x: u16,
    pub width: u16,
}

/// A service's name, with the position that was chosen for it above the grant matrix.
#[derive(Clone, Copy, Debug)]
pub struct Label {
    pub name: Name,
    /// The line of the label, counted upwards. Level 0 is next to the matrix.
    pub level: u16,
    pub is_left_of_stem: bool,
}

impl Label {
    /// The x range that the label occupies: the name, and the corner that joins it to the vertical line (the stem) down
    /// to its column.
    pub fn cells(self) -> Range<u16> {
        let stem = self.stem();
        let width = self.name.width + CORNER_WIDTH;
        if self.is_left_of_stem { stem.end.saturating_sub(width)..stem.end } else { stem.start..stem.start + width }
    }

    /// The x range, one cell wide, of the vertical line that leads from this label down to its column in the grant
    /// matrix.
    fn stem(self) -> Range<u16> {
        self.name.x..self.name.x + 1
    }

    /// Whether the whole label lies within the x range `bounds`. A label that would extend beyond the left edge of the
    /// screen is recognized by its length, because `cells()` cuts its range off at x = 0.
    fn fits(self, bounds: &Range<u16>) -> bool {
        let cells = self.cells();
        let is_cut_at_screen_edge = cells.len() != usize::from(self.name.width + CORNER_WIDTH);
        !is_cut_at_screen_edge && bounds.start <= cells.start && cells.end <= bounds.end
    }

    /// Whether two labels would overlap, or have no free cell between them. If they are on different lines, only the
    /// stem, the vertical line from the upper label down to its column, can collide with the lower label.
    fn touches(self, other: Self) -> bool {
        let [lower, upper] = if self.level <= other.level { [self, other] } else { [other, self] };
        let obstacle = if lower.level == upper.level { upper.cells() } else { upper.stem() };
        lower.cells().start <= obstacle.end && obstacle.start <= lower.cells().end
    }
}

/// Positions the service names above their columns in the grant matrix, within the x range `bounds` and on at most
/// `levels` lines. Returns `None` if a name does not fit.
pub fn place_all(mut names: Vec<Name>, bounds: &Range<u16>, levels: u16) -> Option<Vec<Label>> {
    names.sort_by_key(|name| name.x);
    let mut labels: Vec<Label> = Vec::new();
    for name in names.into_iter().rev() {
        // Names are placed from right to left. A name that extends to the right of its column goes on the lowest
        // possible line, so that the names placed after it can pass above it. A name that extends to the left goes on
        // the highest possible line, so that those names fit below it.
        let pointing_right = (0..levels).map(|level| Label { name, level, is_left_of_stem: false });
        let pointing_left = (0..levels).rev().map(|level| Label { name, level, is_left_of_stem: true });
        let mut candidates = pointing_right.chain(pointing_left).filter(|label| label.fits(bounds));
        let label = candidates.find(|label| labels.iter().all(|other| !label.touches(*other)))?;
        labels.push(label);
    }
    Some(labels)
}

/// Positions service names above the grant matrix, in the given order. A name is skipped if it does not fit together
/// with those that were accepted before it.
pub fn place_as_many_as_fit(names: impl Iterator<Item = Name>, bounds: &Range<u16>, levels: u16) -> Vec<Label> {
    let mut labels: Vec<Label> = Vec::new();
    for name in names {
        let candidate_names = labels.iter().map(|label| label.name).chain([name]).collect();
        if let Some(new_labels) = place_all(candidate_names, bounds, levels) {
            labels = new_labels;
        }
    }
    labels
}

#[cfg(test)]
mod tests {
    use super::*;

    fn placed(xs: &[u16], levels: u16) -> Vec<(u16, u16, bool)> {
        let names = xs.iter().map(|x| Name { column: 0, x: *x, width: 8 });
        let labels = place_as_many_as_fit(names, &(0..40), levels).into_iter().rev();
        labels.map(|label| (label.name.x, label.level, label.is_left_of_stem)).collect()
    }

    #[test]
    fn close_names_descend_like_stairs_and_distant_ones_share_a_line() {
        assert_eq!(placed(&[0, 2, 4, 20], 3), [(0, 2, false), (2, 1, false), (4, 0, false), (20, 0, false)]);
    }

    #[test]
    fn a_name_at_the_edge_points_left() {
        assert_eq!(placed(&[36, 38], 2), [(36, 0, true), (38, 1, true)]);
    }

    #[test]
    fn the_first_name_always_gets_a_place() {
        assert_eq!(placed(&[2, 0, 4], 1), [(2, 0, false)]);
    }
}
