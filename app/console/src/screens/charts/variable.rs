//! Draws the selected variable with a branch for each environment, and says what is known about its values.

use ratatui::layout::Rect;
use wardroom_api::v1::Secret;
use wardroom_view::{format, history, time};

use super::diagram::fan;
use crate::model::Model;
use crate::rows::Selection;
use crate::rows::lists::secrets::variables::{Comparison, with_same_value};
use crate::screens::{Canvas, secret};
use crate::theme::{Tone, sign};
use crate::widgets::{Text, below, dim, plain, strong, toned, warning};

/// The number of symbols for the longest value.
const MASK_WIDTH: u32 = 16;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, row: &Selection<'_>) {
    let Some(in_each) = model.gathered.variables.get(row.key) else {
        let text = "An environment is a set of secrets such as prod.DATABASE_URL. This list compares environments, and \
                    shows which variables are missing.";
        canvas.paragraph(area, text, Tone::Dim);
        return;
    };
    let secret_in = |environment: &String| model.cluster.secrets.get(in_each.get(environment)?);
    let environments = &model.gathered.environments;
    let sizes = environments.iter().filter_map(|environment| Some(secret_in(environment)?.current_version()?.size));
    let longest = sizes.max().unwrap_or(0);
    let branches = environments.iter().map(|it| [vec![plain(it)], value_cells(model, secret_in(it), longest)].concat());
    let inner = canvas.section(area, "In each environment", Text::default(), false);
    let mut rest = fan(canvas, inner, strong(row.key), environments.len(), branches);
    if let Some((text, tone)) = verdict(model, row) {
        rest = canvas.paragraph(rest, text, tone);
    }
    if let Some(secret) = row.secret {
        secret::draw_preview(canvas, below(rest, 1), model, secret);
    }
}

/// A mask in proportion to the length of the value, and who has set it.
fn value_cells(model: &Model, secret: Option<&Secret>, longest: u32) -> Vec<Text> {
    let Some(secret) = secret else { return vec![warning(format!("{} missing", sign::WARNING))] };
    let Some(version) = secret.current_version() else { return vec![warning(format!("{} revoked", sign::WARNING))] };
    let value = match version.size {
        // Docker does not report the size.
        0 => dim("length unknown"),
        size => {
            let mask = sign::HIDDEN.repeat(size.saturating_mul(MASK_WIDTH).div_ceil(longest) as usize);
            toned(mask, Tone::FirstTask).padded(MASK_WIDTH as usize) + plain(format!(" {}", format::size(size.into())))
        }
    };
    let when = time::clock_or_day(model.now_ms, version.created_at_ms);
    vec![value, dim(format!("set {when}{}", history::by(&model.cluster, &version.created_by)))]
}

fn verdict(model: &Model, row: &Selection<'_>) -> Option<(String, Tone)> {
    let shared = |places: String| Some((format!("The leader has found the same value in {places}."), Tone::Warning));
    // The same value may also be in a variable with another name.
    let others = row.secret.into_iter().flat_map(|secret| with_same_value(model, secret));
    let others: Vec<_> = others.collect();
    if others.iter().any(|other| other.name != row.key) {
        return shared(
            others.iter().map(|it| format!("{}.{}", it.environment, it.name)).collect::<Vec<_>>().join(", "),
        );
    }
    match Comparison::of(model, row.key) {
        Comparison::Single => None,
        Comparison::Equal(environments) => shared(environments.join(" and ")),
        Comparison::Different => Some(("All values differ, because their lengths differ.".to_owned(), Tone::Dim)),
        Comparison::Unknown => Some(("The console cannot tell whether the values are equal.".to_owned(), Tone::Dim)),
    }
}
