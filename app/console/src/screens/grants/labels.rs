//! Places the names of services above their columns, so that no name crosses another name or the stem of one.

use std::ops::Range;

/// The corner and the space before a name.
pub const CORNER: u16 = 2;

/// A name that wants a place.
#[derive(Clone, Copy, Debug)]
pub struct Name {
    /// The index of its column, and where that is on the screen.
    pub column: usize,
    pub x: u16,
    pub width: u16,
}

#[derive(Clone, Copy, Debug)]
pub struct Label {
    pub name: Name,
    /// 0 is the line next to the matrix.
    pub level: u16,
    pub is_left_of_stem: bool,
}

impl Label {
    /// The cells of the name and its corner.
    pub fn cells(self) -> Range<u16> {
        let Name { x, width, .. } = self.name;
        if self.is_left_of_stem { (x + 1).saturating_sub(width + CORNER)..x + 1 } else { x..x + width + CORNER }
    }

    fn fits(self, room: &Range<u16>) -> bool {
        let cells = self.cells();
        cells.len() == usize::from(self.name.width + CORNER) && room.start <= cells.start && cells.end <= room.end
    }

    /// A name keeps a free cell at both sides.
    fn touches(self, other: Self) -> bool {
        let [lower, upper] = if self.level <= other.level { [self, other] } else { [other, self] };
        let obstacle = if lower.level == upper.level { upper.cells() } else { upper.name.x..upper.name.x + 1 };
        lower.cells().start <= obstacle.end && obstacle.start <= lower.cells().end
    }
}

/// Returns `None` unless all names fit on so many lines.
pub fn place_all(mut names: Vec<Name>, room: &Range<u16>, levels: u16) -> Option<Vec<Label>> {
    names.sort_by_key(|name| name.x);
    let mut placed: Vec<Label> = Vec::new();
    for name in names.into_iter().rev() {
        // The names that come later are further left. They pass over a low name, and under a high one that points left.
        let right = (0..levels).map(|level| Label { name, level, is_left_of_stem: false });
        let left = (0..levels).rev().map(|level| Label { name, level, is_left_of_stem: true });
        let mut choices = right.chain(left).filter(|label| label.fits(room));
        placed.push(choices.find(|label| placed.iter().all(|other| !label.touches(*other)))?);
    }
    Some(placed)
}

/// Leaves out the names for which earlier ones leave no room.
pub fn place_most(names: impl Iterator<Item = Name>, room: &Range<u16>, levels: u16) -> Vec<Label> {
    let mut placed: Vec<Label> = Vec::new();
    for name in names {
        let wanted = placed.iter().map(|label| label.name).chain([name]).collect();
        if let Some(labels) = place_all(wanted, room, levels) {
            placed = labels;
        }
    }
    placed
}

#[cfg(test)]
mod tests {
    use super::*;

    fn placed(xs: &[u16], levels: u16) -> Vec<(u16, u16, bool)> {
        let names = xs.iter().map(|x| Name { column: 0, x: *x, width: 8 });
        let labels = place_most(names, &(0..40), levels).into_iter().rev();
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
